package raftstore

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/version"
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
			_, logged := n.wal.Group(mergedRange)
			return n.replica(mergedRange) == nil && !logged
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
