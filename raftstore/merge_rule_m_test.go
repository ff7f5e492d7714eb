package raftstore

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/session"
)

// In these tests testRange is the left range. It absorbs mergedRange, which begins at "m".
const (
	mergedRange ids.RangeID = 100
	thirdRange  ids.RangeID = 101
)

var errUnanswered = errors.New("not answered")

// newMergeCluster starts three stores with a=1 in the left range and x=1 in the right one, both at rest.
func newMergeCluster(t *testing.T, tune ...func(*Options)) *testCluster {
	c := newTriggerCluster(t, 3, append(tune, func(o *Options) { o.CheckpointTicks = 1 << 20 })...)
	t.Cleanup(c.healthy)
	for _, n := range c.nodes {
		n.RaiseClusterVersion(version.Merges)
		n.ConfirmHolds()
	}
	c.split(testRange, "m", mergedRange)
	c.elect(mergedRange, 1)
	c.ok(testRange, put("a", "1"))
	c.ok(mergedRange, put("x", "1"))
	c.rest()
	return c
}

// rest lets all writes leave the retention window.
func (c *testCluster) rest() { c.tick(int((heldWindow + 2*time.Second) / testTick)) }

// beginMerge sends the operator that merges a range into testRange, and does not settle.
func (c *testCluster) beginMerge(right ids.RangeID) *error {
	n, op := c.operator(testRange)
	e := c.info(right, n.id).Descriptor.Epoch
	op.Step = &locuspb.Operator_Merge{Merge: &locuspb.MergeRight{RangeId: uint64(right), ConfEpoch: e.Conf, BoundsEpoch: e.Bounds}}
	err := errUnanswered
	n.RunOperator(op, func(e error) { err = e })
	return &err
}

// merge returns the outcome of a merge.
func (c *testCluster) merge(right ids.RangeID) error {
	c.t.Helper()
	err := c.beginMerge(right)
	c.tickUntil("the merge ends", func() bool { return *err != errUnanswered })
	return *err
}

func (c *testCluster) tickUntil(what string, done func() bool) {
	c.t.Helper()
	c.settle()
	for i := 0; !done(); i++ {
		c.healthy()
		require.Less(c.t, i, 200, "waiting until %s", what)
		c.tick(1)
	}
}

// awaitMerged waits until no store has the right range, and compares the replicas of the left one.
func (c *testCluster) awaitMerged() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.tickUntil("the right range is gone", func() bool {
			return n.replica(mergedRange) == nil
		})
		c.tickUntil("its log has ended", func() bool {
			n.takeCheckpoint()
			_, logged := n.wal.Group(mergedRange)
			return !logged
		})
	}
	c.tick(30)
	c.equal(testRange)
}

func TestMergeJoinsTwoRanges(t *testing.T) {
	c := newMergeCluster(t)
	c.elect(mergedRange, 2)
	right := c.info(mergedRange, 1).Descriptor
	c.must(c.merge(mergedRange))
	require.EqualValues(t, 2, c.info(testRange, 1).Records)
	c.awaitMerged()
	require.True(t, c.info(testRange, 3).Descriptor.Supersedes(right))
	require.Contains(t, c.node(3).raised, version.Merges)
	c.ok(testRange, put("y", "2"))
	require.Equal(t, []string{"a=1", "x=1", "y=2"}, c.ok(testRange, scan("a", "z")).records(t))
	gone := want[*api.RangeNotFoundError](t, "an old route", c.do(c.node(2), mergedRange, get("x")).err())
	require.Equal(t, testRange, gone.Routes[0].Descriptor.ID)
}

// freezeForMerge begins a merge and stops it when only the promise of store 3 is missing. It returns that promise.
func (c *testCluster) freezeForMerge() (promise testMessage, outcome *error) {
	c.t.Helper()
	c.lose = func(m testMessage) bool {
		if m.from == 3 && m.env.MergePromise != 0 {
			promise = m
			return true
		}
		return false
	}
	outcome = c.beginMerge(mergedRange)
	c.tickUntil("store 3 promises", func() bool { return promise.env != nil })
	return promise, outcome
}

// mergeWithoutThird commits a merge while store 3 is cut off.
func (c *testCluster) mergeWithoutThird() {
	c.t.Helper()
	promise, outcome := c.freezeForMerge()
	c.lose = nil
	c.deliver(promise)
	c.cut(3)
	c.settle()
	c.must(*outcome)
}

