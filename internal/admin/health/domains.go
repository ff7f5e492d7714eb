package health

import (
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/locuskv/locus/client"
)

// level describes one kind of failure domain in a cluster: its zones or its regions.
type level struct {
	name      string             // "zone" or "region"
	loss      *client.DomainLoss // nil if it is unknown
	domains   map[string]bool    // the zones or regions that have a node
	unlabeled []client.StoreID   // the nodes without such a label, except those that are dead or leaving
}

// levels returns the level of the zones and that of the regions, in this order.
func levels(s client.Status, nodes []client.NodeInfo) []level {
	out := []level{
		{"zone", s.ZoneLoss, map[string]bool{}, nil},
		{"region", s.RegionLoss, map[string]bool{}, nil},
	}
	for _, n := range nodes {
		for i, label := range []string{n.Zone, n.Region} {
			if label != "" {
				out[i].domains[n.Region+"/"+label] = true
			} else if n.State != "dead" && !n.Leaving {
				out[i].unlabeled = append(out[i].unlabeled, n.Store)
			}
		}
	}
	return out
}

// Survival says which failures the cluster survives. The first line is that of Survives. A line for zones and a line
// for regions follow if the cluster has such labels and has a quorum.
func Survival(s client.Status, nodes []client.NodeInfo) []string {
	lines := []string{Survives(s)}
	for _, l := range levels(s, nodes) {
		inUse := l.loss != nil || len(l.domains) > 0
		if inUse && !withoutQuorum(s) {
			lines = append(lines, l.survives())
		}
	}
	return lines
}

// survives says whether the cluster survives the loss of one zone or region.
func (l level) survives() string {
	switch {
	case l.loss == nil:
		return fmt.Sprintf(
			"perhaps no loss of a %s: that is known once all nodes run this release with --%[1]s, and all nodes and ranges report",
			l.name)
	case l.loss.Ranges == 0:
		return "the loss of any " + l.name
	case len(l.domains) == 1 || len(l.domains) == 2:
		return fmt.Sprintf("no loss of %s: that needs nodes in three %ss", l.loss.Name, l.name)
	}

	text := fmt.Sprintf("no loss of %s, which would stop %s, such as in %s",
		l.loss.Name, rangeCount(l.loss.Ranges), strings.Join(l.loss.Keyspaces, ", "))
	if l.loss.Confined > 0 {
		text += fmt.Sprintf("; the rules or the number of replicas of %d of them allow nothing better", l.loss.Confined)
	}
	return text
}

// risks warns of losses that the cluster has enough zones or regions to survive, but would not survive at present.
func risks(s client.Status, nodes []client.NodeInfo) (lines []string) {
	for _, l := range levels(s, nodes) {
		if l.loss != nil && l.loss.Ranges > l.loss.Confined {
			lines = append(lines, fmt.Sprintf(
				"the loss of %s would stop %s that could survive it; unless replicas are moving, start or add nodes in other %ss",
				l.loss.Name, rangeCount(l.loss.Ranges-l.loss.Confined), l.name))
		}
	}
	return lines
}

func rangeCount(n uint64) string { return english.Plural(int(n), "range", "") }
