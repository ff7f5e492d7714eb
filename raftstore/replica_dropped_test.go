package raftstore

import (
	"testing"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
)

// Rule L50: a report lapses once the placement driver has shown that the keyspace exists, and no earlier.
//
// *Breaks:* "locus recover" undoes a drop, and the leaseholder hears of that before a follower does. The follower's last
// report then refuses all writes.
func TestL50AnOutdatedReportLapses(t *testing.T) {
	dropped := map[ids.StoreID]bool{}
	var answers uint64
	c := newTestCluster(t, 3, func(o *Options) {
		store := o.StoreID
		o.Dropped = func(ids.KeyspaceID) bool { return dropped[store] }
		o.DriverAnswers = func() uint64 { return answers }
	})
	const id = testRange + 1
	c.split(testRange, "m", id)
	leader := c.leaseholder(id)
	refuses := func(what string) {
		t.Helper()
		want[*api.KeyspaceNotFoundError](t, what, c.do(leader, id, put("x", "1")).err())
	}

	for _, n := range c.nodes {
		dropped[n.id] = n != leader
	}
	refuses("a write that the followers confirm")
	clear(dropped)
	answers++
	refuses("after an answer that may be older than the report")

	answers++
	dropped[leader.id] = true
	refuses("after an answer that has the drop")
	dropped[leader.id] = false
	c.ok(id, put("x", "2"))
}