func (c *testCluster) awaitCleared() {
	c.t.Helper()
	c.tickUntil("the attempt is cleared", func() bool { return !c.info(testRange, 1).Merging })
}

func (n *testNode) powerCycle() {
	n.crash(false)
	n.start()
	n.ConfirmHolds()
}

// removeEnded gives a store the descriptor that store 1 has for a range.
func (n *testNode) removeEnded(proof ids.RangeID) {
	n.RemoveEnded(func([]byte) *topology.Descriptor { return n.c.info(proof, 1).Descriptor })
	n.c.settle()
}

// shortLogs makes a replica that lags need a snapshot after dropLogs.
func shortLogs(o *Options) { o.RetainedEntries, o.MaxLagBytes = 1, 1 }

func (c *testCluster) dropLogs() {
	c.ok(testRange, put("b", "1"))
	c.tick(20)
	c.node(1).takeCheckpoint()
	c.node(2).takeCheckpoint()
}

func TestMergeNeedsTheClusterVersion(t *testing.T) {
	c := newTestCluster(t, 1)
	c.split(testRange, "m", mergedRange)
	require.ErrorContains(t, c.merge(mergedRange), "needs cluster version 9")
}

func TestM1OnlyNeighborsOnTheSameStoresMerge(t *testing.T) {
	c := newMergeCluster(t)
	c.split(mergedRange, "t", thirdRange)
	require.ErrorContains(t, c.merge(thirdRange), "not the right neighbor")
	require.ErrorContains(t, c.merge(testRange), "not the right neighbor")
	require.ErrorContains(t, c.merge(ids.SystemRange), "system range")
	c.removeOn(mergedRange, 3)
	require.ErrorContains(t, c.merge(mergedRange), "same stores")
	c.cut(3) // so that it does not learn of its removal
	c.removeOn(testRange, 3)
	require.ErrorContains(t, c.merge(mergedRange), "a replica change is under way")
	c.tick(30)
	c.must(c.merge(mergedRange))
}

// The right range's leaseholder has seen the Want, and freezes only after the left range has canceled.
func TestM2ALateFreezeIsThawed(t *testing.T) {
	c := newMergeCluster(t)
	before := c.info(mergedRange, 1).Descriptor.Epoch
	slow := c.node(1).replica(mergedRange).seq.queue.(*stepQueue)
	slow.held = true
	require.ErrorContains(t, c.merge(mergedRange), "did not freeze")
	c.tick(5)
	split := c.beginSplit(testRange, "c", thirdRange)
	c.settle()
	require.ErrorContains(t, *split, "being merged")

	applied := c.info(mergedRange, 1).Applied
	slow.held = false
	c.settle()
	require.Equal(t, applied+2, c.info(mergedRange, 1).Applied, "a freeze and a thaw")
	c.awaitCleared()
	require.True(t, c.info(mergedRange, 1).Descriptor.Epoch.Newer(before))
	c.ok(mergedRange, put("x", "2"))
}

func TestM2ANewLeaseholderContinuesTheMerge(t *testing.T) {
	c := newMergeCluster(t)
	_, outcome := c.freezeForMerge()
	c.elect(testRange, 2)
	want[*api.NotLeaseholderError](t, "the operator", *outcome)
	c.lose = nil
	c.awaitMerged()
}

func TestM3EveryStorePromisesEachAttempt(t *testing.T) {
	c := newMergeCluster(t)
	old, outcome := c.freezeForMerge()
	c.awaitCleared()
	require.ErrorContains(t, *outcome, "canceled")

	_, outcome = c.freezeForMerge()
	c.node(1).HandleRaft(3, []*locuspb.RaftEnvelope{old.env})
	c.awaitCleared()
	require.ErrorContains(t, *outcome, "canceled")
}

func TestM3APromiseIsDurable(t *testing.T) {
	c := newMergeCluster(t)
	c.node(3).exec.hold(true, QueueDisk)
	require.ErrorContains(t, c.merge(mergedRange), "canceled")
	c.node(3).exec.hold(false, QueueDisk)
	c.awaitCleared()

	c.mergeWithoutThird()
	c.node(3).powerCycle()
	require.True(t, c.info(mergedRange, 3).Frozen, "before any replay")
	c.heal()
	c.awaitMerged()
}

