package raftstore

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestRecoveryIsNotRepeated: without a checkpoint after the replay, a store that crashes within CheckpointTicks undoes and
// replays everything since the same old checkpoint each time.
func TestRecoveryIsNotRepeated(t *testing.T) {
	const writes, child = 50, 100
	c := newTestCluster(t, 1)
	n := c.node(1)
	c.split(testRange, "m", child)
	for round := range 4 {
		for range writes {
			c.ok(child, put("x", "v"))
		}
		n.crash(true)
		n.start()
		require.Less(t, n.metrics.undo.Load(), uint64(writes+20), "round %d", round)
		n.Tick() // before anything is replayed
		c.settle()
		require.Zero(t, n.metrics.checkpoints.Load())
		c.tick(1)
		c.awaitLeaseholder(child)
	}
}

// restart kills the store and starts it again.
func (c *heldCluster) restart() {
	c.n.crash(true)
	c.n.start()
	c.awaitLeaseholder(testRange)
}

// TestGarbageIsCollectedAcrossRestarts: no process lives for as long as the retention window.
func TestGarbageIsCollectedAcrossRestarts(t *testing.T) {
	c := newHeldCluster(t)
	c.write(5)
	early := c.n.applier.seq
	for range 6 {
		c.restart()
		c.n.ConfirmHolds()
		c.write(3)
		c.shows("within the window", len(c.at)-8)
	}
	require.Greater(t, c.n.holds.Discarded(), early)
}

// Rule C9: the samples from before a restart are not used until the store knows the holds again.
func TestC9SavedSamplesWaitForHolds(t *testing.T) {
	c := newHeldCluster(t)
	c.write(15)
	require.True(t, c.hold(12, time.Hour))
	c.write(20)
	c.restart()
	c.write(5)
	require.True(t, c.hold(12, time.Hour))
	c.n.ConfirmHolds()
	c.write(3)
	c.shows("held", 12)
}

// Rule Y4: nor are they used until it has read the frontiers of its triggers.
func TestY4SavedSamplesWaitForFrontiers(t *testing.T) {
	c := newTriggerCluster(t, 1)
	n, f := c.node(1), c.follower(testRange, "job")
	c.ok(testRange, put("k", "1"))
	c.ok(testRange, put("k", "2"))
	c.busy(25)
	n.crash(true)
	n.start()
	n.ConfirmHolds()
	n.takeCheckpoint()
	c.awaitLeaseholder(testRange)
	c.busy(5)
	p := f.readOn(n)
	require.NoError(t, p.err())
	require.Len(t, p.page().Changes, 2)
}

// TestMeasurementsSurviveARestart: after all stores restart, any replica can lead without reading the range again, even
// if the range was quiesced when it was measured.
func TestMeasurementsSurviveARestart(t *testing.T) {
	c := newTestCluster(t, 3)
	c.node(1).recount.running.Store(true)
	for range 3 {
		c.ok(testRange, put("k", strings.Repeat("v", costlyRecount)))
	}
	c.tick(100)
	require.True(t, c.node(1).quiesced(testRange))
	c.node(1).recount.running.Store(false)
	c.tick(400)
	for _, n := range c.nodes {
		n.crash(false)
		n.start()
		st := n.replica(testRange).snapshot()
		st.leaseholder = true
		require.Zero(t, st.maxMiscount(n.clock.Wall()), "store %s", n.id)
		require.EqualValues(t, 1, c.info(testRange, n.id).Records)
	}
}
