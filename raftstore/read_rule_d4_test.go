package raftstore

import (
	"fmt"
	"testing"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// Tests for rule D4, the row cache. The cache's own tests are in package rowcache; these check that it is updated in
// the right order.

// halfApplied returns a store on which a write of x is in the engine and not yet visible. If cached is not set, x was
// never read before.
func halfApplied(t *testing.T, cached bool) (*testCluster, *testNode, *pending) {
	t.Helper()
	c := newTestCluster(t, 1)
	n := c.node(1)
	c.ok(testRange, put("x", "1"))
	if cached {
		c.ok(testRange, get("x"))
	}
	c.ok(testRange, get("other")) // a lease
	n.exec.hold(true, QueueApply)
	w := n.send(testRange, put("x", "2"))
	c.settle()
	n.applier.queue.(*stepQueue).step()
	if w.answered() {
		t.Fatal("published")
	}
	return c, n, w
}

// A read that runs after a write was applied and before it is visible must not leave the old row in the cache.
func TestD4AReadThatAWriteOvertookFillsNothing(t *testing.T) {
	c, n, _ := halfApplied(t, false)
	if v := c.do(n, testRange, get("x")).value(); v != "1" {
		t.Fatalf("read %q, which nobody may see yet", v)
	}
	n.exec.hold(false, QueueApply)
	c.settle()
	if v := c.ok(testRange, get("x")).value(); v != "2" {
		t.Fatalf("read %q after 2 was acknowledged", v)
	}
}

// A cached row is updated before the write is visible. Reads in between must not see the new row.
func TestD4ARowIsNotReadAheadOfItsTime(t *testing.T) {
	c, n, _ := halfApplied(t, true)
	if v := c.do(n, testRange, get("x")).value(); v != "1" {
		t.Fatalf("read %q, which nobody may see yet", v)
	}
	n.exec.hold(false, QueueApply)
	c.settle()
	hits := n.rows.Stats().Hits
	if v := c.ok(testRange, get("x")).value(); v != "2" {
		t.Fatalf("read %q after 2 was acknowledged", v)
	}
	if n.rows.Stats().Hits == hits {
		t.Fatal("the row was evicted and not updated")
	}
}

// A read at an old timestamp neither finds later rows in the cache nor adds the old ones.
func TestD4ThePastIsNotCached(t *testing.T) {
	c := newTestCluster(t, 1)
	old := c.ok(testRange, put("x", "1")).ts()
	c.ok(testRange, put("x", "2"))
	for range 2 {
		if v := c.ok(testRange, getAt("x", old)).value(); v != "1" {
			t.Fatalf("at %s: %q", old, v)
		}
		if v := c.ok(testRange, get("x")).value(); v != "2" {
			t.Fatal(v)
		}
	}
}

// Writes to one range don't keep the rows of another out of the cache.
func TestD4RangesShareTheCache(t *testing.T) {
	c := newTestCluster(t, 1)
	n := c.node(1)
	for i := range 100 {
		c.ok(testRange, put(fmt.Sprint("a", i), "1"))
	}
	c.split(testRange, "m", 100)
	c.ok(100, put("z", "1")) // touches a shard at a sequence above the left range's visible sequence
	for i := range 200 {
		c.ok(100, put(fmt.Sprint("z", i), "1"))
	}
	before := n.rows.Stats()
	for range 2 {
		for i := range 100 {
			c.ok(testRange, get(fmt.Sprint("a", i)))
		}
	}
	if after := n.rows.Stats(); after.Hits-before.Hits < 100 || after.Refused != before.Refused {
		t.Fatalf("%d hits in 200 reads of 100 rows, %d fills refused", after.Hits-before.Hits, after.Refused-before.Refused)
	}
}

// The child of a split uses the rows that were cached for its parent, and its own writes update them.
func TestD4AChildKeepsItsParentsRows(t *testing.T) {
	c := newTestCluster(t, 1)
	n := c.node(1)
	c.ok(testRange, put("z", "1"))
	c.ok(testRange, get("z"))
	c.split(testRange, "m", 100)
	hits := n.rows.Stats().Hits
	if v := c.ok(100, get("z")).value(); v != "1" || n.rows.Stats().Hits == hits {
		t.Fatalf("%q, %d hits", v, n.rows.Stats().Hits-hits)
	}
	c.ok(100, put("z", "2"))
	if v := c.ok(100, get("z")).value(); v != "2" {
		t.Fatal(v)
	}
}

// Rows that were cached before a snapshot replaced the range's data are not found after it.
func TestD4ASnapshotEndsWhatWasCached(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.RetainedEntries = 1; o.MaxLagBytes = 1 })
	c.elect(testRange, 3)
	n := c.node(3)
	c.ok(testRange, put("x", "old"))
	c.ok(testRange, put("gone", "1"))
	for _, k := range []string{"x", "gone", "new"} {
		c.ok(testRange, get(k)) // cached
	}
	c.elect(testRange, 1)
	c.tick(3)
	n.takeCheckpoint()
	c.cut(3)
	c.ok(testRange, write(&locuspb.Mutation{Key: key("gone"), Delete: true}))
	c.ok(testRange, put("new", "1"))
	for i := range 20 {
		c.ok(testRange, put("x", fmt.Sprint(i)))
	}
	for _, m := range c.nodes[:2] {
		m.takeCheckpoint()
	}
	c.settle()
	c.heal()
	restored := n.Collect().SnapshotsApplied
	c.tick(30)
	if n.Collect().SnapshotsApplied == restored {
		t.Fatal("no snapshot came: the test is void")
	}
	c.elect(testRange, 3)
	for k, want := range map[string]string{"x": "19", "gone": "", "new": "1"} {
		if v := c.ok(testRange, get(k)).value(); v != want {
			t.Errorf("%s: %q after the snapshot, want %q", k, v, want)
		}
	}
}

// A store that was removed from a range and gets a new replica of it finds no rows of the old one.
func TestD4AReplicaThatReturnsForgets(t *testing.T) {
	c := newTestCluster(t, 3)
	c.elect(testRange, 3)
	c.ok(testRange, put("x", "old"))
	c.ok(testRange, get("x"))
	c.elect(testRange, 1)
	c.removeOn(testRange, 3)
	c.tick(20)
	c.ok(testRange, put("x", "new"))
	c.addVoter(testRange, ids.StoreID(3))
	c.elect(testRange, 3)
	if v := c.ok(testRange, get("x")).value(); v != "new" {
		t.Fatalf("read %q", v)
	}
}