func TestM4AFrozenRangeServesOnlyClosedTimestamps(t *testing.T) {
	c := newMergeCluster(t)
	closed := c.ok(mergedRange, get("x")).ts() // starts a lease
	c.freezeForMerge()
	check := func(n *testNode) {
		clock := &locuspb.Request{Op: &locuspb.Request_ClockAt{}}
		settle := &locuspb.Request{Op: &locuspb.Request_Settle{Settle: &locuspb.SettleRequest{Key: key("x"), Id: []byte("id")}}}
		for _, req := range []*locuspb.Request{get("x"), put("x", "2"), clock, settle, getAt("x", n.clock.Now())} {
			require.ErrorContains(t, c.do(n, mergedRange, req).err(), "being merged", "%v", req)
		}
		require.Equal(t, "1", c.do(n, mergedRange, getAt("x", closed)).value())
	}
	check(c.node(1))
	c.node(2).powerCycle()
	c.tick(5)
	c.elect(mergedRange, 2)
	check(c.node(2))
}

func TestM5TheMergedRangeWritesAboveBoth(t *testing.T) {
	c := newMergeCluster(t)
	c.elect(mergedRange, 2)
	ahead := c.node(2).clock.Now().Add(c.node(2).clock.MaxOffset())
	c.node(2).clock.Advance(ahead)
	c.ok(mergedRange, getAt("x", ahead))
	c.must(c.merge(mergedRange))
	require.Greater(t, c.info(testRange, 1).Closed, ahead)
	require.Greater(t, c.ok(testRange, put("x", "2")).ts(), ahead)
}

// Store 3 applies the right range's last write after entries of the left range with higher timestamps.
func TestM6OldTimestampsAreRightOrRefused(t *testing.T) {
	c := newMergeCluster(t)
	c.lose = func(m testMessage) bool { return m.to == 3 && m.env.RangeId == uint64(mergedRange) }
	written := c.ok(mergedRange, put("x", "2")).ts()
	c.ok(testRange, getAt("a", c.node(1).clock.Now()))
	c.lose = nil
	require.ErrorContains(t, c.merge(mergedRange), "range 100 was written 0s ago")
	c.rest()
	c.must(c.merge(mergedRange))
	c.ok(testRange, put("x", "3"))
	c.node(2).powerCycle()
	for _, n := range c.nodes {
		require.Equal(t, "2", c.do(n, testRange, getAt("x", written)).value())
		want[*api.TimestampUnavailableError](t, "before the last write", c.do(n, testRange, getAt("x", written-1)).err())
	}
}

// The later pages of a scan are read at the timestamp of the first, which in an idle range is that of its last entry.
func TestM6AScanOfAnIdleRangeContinues(t *testing.T) {
	c := newMergeCluster(t)
	c.ok(mergedRange, put("x", "2"))
	c.rest()
	next := scan("a", "m")
	began := c.ok(testRange, next).ts()
	c.must(c.merge(mergedRange))
	c.ok(testRange, put("a", "2"))
	next.Consistency = getAt("a", began).Consistency
	require.Equal(t, []string{"a=1"}, c.ok(testRange, next).records(t))

	var view View
	c.node(1).OpenView(testRange, c.info(testRange, 1).Descriptor.Epoch.Bounds, keys.KeySpan(key("a")), began, func(v View, err error) {
		c.must(err)
		view = v
	})
	c.settle()
	defer view.Close()
	_, _, err := view.Get(key("x"))
	want[*api.TimestampUnavailableError](t, "a key that was written later", err)
}

func TestM6ReadersOfHistoryPreventAMerge(t *testing.T) {
	c := newMergeCluster(t)
	n, trigger := c.node(1), c.follower(mergedRange, "job")
	written := c.ok(mergedRange, put("x", "2")).ts()
	c.rest()
	require.ErrorContains(t, c.merge(mergedRange), "triggers")
	trigger.catchUp()
	c.rest()

	_, outcome := c.freezeForMerge()
	n.Retain([]Hold{{Timestamp: written - 1, Deadline: hlc.Max}})
	c.lose = nil
	c.awaitCleared()
	require.ErrorContains(t, *outcome, "hold")
	n.Retain(nil)
	c.must(c.merge(mergedRange))
	require.GreaterOrEqual(t, n.Retain(nil), written)
}

