package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/client"
)

// cannotWrite names the live nodes whose writes are stalled, and which therefore add nothing to a range's fault
// tolerance. It is empty if there are none.
func cannotWrite(nodes []client.NodeInfo) string {
	writes := func(s client.Stall) bool { return s.Ongoing && (s.Stage == "log" || s.Stage == "apply") }
	var list []client.StoreID
	for _, n := range nodes {
		if n.State == "up" && n.Flow != nil && slices.ContainsFunc(n.Flow.Stalls, writes) {
			list = append(list, n.Store)
		}
	}
	if len(list) == 0 {
		return ""
	}
	return "writes are stalled on " + stores(list)
}

// stalls warns of nodes that are stalled or were recently, of slow ones, and of those that slow their writers.
func stalls(nodes []client.NodeInfo) []Warning {
	var stalled, slowed []string
	for _, n := range nodes {
		if n.Flow == nil || n.State != "up" {
			continue
		}
		for _, s := range n.Flow.Stalls {
			took := s.Duration.Round(100 * time.Millisecond)
			if s.Ongoing {
				stalled = append(stalled, fmt.Sprintf("s%d has been stalled for %s in stage %s", n.Store, took, s.Stage))
			} else {
				stalled = append(stalled, fmt.Sprintf("s%d was stalled for %s in stage %s, %s ago", n.Store, took, s.Stage, s.Ago.Round(time.Second)))
			}
		}
		if p := n.Flow.Pressure; p > 0 {
			slowed = append(slowed, fmt.Sprintf("s%d does not keep up and has a write pressure of %.2f: bulk writes and jobs are slowed, and above 0.5 all writes", n.Store, p))
		}
	}
	return slices.Concat(warning("stalls", stalled), warning("slow", slowNodes(nodes, "s%d gets no leases until it recovers: %s")), warning("writes", slowed))
}

// slowNodes describes each slow node with a format, which gets its store id and the reason.
func slowNodes(nodes []client.NodeInfo, format string) (lines []string) {
	for _, n := range nodes {
		if n.Slow != "" && n.State != "dead" {
			lines = append(lines, fmt.Sprintf(format, n.Store, n.Slow))
		}
	}
	return lines
}
