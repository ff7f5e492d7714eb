package raftstore

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

const heldWindow = 10 * time.Second

// heldCluster is a single store with a retention window of ten seconds. at has the timestamps of writes to x, one per
// second; the i-th wrote the value i.
type heldCluster struct {
	*testCluster
	n  *testNode
	at []hlc.Timestamp
}

func newHeldCluster(t *testing.T) *heldCluster {
	c := newTestCluster(t, 1, func(o *Options) { o.Retention = heldWindow; o.CheckpointTicks = 20 })
	return &heldCluster{testCluster: c, n: c.node(1)}
}

// write lets a number of seconds pass, with a write in each.
func (c *heldCluster) write(seconds int) {
	c.t.Helper()
	for range seconds {
		c.at = append(c.at, c.ok(testRange, put("x", fmt.Sprint(len(c.at)))).ts())
		c.tick(10)
	}
}

// hold sends the store a list with one hold, and reports whether the store guarantees the history at its timestamp.
func (c *heldCluster) hold(i int, d time.Duration) bool {
	from := c.n.Retain([]Hold{{Timestamp: c.at[i], Deadline: c.n.clock.Wall().Add(d)}})
	return from <= c.at[i]
}

func (c *heldCluster) shows(what string, i int) {
	c.t.Helper()
	if p := c.do(c.n, testRange, getAt("x", c.at[i])); p.err() != nil || p.value() != fmt.Sprint(i) {
		c.t.Fatalf("%s: write %d reads %q, %v", what, i, p.value(), p.err())
	}
}

func (c *heldCluster) refuses(what string, i int) hlc.Timestamp {
	c.t.Helper()
	e := want[*api.TimestampUnavailableError](c.t, what, c.do(c.n, testRange, getAt("x", c.at[i])).err())
	if e.Oldest <= c.at[i] {
		c.t.Fatalf("%s: %s is refused, and %s is said to work", what, c.at[i], e.Oldest)
	}
	return e.Oldest
}

// Rule C9: the discard sequence does not pass a held timestamp, nor anything later, until the hold's deadline. Then it
// does, even if the driver sends no new list.
//
// *Breaks:* a function at T takes longer than the retention window, and reads only what garbage collection has left of
// T.
func TestC9AHeldTimestampStays(t *testing.T) {
	c := newHeldCluster(t)
	c.write(15)
	if !c.hold(12, 40*time.Second) {
		t.Fatal("the store does not guarantee the history of a recent timestamp")
	}
	c.write(30)
	if n, age := c.n.Held(); n != 1 || age != c.n.clock.Wall().Sub(c.at[12]) || age <= 0 {
		t.Fatalf("%d timestamps are said to be held, the oldest for %s", n, age)
	}
	c.shows("held", 12)
	c.shows("younger than the held one", 13)
	if oldest := c.refuses("older than the held one", 5); oldest != c.at[12] {
		t.Fatalf("the oldest that works is said to be %s, not the held %s", oldest, c.at[12])
	}
	c.write(30)
	if n, age := c.n.Held(); n != 0 || age != 0 {
		t.Fatalf("%d timestamps are said to be held after the deadline, the oldest for %s", n, age)
	}
	if oldest := c.refuses("after the deadline", 12); c.do(c.n, testRange, getAt("x", oldest)).err() != nil {
		t.Fatalf("the oldest that works, %s, does not", oldest)
	}
	c.healthy()
}

// Rule C9: a hold that is not in the next list ends, and the oldest of the remaining holds counts.
func TestC9AReleasedHoldEnds(t *testing.T) {
	c := newHeldCluster(t)
	c.write(15)
	end := c.n.clock.Wall().Add(time.Hour)
	c.n.Retain([]Hold{{Timestamp: c.at[14], Deadline: end}, {Timestamp: c.at[10], Deadline: end}})
	c.write(20)
	c.shows("held", 10)
	c.n.Retain([]Hold{{Timestamp: c.at[14], Deadline: end}})
	c.write(5)
	c.refuses("released", 10)
	c.shows("still held", 14)
	c.n.Retain(nil)
	c.write(5)
	c.refuses("released too", 14)
}

// Rule C9: a store does not guarantee the history for a hold that arrives too late. It still keeps the history that it
// has, for as long as the driver lists the hold: the driver omits holds that an older one outlasts, so this hold may
// stand for younger ones that arrived in time.
func TestC9AHoldThatComesTooLate(t *testing.T) {
	c := newHeldCluster(t)
	c.write(40)
	if c.hold(2, time.Hour) {
		t.Fatal("the store guarantees history that it has dropped")
	}
	c.write(30)
	c.refuses("too late", 2)
	c.shows("a younger one for which it stands", 38)
	c.n.Retain(nil)
	c.write(15)
	c.refuses("the window has moved on", 38)
}

