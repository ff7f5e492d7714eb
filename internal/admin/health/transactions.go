package health

import (
	"fmt"
	"slices"

	"github.com/locuskv/locus/client"
)

// OldTransactions returns the old transactions of all nodes that are up. Each id and each range is there once, in order.
func OldTransactions(nodes []client.NodeInfo) (all client.OldTransactions) {
	for _, n := range nodes {
		if old := n.OldTransactions; old != nil && n.State == "up" {
			all.IDs = append(all.IDs, old.IDs...)
			all.Ranges = append(all.Ranges, old.Ranges...)
			all.More = all.More || old.More
		}
	}
	slices.Sort(all.IDs)
	slices.Sort(all.Ranges)
	all.IDs, all.Ranges = slices.Compact(all.IDs), slices.Compact(all.Ranges)
	return all
}

// oldTransactions says how many transactions do not end, and what that means.
func oldTransactions(nodes []client.NodeInfo) []Warning {
	old := OldTransactions(nodes)
	if len(old.IDs) == 0 {
		return nil
	}
	count, ranges := fmt.Sprintf("%d transactions are", len(old.IDs)), names(old.Ranges[:min(len(old.Ranges), namedRanges)], " %d")
	switch {
	case old.More:
		count = "at least " + count
	case len(old.IDs) == 1:
		count = "1 transaction is"
	}
	if len(old.Ranges) > namedRanges {
		ranges += " and others"
	}
	return []Warning{{"locks", []string{
		fmt.Sprintf("%s older than 10 s, with locks or undelivered writes in range%s: requests for the locked keys wait or time out", count, ranges),
		"a transaction ends by itself once all its ranges have a majority again; locus range explain RANGE names the keys, and the range that it waits for",
		"if that range is lost for good, locus recover brings it back, and the locks end",
	}}}
}
