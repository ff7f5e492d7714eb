package health

import (
	"fmt"
	"slices"

	"github.com/locuskv/locus/client"
)

// placement tells of nodes that are silent, drain or leave, of flags that nodes lack, and of ranges in the wrong zones.
func placement(s client.Status, nodes []client.NodeInfo) []Warning {
	var life, zones []string
	var zoneless []client.StoreID
	for _, n := range nodes {
		if line := lifeOf(s, n); line != "" {
			life = append(life, line)
		}
		other := slices.IndexFunc(nodes, func(o client.NodeInfo) bool { return o.Store != n.Store && o.State == "up" && !o.Leaving })
		if n.WithoutJoin && !n.Leaving && other >= 0 {
			life = append(life, fmt.Sprintf("s%d was started without --join: with an empty directory it would begin another cluster; add --join %s",
				n.Store, nodes[other].Address))
		}
		if n.Zone == "" && n.State != "dead" && !n.Leaving {
			zoneless = append(zoneless, n.Store)
		}
	}
	if len(zoneless) > 0 && slices.ContainsFunc(nodes, func(n client.NodeInfo) bool { return n.Zone != "" }) {
		zones = append(zones, fmt.Sprintf("none on%s: no replica moves for zones until every node is started with --zone", names(zoneless, " s%d")))
	}
	if s.Misplaced > 0 {
		zones = append(zones, fmt.Sprintf(`%d of %d ranges are not in the zones where they should be; "locus range explain" says what they wait for`,
			s.Misplaced, s.Ranges))
	}
	return append(warning("stores", life), warning("zones", zones)...)
}

// lifeOf says what an operator can do about a node that is not simply up; empty if it is.
func lifeOf(s client.Status, n client.NodeInfo) string {
	name := fmt.Sprintf("s%d (%s)", n.Store, n.Address)
	switch {
	case n.State != "up" && withoutQuorum(s):
		return name + " does not answer"
	case s.LocalView != nil: // the commands below need the placement driver
		return ""
	case n.Leaving:
		return fmt.Sprintf(`%s is being decommissioned: see "locus node status %d"`, name, n.Store)
	case n.State == "suspect":
		return fmt.Sprintf(`%s is silent, and keeps its replicas until --dead-after is over; if it is gone for good, run "locus node decommission %d"`, name, n.Store)
	case n.State == "dead":
		return fmt.Sprintf(`%s is dead; if it is gone for good, run "locus node decommission %d"`, name, n.Store)
	case n.Draining:
		return fmt.Sprintf(`%s is draining, until it is restarted or "locus node recommission %d"`, name, n.Store)
	}
	return ""
}
