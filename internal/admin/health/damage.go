package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/locuskv/locus/client"
)

// namedRanges bounds the ranges in a line.
const namedRanges = 8

// Damaged lists the damaged replicas that the placement driver or their own nodes know of. A driver of an earlier release
// knows of none.
func Damaged(s client.Status, nodes []client.NodeInfo) []client.Damage {
	out := slices.Clone(s.Damage)
	known := make(map[client.Damage]bool)
	for _, d := range out {
		known[client.Damage{Range: d.Range, Store: d.Store}] = true
	}
	repairing := func(store client.StoreID) bool { // the driver names only the first few hundred
		return slices.ContainsFunc(s.Damage, func(d client.Damage) bool { return d.Store == store && d.Repairing })
	}
	for _, n := range nodes {
		if n.State != "up" || n.Checks == nil {
			continue
		}
		for _, id := range n.Checks.Damaged {
			if d := (client.Damage{Range: id, Store: n.Store}); !known[d] {
				d.Repairing = repairing(n.Store)
				out = append(out, d)
			}
		}
	}
	return out
}

// DamagedRanges lists the ranges of Damaged, in order.
func DamagedRanges(s client.Status, nodes []client.NodeInfo) (out []client.RangeID) {
	for _, d := range Damaged(s, nodes) {
		out = append(out, d.Range)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Unclear lists the ranges whose replicas differ without a majority that agrees, in order.
func Unclear(nodes []client.NodeInfo) (out []client.RangeID) {
	for _, n := range nodes {
		if n.State == "up" && n.Checks != nil {
			out = append(out, n.Checks.Unclear...)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// damageText says what the checks of replicas have found that does not end by itself.
func damageText(s client.Status, nodes []client.NodeInfo) (out []string) {
	if n := len(slices.DeleteFunc(Damaged(s, nodes), func(d client.Damage) bool { return d.Repairing })); n > 0 {
		out = append(out, english.Plural(n, "damaged replica waits", "damaged replicas wait")+" for repair")
	}
	if n := len(Unclear(nodes)); n > 0 {
		out = append(out, "the replicas of "+english.Plural(n, "range differ", "ranges differ")+" without a majority")
	}
	return out
}

// repairText says how many damaged replicas are being replaced.
func repairText(s client.Status) []string {
	n := len(slices.DeleteFunc(slices.Clone(s.Damage), func(d client.Damage) bool { return !d.Repairing }))
	if n == 0 {
		return nil
	}
	return []string{english.Plural(n, "damaged replica is", "damaged replicas are") + " being replaced"}
}

// damage warns of damaged replicas, by store, and of ranges whose replicas differ.
func damage(s client.Status, nodes []client.NodeInfo) []Warning {
	repairing, waiting := make(map[client.StoreID][]client.RangeID), make(map[client.StoreID][]client.RangeID)
	for _, d := range Damaged(s, nodes) {
		if d.Repairing {
			repairing[d.Store] = append(repairing[d.Store], d.Range)
		} else {
			waiting[d.Store] = append(waiting[d.Store], d.Range)
		}
	}
	var lines []string
	for _, store := range slices.Sorted(maps.Keys(waiting)) {
		lines = append(lines, fmt.Sprintf(`on s%d in %s: these replicas serve nothing; "locus range check RANGE --repair" replaces them`, store, someRanges(waiting[store])))
	}
	for _, store := range slices.Sorted(maps.Keys(repairing)) {
		lines = append(lines, fmt.Sprintf("on s%d in %s: these replicas serve nothing, and are being replaced; look at the node's disk and memory", store, someRanges(repairing[store])))
	}
	if unclear := Unclear(nodes); len(unclear) > 0 {
		lines = append(lines, fmt.Sprintf(`unclear in %s: the replicas differ, no majority agrees, and all of them serve; "locus range check RANGE" lists the records`, someRanges(unclear)))
	}
	return warning("damage", lines)
}

func someRanges(list []client.RangeID) string {
	switch {
	case len(list) == 1:
		return fmt.Sprintf("range %d", list[0])
	case len(list) > namedRanges:
		return fmt.Sprintf("ranges%s and %d more", names(list[:namedRanges], " %d"), len(list)-namedRanges)
	}
	return "ranges" + names(list, " %d")
}