func TestM6ALockPreventsAMerge(t *testing.T) {
	c := newMergeCluster(t)
	c.node(1).opts.Carry = func(*locuspb.Request, func(*locuspb.Response)) {} // the anchor is unreachable
	c.ok(mergedRange, &locuspb.Request{Op: &locuspb.Request_Lock{Lock: &locuspb.LockRequest{
		Key: key("x"), Id: make([]byte, 18), Age: make([]byte, 24), Anchor: key("a"), Writes: [][]byte{key("x")},
		Clock: uint64(c.node(1).clock.Now()),
	}}})
	c.rest()
	require.ErrorContains(t, c.merge(mergedRange), "locked")
}

func TestM6AWriteBeforeTheCommitCancelsIt(t *testing.T) {
	c := newMergeCluster(t)
	_, outcome := c.freezeForMerge()
	c.ok(testRange, put("a", "2"))
	c.lose = nil
	c.awaitCleared()
	require.ErrorContains(t, *outcome, "was written")
}

func TestM6TheLastWriteSurvivesRestartsAndSnapshots(t *testing.T) {
	c := newMergeCluster(t)
	written := c.ok(mergedRange, put("x", "2")).ts()
	c.removeOn(mergedRange, 3)
	c.rest()
	c.addVoter(mergedRange, 3)
	c.split(mergedRange, "t", thirdRange)
	c.node(3).takeCheckpoint()
	c.node(3).powerCycle()
	require.Equal(t, written, c.info(thirdRange, 3).LastWrite)
}

// Idle readers of changes stay at the last entry of their own range, which may be older than its neighbors' last writes.
func TestM6IdleWatchersAndTriggersContinue(t *testing.T) {
	c := newMergeCluster(t)
	c.split(mergedRange, "t", thirdRange)
	n := c.node(1)
	c.elect(thirdRange, 1)
	c.follower(testRange, "job").catchUp()
	left := c.info(testRange, 1).Closed
	c.ok(mergedRange, put("n", "1"))
	right := c.ok(thirdRange, put("x", "2")).ts()
	c.follower(mergedRange, "job").catchUp()
	c.follower(thirdRange, "job").catchUp()
	c.rest()
	c.wantChanges(n.readChanges(testRange, changesOf("a", "m", left)), "")
	parked := n.readChanges(thirdRange, parking(changesOf("t", "z", right)))
	require.False(t, parked.answered())
	c.must(c.merge(mergedRange))
	c.follower(testRange, "job").catchUp()
	c.must(c.merge(thirdRange))
	require.True(t, parked.answered())

	c.ok(testRange, put("a", "3"))
	c.ok(testRange, put("x", "3"))
	c.wantChanges(n.readChanges(testRange, changesOf("a", "m", left)), "a=3")
	c.wantChanges(n.readChanges(testRange, changesOf("t", "z", right)), "x=3")
	all := changesOf("a", "z", left)
	want[*api.TimestampUnavailableError](t, "changes that are gone", n.readChanges(testRange, all).err())
	all.Kind = locuspb.ChangesRequest_BEGIN
	c.must(n.readChanges(testRange, all).err())
	c.follower(testRange, "job").catchUp()
	c.wantValue("a-log", "3")
	c.wantValue("x-log", "3")
}

func TestM7SessionsAreUnited(t *testing.T) {
	c := newMergeCluster(t)
	c.eval = addOne
	n := c.node(1)
	s := newTestSession(1, n.clock.Now())
	calls := []*locuspb.Request{s.with(1, call("add", "b", "")), s.with(2, call("add", "n", "")), s.with(3, call("add", "y", ""))}
	c.ok(testRange, calls[0])
	c.ok(mergedRange, calls[1])
	c.split(mergedRange, "t", thirdRange)
	c.ok(thirdRange, calls[2])
	c.rest()
	c.must(c.merge(mergedRange))
	c.must(c.merge(thirdRange))
	for _, next := range []ids.StoreID{2, 3} {
		for _, req := range calls {
			require.EqualValues(t, 1, number(c.ok(testRange, req).resp.GetCall().Result))
		}
		c.elect(testRange, next)
	}
}

func TestM7FullSessionTablesMergeOnceTheyExpire(t *testing.T) {
	c := newMergeCluster(t, func(o *Options) { o.MaxSessionBytes = 8 << 10 })
	first := c.node(1).clock.Now().Add(2*heldWindow - session.Window)
	for i := range byte(60) {
		c.ok(mergedRange, newTestSession(i, first).with(1, put("x", "2")))
	}
	c.rest()
	require.ErrorContains(t, c.merge(mergedRange), "session tables")
	c.rest()
	c.must(c.merge(mergedRange))
}

