package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
)

// ceilingCluster returns three stores that close timestamps in memory, and their leaseholder, which has just put x=1.
// Its clock is ahead of the others by lead.
func ceilingCluster(t *testing.T, lead time.Duration) (*testCluster, *testNode) {
	c := newTestCluster(t, 3)
	for _, n := range c.nodes {
		n.RaiseClusterVersion(version.Ceilings)
	}
	c.settle()
	first := c.leaseholder(testRange)
	first.wall = first.wall.Add(lead)
	c.ok(testRange, put("x", "1"))
	return c, first
}

func (n *testNode) entries() uint64 { return n.replica(testRange).snapshot().applied.Count }

// readsAlone reads x at a timestamp, and reports whether that was answered without a message.
func (n *testNode) readsAlone(ts hlc.Timestamp) (*pending, bool) {
	p := n.send(testRange, getAt("x", ts))
	n.exec.run()
	return p, p.answered() && p.err() == nil
}

func TestC11ClosingNeedsNoEntryBelowTheCeiling(t *testing.T) {
	c, lead := ceilingCluster(t, 0)
	c.cut(lead.id)
	c.elapse(ceilingLead - time.Millisecond)
	at := lead.clock.Now()
	p, alone := lead.readsAlone(at)
	require.True(t, alone)
	require.Equal(t, "1", p.value())
	require.Equal(t, at, p.ts())

	c.elapse(2 * time.Millisecond)
	_, alone = lead.readsAlone(lead.clock.Now())
	require.False(t, alone, "above the ceiling")
}

func TestC11NothingIsClosedInMemoryBeforeTheVersion(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	lead := c.leaseholder(testRange)
	_, alone := lead.readsAlone(lead.clock.Now())
	require.False(t, alone)
}

func TestC11AReadWaitsForWritesBelowIt(t *testing.T) {
	c, lead := ceilingCluster(t, 0)
	before, entries := lead.clock.Now(), lead.entries()
	w := lead.send(testRange, put("x", "2"))
	lead.exec.run()
	p, alone := lead.readsAlone(before)
	require.True(t, alone, "a write above the read is not in its way")
	require.Equal(t, "1", p.value())

	p, alone = lead.readsAlone(lead.clock.Now())
	require.False(t, alone)
	c.settle()
	require.NoError(t, w.err())
	require.Equal(t, "2", p.value())
	require.Equal(t, entries+1, lead.entries(), "the read needs no entry of its own")
}

func TestC11AReadWaitsForTheEvaluation(t *testing.T) {
	c, lead := ceilingCluster(t, 0)
	var p *pending
	c.eval = func(_ *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		p = lead.send(testRange, getAt("x", lead.clock.Now()))
		for lead.exec.unordered[QueueRead].step() {
		}
		return &locuspb.CallResponse{}, tx.Put(key("x"), []byte("2"), 0)
	}
	c.ok(testRange, call("set", "x", ""))
	require.Equal(t, "2", p.value())
}

// The same holds for the freeze of a merge, above which the range's neighbour may write its keys.
func TestC11OnlyOrdinaryEntriesSetACeiling(t *testing.T) {
	c, lead := ceilingCluster(t, 0)
	entries, err := lead.entries(), c.beginSplit(testRange, "y", 100)
	c.settle()
	require.NoError(t, *err)
	require.Equal(t, entries+1, lead.entries())
	c.elapse(time.Millisecond)
	_, alone := lead.readsAlone(lead.clock.Now())
	require.False(t, alone)
}

func TestC11AWaitingReadFailsWithItsEntry(t *testing.T) {
	c, lead := ceilingCluster(t, 0)
	c.cut(lead.id)
	lead.send(testRange, put("x", "2"))
	lead.exec.run()
	p, _ := lead.readsAlone(lead.clock.Now())
	c.tick(25)
	require.True(t, p.answered())
	want[*api.RetryError](t, "a read behind a lost entry", p.err())
}

// Steady reads keep the ceiling up with a few entries. The last of these lets followers serve them, and then the range
// quiesces.
func TestC11ReadsRenewTheCeiling(t *testing.T) {
	c, lead := ceilingCluster(t, 0)
	entries := lead.entries()
	var at hlc.Timestamp
	for range 40 {
		c.tick(1)
		at = lead.clock.Now()
		_, alone := lead.readsAlone(at)
		require.True(t, alone)
	}
	require.LessOrEqual(t, lead.entries()-entries, uint64(11))
	c.awaitQuiesced(60)
	require.NoError(t, c.do(c.node(lead.id%3+1), testRange, getAt("x", at)).err())
}