// Rule C9: after a restart a store drops no history until a retention window has passed, and it guarantees what its
// checkpoint has kept.
func TestC9HoldsAcrossARestart(t *testing.T) {
	c := newHeldCluster(t)
	c.write(15)
	c.hold(12, 5*time.Minute)
	c.write(20)
	c.n.takeCheckpoint()
	kept := c.n.Retain(nil)
	c.n.crash(false)
	c.n.start()
	c.awaitLeaseholder(testRange)
	if now := c.n.Retain(nil); now != kept || kept == 0 {
		t.Fatalf("kept from %s before the crash, from %s after", kept, now)
	}
	c.write(8)
	c.shows("before it hears of holds", 12)
	if !c.hold(12, 5*time.Minute) {
		t.Fatal("the store does not guarantee the history of a timestamp that was held all the time")
	}
	c.write(30)
	c.shows("held again", 12)

	// No driver sends the hold any more, so only the window counts.
	c.n.takeCheckpoint()
	c.n.crash(false)
	c.n.start()
	c.awaitLeaseholder(testRange)
	c.write(30)
	c.refuses("a window after the restart", 12)
	c.healthy()
}

// Rule C9: the timestamp of an entry may be above this store's clock, by as much as clocks may differ. So the sample
// that a hold keeps must be older by that much.
func TestC9AHoldAllowsForClocks(t *testing.T) {
	c := newTestCluster(t, 2, func(o *Options) { o.Retention = heldWindow; o.CheckpointTicks = 20 })
	if c.leaseholder(testRange).id != 1 {
		c.elect(testRange, 1)
	}
	c.node(1).wall = c.node(1).wall.Add(400 * time.Millisecond) // the leaseholder's clock is ahead
	follower := c.node(2)
	var at, samples []hlc.Timestamp
	for i := range 100 {
		at = append(at, c.ok(testRange, put("x", fmt.Sprint(i))).ts())
		c.tick(1)
		if follower.ticks.Load()%housekeepingTicks == 0 {
			samples = append(samples, follower.clock.Wall())
		}
	}
	// A timestamp just above a sample of the follower, which had applied entries with later timestamps by then.
	sample := samples[len(samples)-2]
	i := slices.IndexFunc(at, func(ts hlc.Timestamp) bool { return ts > sample })
	if ahead := at[i+1].Sub(sample); ahead >= 400*time.Millisecond {
		t.Fatalf("the next write is %s above the sample: it was applied after it", ahead)
	}
	if from := follower.Retain([]Hold{{Timestamp: at[i], Deadline: hlc.Max}}); from > at[i] {
		t.Fatalf("it guarantees the history only from %s on", from)
	}
	for range 200 {
		c.ok(testRange, put("x", "later"))
		c.tick(1)
	}
	c.elect(testRange, follower.id)
	if p := c.do(follower, testRange, getAt("x", at[i])); p.value() != fmt.Sprint(i) {
		t.Fatalf("write %d reads %q, %v", i, p.value(), p.err())
	}
}

// Rule C9: because clocks differ, a store guarantees the history only from a timestamp that is a clock offset after
// what it may have dropped.
func TestC9AHoldAtTheEdge(t *testing.T) {
	c := newHeldCluster(t)
	c.write(40)
	start, apart := hlc.Timestamp(c.n.lastCheckpoint().KeptFrom), c.n.clock.MaxOffset()
	if from := c.n.Retain(nil); start == 0 || from != start.Add(apart) {
		t.Fatalf("drops what is older than %s, but guarantees the history from %s on", start, from)
	}
}

// Rule C9: a held timestamp counts as within the retention window when a replica is to be removed.
func TestC9AHeldReplicaStays(t *testing.T) {
	c, w := youngCluster(t)
	c.elect(testRange, 2)
	c.tick(5)
	for id := ids.StoreID(1); id <= 3; id++ {
		c.node(id).Retain([]Hold{{Timestamp: w.ts(), Deadline: c.node(id).clock.Wall().Add(10 * time.Minute)}})
	}
	c.elapse(2 * time.Minute)
	c.tick(5)
	want[*api.RetryError](t, "the only replica that can be read at a held timestamp", c.remove(testRange, 1))
	c.elapse(10 * time.Minute)
	c.tick(5)
	c.must(c.remove(testRange, 1))
}
