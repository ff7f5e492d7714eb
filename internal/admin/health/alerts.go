package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/text/units"
)

// alerting returns the live nodes that have alerts. What a silent node last reported is out of date.
func alerting(nodes []client.NodeInfo) []client.NodeInfo {
	return slices.DeleteFunc(slices.Clone(nodes), func(n client.NodeInfo) bool { return n.State != "up" || n.Alerts == nil })
}

// cutOff returns the stores that a node cannot reach although they are up.
func cutOff(n client.NodeInfo, nodes []client.NodeInfo) []client.StoreID {
	return slices.DeleteFunc(slices.Clone(n.Alerts.CutOff), func(s client.StoreID) bool {
		return !slices.ContainsFunc(nodes, func(other client.NodeInfo) bool { return other.Store == s && other.State == "up" })
	})
}

// unansweredText names the nodes that the placement driver hears, but that get no answers from it or from another node. It
// is empty if there are none.
func unansweredText(nodes []client.NodeInfo) string {
	var out []string
	for _, n := range alerting(nodes) {
		if d := n.Alerts.Unanswered; d > 0 {
			out = append(out, fmt.Sprintf("s%d has got no answer from the placement driver for %s", n.Store, d.Round(time.Second)))
		}
		if others := cutOff(n, nodes); len(others) > 0 {
			out = append(out, fmt.Sprintf("s%d cannot reach %s", n.Store, stores(others)))
		}
	}
	return strings.Join(out, ", ")
}

// Doubt lowers the fault tolerance of a status by the nodes that get no answers. The placement driver counts on them,
// because it hears them. With such nodes, the survival of zones and regions is not known.
func Doubt(s client.Status, nodes []client.NodeInfo) client.Status {
	if s.FaultTolerance == nil {
		return s
	}
	t, counted := *s.FaultTolerance, make(map[client.StoreID]bool)
	for _, n := range alerting(nodes) { // a cut link costs one of its two nodes
		if n.Alerts.Unanswered > 0 || slices.ContainsFunc(cutOff(n, nodes), func(other client.StoreID) bool { return !counted[other] }) {
			counted[n.Store], t.Nodes = true, max(0, t.Nodes-1)
			s.ZoneLoss, s.RegionLoss = nil, nil
		}
	}
	s.FaultTolerance = &t
	return s
}

// exhaustedText names the limits at which all users are refused, or changes are going to be lost, and the nodes
// that are over their memory budget. It is empty if there are none.
func exhaustedText(nodes []client.NodeInfo) string {
	var out []string
	for _, n := range alerting(nodes) {
		for _, l := range n.Alerts.Limits {
			if l.Name == share.UnreadBytes {
				out = append(out, "unread changes are using up their budget")
			} else if l.Name == share.Memory {
				out = append(out, fmt.Sprintf("s%d is over its memory budget", n.Store))
			} else if l.Object == "" && l.Used >= l.Max {
				out = append(out, "the limit of "+l.Name+" is reached")
			} else if l.Name == share.HeldBytes {
				out = append(out, "tasks and messages are waiting for room in "+l.Object)
			}
		}
	}
	slices.Sort(out)
	return Join(slices.Compact(out)...)
}

// limits warns of shared limits that are nearly reached. A limit that several nodes report has one line, with the highest use.
func limits(nodes []client.NodeInfo) (lines []string) {
	highest, reporters := make(map[string]client.LimitUse), make(map[string][]client.StoreID)
	for _, n := range alerting(nodes) {
		for _, l := range n.Alerts.Limits {
			name := l.Name
			if l.Object != "" {
				name += " (" + l.Object + ")"
			}
			reporters[name] = append(reporters[name], n.Store)
			if l.Used >= highest[name].Used {
				highest[name] = l
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(highest)) {
		l, number := highest[name], func(v int64) string { return fmt.Sprint(v) }
		if strings.Contains(l.Name, "bytes") {
			number = func(v int64) string { return units.Bytes(uint64(v)) }
		}
		line := fmt.Sprintf("%s: %s of %s, reported by%s", name, number(l.Used), number(l.Max), names(reporters[name], " s%d"))
		if l.TopUsed > 0 {
			line += fmt.Sprintf(`; one owner has %s and is refused above %s; "locus activity" shows the owners`, number(l.TopUsed), number(l.TopMax))
		}
		if l.Name == share.ReservedBytes {
			line += `; it cannot split: give a large table a partition in the app's code and run "locus deploy", or empty a long queue`
		}
		if l.Name == share.UnreadBytes {
			line += "; beyond that the oldest are lost: resume or cancel the job or the continuous backup that is behind"
		}
		if l.Name == share.Mappings {
			line += "; a node stops at this limit, so raise the sysctl on its machine, which needs no restart"
		}
		if l.Name == share.Memory {
			line += `; the node may get killed: raise --memory, or find its busiest clients with "locus activity"`
		}
		if l.Name == share.Backlog {
			line = fmt.Sprintf(`the tasks of %s are overdue, and at least %d wait; if it multiplies itself, `+
				`end that with "locus task cancel --function %[1]s"`, l.Object, l.Used)
		}
		lines = append(lines, line)
	}
	return lines
}
