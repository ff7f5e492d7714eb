package raftstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
)

// TestTakeChanged: a store names the replicas that were written or split, and none of the idle ones.
func TestTakeChanged(t *testing.T) {
	c := idleCluster(t, 10)
	n := c.node(2)
	require.Equal(t, n.RangeIDs(0, 100), n.TakeChanged())
	require.Equal(t, []ids.RangeID{firstIdle + 1, firstIdle + 2}, n.RangeIDs(firstIdle, 2))
	require.Empty(t, n.TakeChanged())
	for range 2 {
		require.NoError(t, c.do(c.node(1), firstIdle+7, put(idleKey(7), "v")).err())
		c.awaitQuiesced(600)
		require.Equal(t, []ids.RangeID{firstIdle + 7}, n.TakeChanged())
	}
	c.split(firstIdle+3, idleKey(3)+"x", 999)
	c.awaitQuiesced(600)
	require.Equal(t, []ids.RangeID{firstIdle + 3, 999}, n.TakeChanged())
}
