package health

import (
	"context"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/locuskv/locus/client"
)

// Survives says in words how many failures a cluster survives.
func Survives(s client.Status) string {
	t := s.FaultTolerance
	switch {
	case t == nil:
		return "not known: the answer is from an earlier release"
	case t.WithoutMajority > 0:
		return "no failure: the majority is lost already"
	}
	text := "no failure of a node"
	if t.Nodes > 0 {
		text = "the failure of any " + english.Plural(t.Nodes, "node", "")
	}
	if t.Keyspace != "" {
		text += ", limited by keyspace " + t.Keyspace
	}
	if s.LiveNodes == 1 && s.WantedReplicas == 1 && s.LocalView == nil {
		text += "; to replicate the data, add two nodes with --join"
	}
	return text
}

// Failure is what a cluster should survive: the loss of a number of nodes, and of a "zone" or "region" if Level says so.
type Failure struct {
	Nodes uint64
	Level string
}

// Surviving wraps status so that it fails until the cluster survives a failure.
func Surviving(status func(context.Context) (client.Status, error), f Failure) func(context.Context) (client.Status, error) {
	return func(ctx context.Context) (client.Status, error) {
		s, err := status(ctx)
		switch {
		case err != nil || f == (Failure{}) || len(incomplete(s)) > 0:
		case s.FaultTolerance == nil:
			err = fmt.Errorf("its fault tolerance is %s", Survives(s))
		case uint64(s.FaultTolerance.Nodes) < f.Nodes:
			err = fmt.Errorf("it survives %s", Survives(s))
		default:
			for _, l := range levels(s, nil) {
				if l.name == f.Level && (l.loss == nil || l.loss.Ranges > 0) {
					err = fmt.Errorf("it survives %s", l.survives())
				}
			}
		}
		return s, err
	}
}

// withoutQuorum reports whether the placement driver or some range can't act, so that no replica there can be replaced.
func withoutQuorum(s client.Status) bool {
	return s.LocalView != nil || s.FaultTolerance != nil && s.FaultTolerance.WithoutMajority > 0
}

// quorum warns of lost majorities, and of a cluster of two nodes.
func quorum(s client.Status, ranges []client.RangeInfo, nodes []client.NodeInfo) []Warning {
	var lines, silent []string
	down := map[client.StoreID]bool{}
	for _, n := range nodes {
		if n.State != "up" {
			silent, down[n.Store] = append(silent, fmt.Sprint(uint64(n.Store))), true
		}
	}
	lost := lostMajorities(ranges, nodes)
	if t := s.FaultTolerance; t != nil && len(ranges) == 0 {
		lost = lostBy(int(t.WithoutMajority), down, nodes)
	}
	if lost != "" {
		lines = append(lines, lost)
	}
	switch {
	case len(silent) > 0 && (len(lines) > 0 || s.FaultTolerance != nil && s.FaultTolerance.WithoutMajority > 0):
		lines = append(lines, fmt.Sprintf(`if the data of the silent nodes is gone for good, "locus recover plan --lost %s" shows what can be saved`, strings.Join(silent, ",")))
	case s.LiveNodes == 2 && s.WantedReplicas == 2 && s.LocalView == nil:
		lines = append(lines, "needs both nodes: if either stops or is deleted, the other serves nothing; add a third node")
	}
	return warning("majority", lines)
}
