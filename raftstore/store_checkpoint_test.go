package raftstore

import (
	"fmt"
	"strings"
	"testing"
)

// TestLogOfLargeEntriesIsBounded: the entries that a log keeps for followers are bounded in bytes too. Entries of an
// import have up to a mebibyte, so 1,024 of them would take ten times the space of their range.
func TestLogOfLargeEntriesIsBounded(t *testing.T) {
	const value, lag = 1000, 20_000
	c := newTestCluster(t, 3, func(o *Options) { o.RetainedEntries, o.MaxLagBytes = 1024, lag })
	for i := range 200 {
		c.ok(testRange, put("k", strings.Repeat(fmt.Sprint(i%10), value)))
	}
	c.tick(700) // two checkpoints
	for _, n := range c.nodes {
		if size := n.Store.log.GroupSize(testRange); size > 3*lag || size < lag {
			t.Errorf("the log on store %d has %d bytes", n.id, size)
		}
	}
}

// TestLogOnAFullDisk: once the disk is nearly full the log keeps no entries for followers, also if nothing is written
// any more: a store that refuses puts needs the space.
func TestLogOnAFullDisk(t *testing.T) {
	full := false
	c := newTestCluster(t, 3, func(o *Options) { o.DiskNearlyFull = func() bool { return full } })
	c.cut(3)
	for range 200 {
		c.ok(testRange, put("k", strings.Repeat("v", 1000)))
	}
	c.tick(700)
	for _, n := range c.nodes[:2] {
		if size := n.Store.log.GroupSize(testRange); size < 200_000 {
			t.Errorf("the log on store %d has %d bytes, and kept nothing for followers", n.id, size)
		}
	}
	full = true
	c.tick(20)
	for _, n := range c.nodes {
		if size := n.Store.log.GroupSize(testRange); size > 5000 {
			t.Errorf("the log on store %d has %d bytes, although its disk is full", n.id, size)
		}
	}
}
