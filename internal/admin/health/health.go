// Package health says whether a cluster is healthy, and waits until it is: every range has its replicas and a
// leaseholder, and the state of every node is known.
package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
)

// every is the time between two requests for the status. Nodes report once a second, so a shorter time would show
// little more.
const every = 100 * time.Millisecond

// Error says what a cluster still lacked when the wait ended.
type Error struct {
	Missing string
	Cause   error
}

func (e *Error) Error() string {
	if errors.Is(e.Cause, context.DeadlineExceeded) {
		return "the cluster is not healthy in time: " + e.Missing
	}
	return e.Cause.Error()
}
func (e *Error) Unwrap() error { return e.Cause }

// Missing says what a cluster lacks. It is empty if the cluster is healthy: every range has its replicas, a leaseholder
// and room on its disks, no replicas are known to differ, no continuous backup is behind, no node is slow, stalled or suspected to
// be dead, and all live ones take new connections and get answers. nodes may be nil; without them nothing is said about
// certificates and unclear ranges.
func Missing(s client.Status, nodes []client.NodeInfo) string {
	out := append(incomplete(s), damageText(s, nodes)...)
	if len(s.NearlyFull) > 0 {
		out = append(out, fmt.Sprintf("the disk of %s is nearly full", stores(s.NearlyFull)))
	}
	out = append(out, slowNodes(nodes, "s%d is slow (%s)")...)
	if slices.ContainsFunc(s.Backups, BackupIsBehind) {
		out = append(out, "a continuous backup is behind")
	}
	return Join(append(out, cmp.Or(endedText(nodes), cannotWrite(nodes), unansweredText(nodes)), exhaustedText(nodes))...)
}

// Failed describes a check of the cluster that ended with err, such as "the list of jobs". It is empty if the check has
// succeeded, or if the cluster's release does not have what was asked for. A cluster with a failed check is not healthy.
func Failed(check string, err error) string {
	if err == nil || errors.As(err, new(*client.InvalidArgumentError)) {
		return ""
	}
	return fmt.Sprintf("%s could not be read (%s)", check, strings.TrimPrefix(err.Error(), "locus: "))
}

// Join puts the reasons why a cluster is not healthy into one text. It leaves out those that are empty.
func Join(reasons ...string) string {
	return strings.Join(slices.DeleteFunc(reasons, func(r string) bool { return r == "" }), ", ")
}

// stores lists the names of stores. REQUIRES: at least one.
func stores(list []client.StoreID) string {
	names := lists.Map(list, func(id client.StoreID) string { return fmt.Sprintf("s%d", id) })
	return strings.Join(names, " and ")
}

// incomplete lists the problems that end by themselves, so that it makes sense to wait.
func incomplete(s client.Status) []string {
	var out []string
	if s.LocalView != nil {
		out = append(out, "no placement driver answers")
	}
	if s.Ranges == 0 {
		out = append(out, "no ranges are known yet")
	}
	if s.SuspectNodes > 0 {
		out = append(out, fmt.Sprintf("%d of %d nodes silent for a while", s.SuspectNodes, s.LiveNodes+s.SuspectNodes+s.DeadNodes))
	}
	if s.UnderReplicated > 0 {
		lack := fmt.Sprintf("%d of %d ranges have fewer replicas than they want", s.UnderReplicated, s.Ranges)
		if short := WithoutRoom(s); short != "" {
			lack += ": " + short
		} else if i := slices.IndexFunc(s.Strict, func(k client.StrictKeyspace) bool { return k.UnderReplicated > 0 }); i >= 0 {
			lack += fmt.Sprintf(": keyspace %s needs another node in %s", s.Strict[i].Name, s.Strict[i].Where)
		} else if s.DeadNodes > 0 && s.LiveNodes < s.WantedReplicas && !withoutQuorum(s) {
			lack += ": a dead node has to return, or a new one to join"
		}
		out = append(out, lack)
	}
	if s.Unavailable > 0 {
		out = append(out, fmt.Sprintf("%d of %d ranges have no leaseholder", s.Unavailable, s.Ranges))
	}
	return append(out, repairText(s)...)
}

// WithoutRoom says which disks have no room for the replicas that ranges lack. It is empty if that is not the reason.
func WithoutRoom(s client.Status) string {
	list := slices.Clone(s.NearlyFull)
	for _, f := range s.WithoutRoom {
		list = append(list, f.Store)
	}
	if s.UnderReplicated == 0 || len(list) == 0 {
		return ""
	}
	slices.Sort(list)
	return "no room on the disk of " + stores(list)
}

// WithHeartbeats wraps status so that a node counts as suspect until the placement driver has heard it after the call
// of WithHeartbeats. The driver itself suspects a node only after some seconds of silence. Until then a node that was
// just stopped counts as live, and an operator who stops the next one may take the majority from a range. If the
// certificate of a live node has expired, nodes that start can't connect to it, so there is no status until it has a new one.
func WithHeartbeats(status func(context.Context) (client.Status, error), nodes func(context.Context) ([]client.NodeInfo, error)) func(context.Context) (client.Status, error) {
	begun := time.Now()
	return func(ctx context.Context) (client.Status, error) {
		s, err := status(ctx)
		if err != nil || len(incomplete(s)) > 0 {
			return s, err
		}
		asked := time.Since(begun) // measured before the request, so that no heartbeat seems younger than it is
		list, err := nodes(ctx)
		if err != nil {
			return s, err
		}
		if text := cmp.Or(endedText(list), cannotWrite(list), unansweredText(list)); text != "" {
			return s, errors.New(text)
		}
		for _, n := range list {
			if n.State == "up" && (n.Unheard || n.SinceHeartbeat > asked) && s.LiveNodes > 0 {
				s.LiveNodes--
				s.SuspectNodes++
			}
		}
		return s, nil
	}
}

// Await polls the status until the cluster is healthy and has at least the given number of live nodes. Full disks are
// ignored, because waiting does not empty them. If ctx ends first, the error is an *Error. Errors of status are
// retried: while a cluster forms or fails over, no node may be able to answer.
func Await(ctx context.Context, status func(context.Context) (client.Status, error), live uint64) (client.Status, error) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	missing := ""
	for {
		s, err := status(ctx)
		switch {
		case err == nil && len(incomplete(s)) == 0 && s.LiveNodes >= live:
			return s, nil
		case err == nil && s.LiveNodes < live:
			missing = fmt.Sprintf("%d of %d nodes are live", s.LiveNodes, live)
		case err == nil:
			missing = strings.Join(incomplete(s), ", ")
		case ctx.Err() == nil:
			missing = err.Error()
		case missing == "": // the client retries until ctx ends, and its error says why the attempts failed
			missing = "nobody answered: " + err.Error()
		}
		select {
		case <-ctx.Done():
			return s, &Error{Missing: missing, Cause: ctx.Err()}
		case <-tick.C:
		}
	}
}
