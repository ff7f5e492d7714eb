package raftstore

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
)

// putKilobytes overwrites a key n times with 10 kB.
func (c *testCluster) putKilobytes(id ids.RangeID, k string, n int) {
	c.t.Helper()
	for range n {
		c.ok(id, put(k, strings.Repeat("v", 10_000)))
	}
}

// watchSnapshots returns the set of ranges for which snapshots are sent from here on.
func (c *testCluster) watchSnapshots() map[ids.RangeID]bool {
	sent := make(map[ids.RangeID]bool)
	c.lose = func(m testMessage) bool {
		if m.snap != nil {
			sent[ids.RangeID(m.env.RangeId)] = true
		}
		return false
	}
	return sent
}

// TestLogIsKeptUntilAllReplicasHaveIt: a replica that was away catches up from the log, also under another leader. Then
// all replicas drop the entries.
func TestLogIsKeptUntilAllReplicasHaveIt(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.CheckpointTicks = 10 })
	snapshots := c.watchSnapshots()
	c.node(3).crash(true)
	for range 1100 {
		c.ok(testRange, put("k", "v"))
	}
	c.tick(50)
	c.elect(testRange, 2)
	c.tick(50)
	c.node(3).start()
	c.ok(testRange, put("k", "v"))
	c.tick(100)
	c.equal(testRange)
	require.Empty(t, snapshots)
	for _, n := range c.nodes {
		require.Zero(t, n.wal.GroupSize(testRange), "store %s", n.id)
	}
}

// TestLogBudgetIsShared: two busy ranges exceed the budget together, and neither does alone. A third keeps its entries.
func TestLogBudgetIsShared(t *testing.T) {
	const (
		budget = 300_000
		second = 100
		calm   = 101
	)
	c := newTestCluster(t, 3, func(o *Options) { o.CheckpointTicks, o.LogBytes = 10, budget })
	c.split(testRange, "m", second)
	c.split(second, "t", calm)
	c.tick(20)
	snapshots := c.watchSnapshots()
	c.node(3).crash(true)
	c.putKilobytes(calm, "z", 2)
	c.putKilobytes(testRange, "a", 20)
	c.putKilobytes(second, "n", 20)
	c.tick(50)
	for _, n := range c.nodes[:2] {
		require.LessOrEqual(t, n.wal.GroupSize(testRange)+n.wal.GroupSize(second)+n.wal.GroupSize(calm), int64(budget))
	}
	c.node(3).start()
	c.tick(50)
	require.Equal(t, map[ids.RangeID]bool{testRange: true, second: true}, snapshots)
	c.equal(calm)
}

// TestL29ALargeRangeIsCopiedOnce: a learner takes long to ingest its snapshot. Meanwhile the range of 1 MB gets more writes
// than it keeps for absent replicas. The learner needs another snapshot only if they exceed the store's bound.
func TestL29ALargeRangeIsCopiedOnce(t *testing.T) {
	for logBytes, want := range map[int64]uint64{100_000: 1, 50_000: 2} {
		c := newTestCluster(t, 1, func(o *Options) {
			o.CheckpointTicks = 10
			o.MaxLagBytes = 10_000
			o.LogBytes = logBytes
		})
		c.putMany(1000, 1000)
		c.tick(30)
		learner := c.addNode()
		ingest := learner.applier.queue.(*stepQueue)
		ingest.held = true
		n, op := c.operator(testRange)
		op.Step = &locuspb.Operator_AddLearner{AddLearner: &locuspb.AddLearner{StoreId: 2}}
		c.must(c.operate(n, op))
		c.tick(10)
		c.putKilobytes(testRange, "k", 30)
		c.tick(50)
		ingest.held = false
		c.tick(50)
		c.equal(testRange)
		require.Equal(t, want, learner.metrics.restored.Load(), "LogBytes %d", logBytes)
		require.Zero(t, n.wal.GroupSize(testRange))
	}
}

// TestLargeSnapshot: the sender reads it with several iterators, and the receiver syncs its file more than once.
func TestLargeSnapshot(t *testing.T) {
	c := newTestCluster(t, 1)
	c.putMany(3000, 3000)
	syncs := 0
	c.addNode().files.SetHook(func(op vfs.Op, name string) error {
		if op == vfs.OpSync && strings.HasSuffix(name, snapshotSuffix) {
			syncs++
		}
		return nil
	})
	c.addLearner(testRange, 2)
	c.equal(testRange)
	require.Equal(t, 2, syncs)
}

// behindEngine is an engine whose compactions are far behind.
type behindEngine struct{ engine.Engine }

func (behindEngine) Pressure() float64 { return 1 }

// TestAnIngestWaitsForCompactions: without pauses a large snapshot would make the engine block the applier.
func TestAnIngestWaitsForCompactions(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) {
		if o.StoreID == 2 {
			o.Engine = behindEngine{o.Engine}
		}
	})
	c.putMany(1000, 1000)
	learner := c.addNode()
	n, op := c.operator(testRange)
	op.Step = &locuspb.Operator_AddLearner{AddLearner: &locuspb.AddLearner{StoreId: 2}}
	c.must(c.operate(n, op))
	c.tickUntil("the ingest is under way", func() bool { return learner.applier.ingest != nil })
	c.tickUntil("the ingest has ended", func() bool { return learner.metrics.restored.Load() == 1 })
	c.equal(testRange)
}

func TestFairShare(t *testing.T) {
	for _, test := range []struct {
		sizes []int64
		want  int64
	}{
		{nil, math.MaxInt64},
		{[]int64{90, 10}, math.MaxInt64},
		{[]int64{200}, 100},
		{[]int64{70, 10, 500}, 45},
	} {
		require.Equal(t, test.want, fairShare(test.sizes, 100), "%v", test.sizes)
	}
}

// TestAppendsDoNotWaitForCompaction: while the compaction's queue stands still no segment is removed, writes succeed, and no
// second compaction is queued.
func TestAppendsDoNotWaitForCompaction(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.CheckpointTicks = 10 })
	n, removed := c.node(1), 0
	n.files.SetHook(func(op vfs.Op, _ string) error {
		if op == vfs.OpRemove {
			removed++
		}
		return nil
	})
	files := n.logs.files.(*stepQueue)
	files.held = true
	for range 4 {
		c.putKilobytes(testRange, "k", 7) // a little more than one segment
		c.tick(20)
	}
	require.Zero(t, removed)
	require.Len(t, files.steps, 1)
	files.held = false
	c.settle()
	require.Equal(t, 4, removed)
}

func TestCheckpointsDoNotPileUp(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.CheckpointTicks = 10 })
	disk := c.node(1).disk.(*stepQueue)
	disk.held = true
	for range 5 {
		c.ok(testRange, put("k", "v"))
		c.tick(10)
	}
	require.Len(t, disk.steps, 1)
}

// TestBusyFollowersTruncate: in a range that never quiesces, heartbeats tell followers which entries they can drop.
func TestBusyFollowersTruncate(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.CheckpointTicks, o.QuiesceTicks = 10, -1 })
	c.putKilobytes(testRange, "k", 10)
	c.tick(50)
	for _, n := range c.nodes {
		require.Zero(t, n.wal.GroupSize(testRange), "store %s", n.id)
	}
}
