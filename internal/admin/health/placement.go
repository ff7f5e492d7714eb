package health

import (
	"fmt"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/text/units"
)

// placement warns of nodes that are silent, draining or leaving, of flags that nodes lack, and of ranges in the wrong
// zones.
func placement(s client.Status, nodes []client.NodeInfo) []Warning {
	var life, zones []string
	for _, n := range nodes {
		if line := lifeOf(s, n); line != "" {
			life = append(life, line)
		}

		// The warning about --join proposes the address of another working node.
		other := slices.IndexFunc(nodes, func(o client.NodeInfo) bool {
			return o.Store != n.Store && o.State == "up" && !o.Leaving
		})
		if n.WithoutJoin && !n.Leaving && other >= 0 {
			life = append(life, fmt.Sprintf(
				"s%d was started without --join: with an empty directory it would begin another cluster; add --join %s",
				n.Store, nodes[other].Address))
		}
	}

	for _, l := range levels(s, nodes) {
		if len(l.unlabeled) > 0 && len(l.domains) > 0 {
			zones = append(zones, fmt.Sprintf(
				"no %s on%s: no replica moves for zones or regions until every node is started with --%[1]s",
				l.name, names(l.unlabeled, " s%d")))
		}
	}
	if s.Misplaced > 0 {
		zones = append(zones, fmt.Sprintf(
			`%d of %d ranges are not in the zones or regions where they should be; "locus range explain" says what they wait for`,
			s.Misplaced, s.Ranges))
	}

	return slices.Concat(
		warning("stores", life),
		warning("risk", risks(s, nodes)),
		warning("strict", strict(s)),
		warning("zones", zones))
}

// lifeOf describes a node that is not in normal service, and says what an operator can do about it. It returns "" if
// there is nothing to say.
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
		return fmt.Sprintf(
			`%s is silent, and keeps its replicas until --dead-after is over; if it is gone for good, run "locus node decommission %d"`,
			name, n.Store)
	case n.State == "dead":
		return fmt.Sprintf(`%s is dead; if it is gone for good, run "locus node decommission %d"`, name, n.Store)
	case n.Draining:
		return fmt.Sprintf(`%s is draining, until it is restarted or "locus node recommission %d"`, name, n.Store)
	}
	return ""
}

// strict says what the keyspaces with strict rules lack.
func strict(s client.Status) (lines []string) {
	for _, k := range s.Strict {
		bound := fmt.Sprintf("keyspace %s is bound to %s", k.Name, k.Where)
		if k.UnderReplicated > 0 {
			lines = append(lines, fmt.Sprintf(
				"%s, which has too few nodes with room, so it lacks replicas of %s: start or add a node there",
				bound, rangeCount(k.UnderReplicated)))
		}
		if k.Outside > 0 {
			lines = append(lines, fmt.Sprintf(
				"%s, and still has replicas of %s elsewhere: see the moves that wait",
				bound, rangeCount(k.Outside)))
		}
	}
	return lines
}

// Moves says what is moving, what waits and why. It is empty if the placement driver has nothing to do.
func Moves(m client.Movement) []string {
	if m.Moving+m.Waiting == 0 {
		return nil
	}
	lines := []string{fmt.Sprintf("%s moving, %d waiting", rangeCount(m.Moving), m.Waiting)}
	if m.Sampled {
		lines[0] += " in a sample"
	}
	if m.MovingBytes > 0 {
		lines[0] += ", " + units.Bytes(m.MovingBytes) + " being copied"
	}

	// Of consecutive steps that wait for the same reason, only the first is shown.
	for i, s := range m.Steps {
		if s.Waits == "" {
			lines = append(lines, fmt.Sprintf("range %d of %s: %s", s.Range, s.Keyspace, s.Step))
		} else if i == 0 || s.Waits != m.Steps[i-1].Waits {
			lines = append(lines, fmt.Sprintf("range %d of %s, for example, waits to %s: %s",
				s.Range, s.Keyspace, s.Step, s.Waits))
		}
	}
	return lines
}
