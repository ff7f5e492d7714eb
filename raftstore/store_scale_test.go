package raftstore

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// The ranges of idleCluster have the IDs from firstIdle on, and begin at idleKey(0), idleKey(1), and so on.
const firstIdle ids.RangeID = 100

func idleKey(i int) string { return fmt.Sprintf("s%04d", i) }

// idleCluster returns three stores with n ranges besides those of newTestCluster. Store 1 leads them, and all have quiesced.
func idleCluster(t *testing.T, n int) *testCluster {
	t.Helper()
	c := newTestCluster(t, 3)
	for i := range n {
		c.split(testRange, idleKey(n-1-i), firstIdle+ids.RangeID(n-1-i))
	}
	c.awaitQuiesced(600)
	return c
}

// visitsOf returns how many replicas the running stores visit during f.
func (c *testCluster) visitsOf(f func()) (sum uint64) {
	for _, n := range c.nodes {
		if n.Store != nil {
			n.visits.Store(0)
		}
	}
	f()
	for _, n := range c.nodes {
		if n.Store != nil {
			sum += n.visits.Load()
		}
	}
	return sum
}

// TestWorkDoesNotGrowWithTheStore counts the replicas that each operation visits, with 20 and with 200 idle ranges. The
// operations run in this order on the same clusters.
func TestWorkDoesNotGrowWithTheStore(t *testing.T) {
	small, large := idleCluster(t, 20), idleCluster(t, 200)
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
	} {
		t.Run(op.name, func(t *testing.T) {
			few, many := small.visitsOf(func() { op.run(t, small) }), large.visitsOf(func() { op.run(t, large) })
			t.Logf("%d and %d visits", few, many)
			require.LessOrEqual(t, many, few+few/2, "ten times the ranges")
		})
	}
}
