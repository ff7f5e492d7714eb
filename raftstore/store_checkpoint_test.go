package raftstore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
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

// batchLog counts the bytes of the store records that are appended to a log.
type batchLog struct {
	raftlog.Log
	bytes int
}

func (l *batchLog) Append(b *raftlog.Batch) error {
	for _, rec := range b.Store {
		l.bytes += len(rec.Value)
	}
	return l.Log.Append(b)
}

func TestE13ACheckpointRecordsOnlyChanges(t *testing.T) {
	written := func(ranges int) int {
		c := idleCluster(t, ranges)
		n := c.node(2)
		c.rest() // a checkpoint also has samples of the retention window
		n.takeCheckpoint()
		log := &batchLog{Log: n.wal}
		n.Store.log = log
		c.ok(firstIdle, put(idleKey(0), "v"))
		n.takeCheckpoint()
		return log.bytes
	}
	few, many := written(10), written(100)
	require.Less(t, many, 3*few, "bytes with ten times the ranges")
}

// Recovery knows each range as of the last checkpoint, whichever checkpoint has recorded it.
func TestE13RecoveryKnowsAllRanges(t *testing.T) {
	c := idleCluster(t, 5)
	n := c.node(3)
	check := func() {
		t.Helper()
		n.takeCheckpoint()
		want, got := map[ids.RangeID]ids.Index{}, map[ids.RangeID]ids.Index{}
		for _, i := range n.Ranges() {
			want[i.Descriptor.ID] = i.Applied
		}
		for _, a := range n.lastCheckpoint().Applied {
			got[ids.RangeID(a.RangeId)] = ids.Index(a.Index)
		}
		require.Equal(t, want, got)
		n.crash(false)
		n.start()
		c.tick(60)
	}
	check()
	c.ok(firstIdle+1, put(idleKey(1), "v"))
	c.split(firstIdle+2, idleKey(2)+"m", 9000)
	c.removeOn(firstIdle+3, 3)
	c.tick(60)
	c.must(c.merge(firstIdle))
	check()
	c.addVoter(firstIdle+3, 3)
	check()
}

// After a rollback, an earlier release lists the ranges in its checkpoints, and leaves their own records as they are. It
// leaves out a range that it is removing, even if that is its only one.
func TestE13RecordsFromBeforeARollbackAreIgnored(t *testing.T) {
	for name, listed := range map[string]bool{"listed": true, "left out": false} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 3)
			n := c.node(3)
			n.takeCheckpoint()
			stale := n.wal.StoreRecords(storefmt.RecordApplied)
			require.NotEmpty(t, stale)
			c.ok(testRange, put("x", "1"))
			n.takeCheckpoint()
			cut := n.lastCheckpoint()
			if !listed {
				cut.Applied = nil
			}
			c.must(appendSync(n.wal, raftlog.Batch{
				Store: append(stale, raftlog.StoreRecord{Kind: storefmt.RecordCheckpoint, Value: storefmt.MustMarshal(cut)}),
			}))
			for range 2 {
				n.crash(false)
				n.start()
				c.settle()
				n.takeCheckpoint()
				require.EqualValues(t, c.info(testRange, 3).Applied, n.lastCheckpoint().Applied[0].Index)
			}
		})
	}
}

func TestM13MergesShareCheckpoints(t *testing.T) {
	const pairs = 20
	c := idleCluster(t, 2*pairs)
	c.rest()
	before, merged := c.node(2).Collect().Checkpoints, 0
	for i := range ids.RangeID(pairs) {
		n, op := c.operator(firstIdle + 2*i)
		right := c.info(firstIdle+2*i+1, n.id).Descriptor
		op.Step = &locuspb.Operator_Merge{Merge: &locuspb.MergeRight{
			RangeId: uint64(right.ID), ConfEpoch: right.Epoch.Conf, BoundsEpoch: right.Epoch.Bounds,
		}}
		n.RunOperator(op, func(err error) {
			c.must(err)
			merged++
		})
	}
	c.tickUntil("all have merged", func() bool { return merged == pairs })
	c.tick(5)
	require.LessOrEqual(t, c.node(2).Collect().Checkpoints-before, uint64(3))
	c.tick(c.node(2).opts.CheckpointTicks + housekeepingTicks)
	require.Len(t, c.node(2).wal.Groups(), len(c.node(2).Ranges()), "the logs of the right ranges have ended")
}