func TestC11AClockRequestPreparesTheCeiling(t *testing.T) {
	c, lead := ceilingCluster(t, 0)
	c.awaitQuiesced(60)
	entries := lead.entries()
	c.ok(testRange, &locuspb.Request{Op: &locuspb.Request_ClockAt{ClockAt: &locuspb.ClockRequest{}}})
	require.Equal(t, entries, lead.entries())
	fresh := c.ok(testRange, &locuspb.Request{Op: &locuspb.Request_ClockAt{ClockAt: &locuspb.ClockRequest{WillRead: true}}})
	_, alone := lead.readsAlone(fresh.ts())
	require.True(t, alone)
}

// The followers' wall clocks stand still during the election, as if they were slow.
func TestC12ANewLeaderWritesAboveTheCeiling(t *testing.T) {
	for _, clocksRun := range []bool{true, false} {
		c, old := ceilingCluster(t, 0)
		c.cut(old.id)
		old.wall = old.wall.Add(ceilingLead - time.Millisecond)
		at := old.clock.Now()
		_, alone := old.readsAlone(at)
		require.True(t, alone)

		next := old
		for ticks := 0; next == old; ticks++ {
			require.Less(t, ticks, 100, "no store takes over")
			for _, n := range c.nodes {
				if n == old {
					continue
				}
				n.mono += testTick
				if clocksRun {
					n.wall = n.wall.Add(testTick)
				}
				n.Tick()
			}
			c.settle()
			next = c.leaseholder(testRange)
		}
		require.Greater(t, c.ok(testRange, put("x", "2")).ts(), at)
		require.Equal(t, "1", c.ok(testRange, getAt("x", at)).value())
	}
}

func TestC12ATransferHandsOverWhatWasClosed(t *testing.T) {
	c, old := ceilingCluster(t, 0)
	old.wall = old.wall.Add(200 * time.Millisecond)
	at := old.clock.Now()
	_, alone := old.readsAlone(at)
	require.True(t, alone)
	next := c.node(old.id%3 + 1)
	require.NoError(t, *c.beginTransfer(testRange, next.id))
	// The put must come as soon as the successor serves, because its clock passes the timestamp by itself a little later.
	for ticks := 0; !c.info(testRange, next.id).Leaseholder; ticks++ {
		require.Less(t, ticks, 3, "it waits for the difference of the clocks, which is much less than the ceiling's lead")
		c.tick(1)
	}
	require.Greater(t, c.ok(testRange, put("x", "2")).ts(), at)
}

func TestC12NothingIsClosedInMemoryOnceATransferBegan(t *testing.T) {
	c, old := ceilingCluster(t, 0)
	next := c.node(old.id%3 + 1)
	c.lose = func(l testMessage) bool { return l.to == old.id } // the old leader does not hear of its successor
	require.NoError(t, *c.beginTransfer(testRange, next.id))
	require.True(t, next.replica(testRange).snapshot().isLeader)
	c.elapse(time.Millisecond)
	_, alone := old.readsAlone(old.clock.Now())
	require.False(t, alone)
}

func TestC15AGetIsValidBelowPendingWrites(t *testing.T) {
	c, lead := ceilingCluster(t, 0)
	req := get("x")
	req.GetGet().Validity = true
	c.elapse(100 * time.Millisecond)
	before := lead.clock.Now()
	from, until := message.Validity(c.ok(testRange, req).resp)
	require.Less(t, from, before)
	require.Greater(t, until, before)

	w := lead.send(testRange, put("x", "2"))
	lead.exec.run()
	p := lead.send(testRange, req)
	lead.exec.run()
	require.Equal(t, "1", p.value())
	c.settle()
	_, until = message.Validity(p.resp)
	require.Equal(t, w.ts().Prev(), until)
}

// The later pages of a linearizable scan are read at the timestamp of the first.
func TestC11AnExpiredRecordStaysAwayFromLaterPages(t *testing.T) {
	c, lead := ceilingCluster(t, 0)
	c.ok(testRange, write(&locuspb.Mutation{Key: key("y"), Value: []byte("2"), TtlMs: 100}))
	c.elapse(200 * time.Millisecond)
	require.Empty(t, c.ok(testRange, getAt("y", lead.clock.Now())).value())

	first := scan("a", "z")
	first.GetScan().MaxBytes = 1
	page := c.ok(testRange, first)
	require.Equal(t, []string{"x=1"}, page.records(t))
	rest := scan("xx", "z")
	rest.Consistency = getAt("y", hlc.Timestamp(page.resp.GetScan().GetReadTimestamp())).Consistency
	require.Empty(t, c.ok(testRange, rest).records(t))
}
