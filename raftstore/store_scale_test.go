package raftstore

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
)

// The ranges of idleCluster have the IDs from firstIdle on, and begin at idleKey(0), idleKey(1), and so on.
const firstIdle ids.RangeID = 100

// testPace is Options.PacedReplicas in idleCluster.
const testPace = 4

func idleKey(i int) string { return fmt.Sprintf("s%04d", i) }

// idleCluster returns three stores with n ranges besides those of newTestCluster. Store 1 leads them, and all have quiesced.
func idleCluster(t *testing.T, n int) *testCluster {
	t.Helper()
	c := newTestCluster(t, 3, func(o *Options) { o.PacedReplicas, o.Retention = testPace, heldWindow })
	t.Cleanup(c.healthy)
	for _, n := range c.nodes {
		n.RaiseClusterVersion(version.Merges)
		n.ConfirmHolds()
	}
	c.tick(10) // until then the stores give no votes
	for i := range n {
		c.split(testRange, idleKey(n-1-i), firstIdle+ids.RangeID(n-1-i))
	}
	c.awaitQuiesced(600)
	return c
}

// takeVisits returns how many replicas the running stores have visited since the last call.
func (c *testCluster) takeVisits() (sum uint64) {
	for _, n := range c.nodes {
		if n.Store != nil {
			sum += n.visits.Swap(0)
		}
	}
	return sum
}

// beginCounting resets the visits, after a checkpoint of all that has changed so far.
func (c *testCluster) beginCounting() {
	for _, n := range c.nodes {
		if n.Store != nil {
			n.takeCheckpoint()
		}
	}
	c.takeVisits()
}