func TestM8RowsFromBeforeASnapshotAreNotFoundAgain(t *testing.T) {
	c := newMergeCluster(t, shortLogs)
	c.wantIn(mergedRange, "x", "1")
	c.elect(mergedRange, 2)
	c.lose = func(m testMessage) bool { return (m.to == 1 || m.from == 1) && m.env.RangeId == uint64(mergedRange) }
	c.ok(mergedRange, put("x", "2"))
	c.ok(mergedRange, put("y", "2"))
	c.tick(30)
	c.node(2).takeCheckpoint()
	c.lose = nil
	c.rest()
	n := c.node(1)
	row, _ := n.rows.Get(key("x"), n.replica(testRange).snapshot().gen, n.eng.MaxSeq())
	require.Equal(t, "1", string(row.Value), "the cache still has the row that the snapshot replaced")
	c.elect(testRange, 1)
	c.tick(3)
	c.must(c.merge(mergedRange))
	c.wantValue("x", "2")
}

func TestM8TasksAndExpiryContinue(t *testing.T) {
	c := newMergeCluster(t)
	c.countCalls(nil)
	c.ok(mergedRange, laterOf("n", 2*heldWindow, &locuspb.Task{Function: "count"}))
	c.ok(mergedRange, putFor("x", "2", 2*heldWindow))
	c.rest()
	c.must(c.merge(mergedRange))
	c.tick(900)
	c.wantValue("n", "1")
	c.wantStored("a n")
}

func TestM9TheLogEndsWithACheckpoint(t *testing.T) {
	for name, checkpointed := range map[string]bool{"before the checkpoint": false, "before the log is destroyed": true} {
		t.Run(name, func(t *testing.T) {
			c := newMergeCluster(t)
			c.mergeWithoutThird()
			n := c.node(3)
			n.replica(mergedRange).queue.(*stepQueue).held = checkpointed
			n.exec.hold(!checkpointed, QueueDisk)
			c.heal()
			c.tickUntil("store 3 applies the commit", func() bool { return n.replica(mergedRange) == nil })
			c.ok(testRange, put("y", "2"))
			if checkpointed {
				n.takeCheckpoint()
			}
			n.crash(true)
			n.start()
			require.Equal(t, checkpointed, n.replica(mergedRange) == nil)
			require.Empty(t, n.mu.dormant)
			c.awaitMerged()
			c.wantStored("a x y")
		})
	}
}

func TestM10ASnapshotReplacesTheFrozenRange(t *testing.T) {
	c := newMergeCluster(t, shortLogs)
	c.mergeWithoutThird()
	c.ok(testRange, write(&locuspb.Mutation{Key: key("x"), Delete: true}))
	c.split(testRange, "t", thirdRange)
	c.dropLogs()
	c.heal()
	n := c.node(3)
	n.exec.hold(true, QueueDisk)
	c.tickUntil("the ingest begins", func() bool { return n.Collect().MergesBySnapshot == 1 })
	n.crash(true)
	n.start()
	require.True(t, c.info(mergedRange, 3).Frozen, "the log of another leader could still bring the commit")

	c.awaitMerged()
	c.equal(thirdRange)
	n.powerCycle()
	c.wantStored("a b")
}

func TestM11AnAwaitedReplicaStays(t *testing.T) {
	c := newMergeCluster(t)
	c.mergeWithoutThird()
	c.node(3).removeEnded(testRange)
	c.heal()
	c.awaitMerged()
}

func TestM11TheMapRemovesALeftover(t *testing.T) {
	c := newMergeCluster(t)
	n := c.node(3)
	n.removeEnded(testRange)
	c.mergeWithoutThird()
	c.removeOn(testRange, 3)
	c.heal()
	c.tickUntil("the left replica is removed", func() bool { return n.replica(testRange) == nil })
	require.Equal(t, []string{"x"}, n.storedKeys())
	n.removeEnded(testRange)
	require.Empty(t, n.storedKeys())
}

func TestM11AMessageRemovesALeftover(t *testing.T) {
	c := newMergeCluster(t, shortLogs)
	c.mergeWithoutThird()
	c.split(testRange, "m", thirdRange)
	c.dropLogs()
	c.heal()
	c.awaitMerged()
	c.equal(thirdRange)
	require.EqualValues(t, 1, c.node(3).Collect().LeftoversRemoved)
}
