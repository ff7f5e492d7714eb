package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/coverage"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// covers returns a store's clock, and whether its report has the key x.
func (n *testNode) covers() (clock hlc.Timestamp, covered bool) {
	resp, err := n.StoreClock(&locuspb.StoreClockRequest{})
	n.c.must(err)
	for _, c := range resp.Coverage {
		for _, span := range c.Spans {
			covered = covered || api.SpanFromProto(span).Contains(key("x"))
		}
	}
	return hlc.Timestamp(resp.Clock), covered
}

func TestC13AFollowerCountsEntriesThatItHasNotApplied(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.commitAtOnce = false })
	lead, follower := c.leaseholder(testRange), c.node(2)
	c.tick(12) // from then on, followers learn of a commit only with the next tick
	lead.wall = lead.wall.Add(200 * time.Millisecond)
	w := c.ok(testRange, put("x", "1"))
	require.Less(t, follower.clock.Now(), w.ts(), "the follower knows of the commit: the test has lost its point")
	clock, covered := follower.covers()
	require.True(t, covered)
	require.GreaterOrEqual(t, clock, w.ts())
}

func TestC13ALoggedChangeUnsettlesAReplica(t *testing.T) {
	c := newTestCluster(t, 3)
	follower := c.node(2)
	c.tick(2)
	_, covered := follower.covers()
	require.True(t, covered)
	follower.exec.hold(true, QueueApply)
	c.split(testRange, "m", 100)
	_, covered = follower.covers()
	require.False(t, covered)
	follower.exec.hold(false, QueueApply)
	c.tick(3)
	_, covered = follower.covers()
	require.True(t, covered)
}

// A store that has restarted does not know the timestamps in the rest of its log.
func TestC13ARestartedReplicaAppliesItsLogFirst(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.commitAtOnce = false })
	follower := c.node(2)
	c.tick(12)
	c.ok(testRange, put("x", "1"))
	follower.crash(true)
	c.cut(follower.id)
	follower.start()
	c.settle()
	_, covered := follower.covers()
	require.False(t, covered)
	c.heal()
	c.tick(3)
	_, covered = follower.covers()
	require.True(t, covered)
}

func TestAKnownReportIsNotSentAgain(t *testing.T) {
	c := newTestCluster(t, 3)
	c.tick(2)
	first, err := c.node(2).StoreClock(&locuspb.StoreClockRequest{})
	require.NoError(t, err)
	c.split(testRange, "m", 100) // the halves have the same voters
	c.tick(3)
	again, err := c.node(2).StoreClock(&locuspb.StoreClockRequest{Known: first.Digest})
	require.NoError(t, err)
	require.NotEmpty(t, first.Coverage)
	require.Empty(t, again.Coverage)
	require.Equal(t, first.Digest, again.Digest)
}

func TestClientsKnowHowLateACommitCanBe(t *testing.T) {
	require.Equal(t, locks.CommitWithin, coverage.CommitWithin)
}