// TestWorkDoesNotGrowWithTheStore counts the replicas that each operation visits, with 12 and with 120 idle ranges. The
// operations run in this order on the same clusters.
func TestWorkDoesNotGrowWithTheStore(t *testing.T) {
	small, large := idleCluster(t, 12), idleCluster(t, 120)
	for _, op := range []struct {
		name string
		run  func(*testing.T, *testCluster)
	}{
		{"lookup", func(t *testing.T, c *testCluster) {
			i, _ := c.node(2).Lookup(key(idleKey(7) + "x"))
			require.Equal(t, firstIdle+7, i.Descriptor.ID)
		}},
		{"ranges of a span", func(t *testing.T, c *testCluster) {
			in := c.node(2).RangesIn(keys.Span{Start: key(idleKey(7) + "x"), End: key(idleKey(9))})
			require.Len(t, in, 2)
			require.Equal(t, firstIdle+7, in[0].Descriptor.ID)
		}},
		{"outdated route", func(t *testing.T, c *testCluster) {
			req := put(idleKey(7), "v")
			req.BoundsEpoch = 1
			require.Len(t, want[*api.EpochMismatchError](t, "put", c.do(c.node(1), firstIdle+7, req).err()).Routes, 2)
		}},
		{"unknown range", func(t *testing.T, c *testCluster) {
			require.NotEmpty(t, want[*api.RangeNotFoundError](t, "get", c.do(c.node(1), 9999, get(idleKey(7))).err()).Routes)
		}},
		{"message for a split that is not applied", func(t *testing.T, c *testCluster) {
			env := &locuspb.RaftEnvelope{
				RangeId: 9999, ToReplica: 2, FromStore: 1, ToStore: 2,
				Span: api.SpanToProto(keys.Span{Start: key(idleKey(7) + "x"), End: key(idleKey(8))}),
			}
			_, err := c.node(2).receiver(env, true)
			want[*api.RetryError](t, "message", err)
			c.node(2).removeEndedBy(env)
		}},
		{"reader behind deletions", func(t *testing.T, c *testCluster) {
			c.node(1).expectReader(key(idleKey(7)))
			require.True(t, c.node(1).replica(firstIdle+7).leaseWanted.Swap(false))
		}},
		{"leftovers", func(t *testing.T, c *testCluster) {
			c.node(2).RemoveEnded(func([]byte) *topology.Descriptor { return nil })
		}},
		{"damaged replicas", func(t *testing.T, c *testCluster) { require.Empty(t, c.node(2).Damaged()) }},
		{"old transactions", func(t *testing.T, c *testCluster) {
			c.node(1).OldTransactions(0, 1, func(found []OldTransaction) { require.Empty(t, found) })
			require.Empty(t, c.node(1).LocksWithID([]byte("lock")))
			c.settle()
		}},
		{"idle ticks", func(t *testing.T, c *testCluster) { c.tick(400) }},
		{"store clock", func(t *testing.T, c *testCluster) {
			ask := func() {
				c.elapse(testTick)
				_, err := c.node(2).StoreClock(&locuspb.StoreClockRequest{})
				require.NoError(t, err)
			}
			ask()
			c.takeVisits()
			c.ok(firstIdle+7, put(idleKey(7), "v"))
			ask()
		}},
		{"store clock after a split", func(t *testing.T, c *testCluster) {
			c.split(firstIdle+5, idleKey(5)+"m", 8000)
			resp, err := c.node(2).StoreClock(&locuspb.StoreClockRequest{})
			require.NoError(t, err)
			require.Len(t, resp.Coverage[0].Spans, 1)
			c.tick(60)
		}},
		{"a range wakes and quiesces", func(t *testing.T, c *testCluster) {
			c.ok(firstIdle+7, put(idleKey(7), "v"))
			c.tick(60)
		}},
		{"split", func(t *testing.T, c *testCluster) {
			c.split(firstIdle+7, idleKey(7)+"m", 9000)
			c.tick(60)
		}},
		{"merge", func(t *testing.T, c *testCluster) {
			require.NoError(t, c.merge(firstIdle))
			c.tick(60)
		}},
		{"removal and snapshot", func(t *testing.T, c *testCluster) {
			c.removeOn(firstIdle+9, 3)
			c.tick(60)
			require.Nil(t, c.node(3).replica(firstIdle+9))
			c.addVoter(firstIdle+9, 3)
			c.tick(60)
		}},
		{"stall", func(t *testing.T, c *testCluster) { c.node(2).shedLeases(true) }},
		{"checkpoint", func(t *testing.T, c *testCluster) {
			c.ok(firstIdle+7, put(idleKey(7), "v"))
			c.node(2).takeCheckpoint()
		}},
		{"ticks with pending tasks and expiries", func(t *testing.T, c *testCluster) {
			for _, i := range c.node(1).RangesIn(keys.Span{Start: key(idleKey(1)), End: key("t")}) {
				d := i.Descriptor
				c.ok(d.ID, write(&locuspb.Mutation{Key: d.Span.Start, TtlMs: time.Hour.Milliseconds()}))
				task := &locuspb.TaskRequest{Key: d.Span.Start, DelayMs: time.Hour.Milliseconds(), Task: &locuspb.Task{Function: "f"}}
				c.ok(d.ID, newTestSession(1, c.node(1).clock.Now()).with(1, &locuspb.Request{Op: &locuspb.Request_Task{Task: task}}))
			}
			c.awaitQuiesced(100)
			c.beginCounting()
			c.tick(100)
		}},
		{"ticks while a store is down", func(t *testing.T, c *testCluster) {
			c.node(1).crash(true)
			c.tickUntilLed(100)
			c.beginCounting()
			c.tick(400)
		}},
	} {
		t.Run(op.name, func(t *testing.T) {
			visits := func(c *testCluster) uint64 {
				c.beginCounting()
				op.run(t, c)
				return c.takeVisits()
			}
			few, many := visits(small), visits(large)
			t.Logf("%d and %d visits", few, many)
			require.LessOrEqual(t, many, few+few/2, "ten times the ranges")
		})
	}
}
