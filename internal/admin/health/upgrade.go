package health

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/locuskv/locus/client"
)

// Upgrade says what a cluster needs for its next version, and who has to act. It is empty if no node supports a later
// version than the cluster's. nodes may be nil; without them stores have no addresses.
func Upgrade(u client.Upgrade, nodes []client.NodeInfo) string {
	switch {
	case u.Next == 0:
		return ""
	case u.Preparing && len(u.Awaited) == 0:
		return fmt.Sprintf("all nodes are ready for cluster version %d, which begins in a moment", u.Next)
	case u.Preparing:
		return fmt.Sprintf("cluster version %d begins when %s ready, and no other node can go back: "+
			"start or restart what is missing with this release or a later one, or let it be replaced",
			u.Next, addresses(u.Awaited, nodes))
	case len(u.Awaited) > 0:
		return fmt.Sprintf("cluster version %d begins after all nodes support it, and %s not known to: start what is down, and upgrade the rest",
			u.Next, addresses(u.Awaited, nodes))
	}
	return fmt.Sprintf("all nodes support cluster version %d: locus upgrade finish begins it, and no node can go back to an earlier release then", u.Next)
}

// addresses lists stores with the addresses of their nodes, and the verb that follows. REQUIRES: at least one.
func addresses(list []client.StoreID, nodes []client.NodeInfo) string {
	var out []string
	for _, id := range list {
		text := fmt.Sprintf("s%d", id)
		if i := slices.IndexFunc(nodes, func(n client.NodeInfo) bool { return n.Store == id }); i >= 0 {
			text += fmt.Sprintf(" (%s, %s)", nodes[i].Address, nodes[i].State)
		}
		out = append(out, text)
	}
	return english.WordSeries(out, "and") + english.PluralWord(len(out), " is", " are")
}
