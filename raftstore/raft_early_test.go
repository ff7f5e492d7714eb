package raftstore

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
)

// A follower took a heartbeat interval for each split of a chain. Keyspaces can be created faster than that.
func TestAFollowerCatchesUpWithAChainOfSplits(t *testing.T) {
	ticksFor := func(splits int) (ticks int) {
		c := newTestCluster(t, 3)
		c.cut(3)
		last := testRange
		for i := range splits {
			c.split(last, fmt.Sprintf("k%03d", i), firstIdle+ids.RangeID(i))
			last = firstIdle + ids.RangeID(i)
			c.awaitLeaseholder(last)
		}
		c.heal()
		for ; c.node(3).replica(last) == nil; ticks++ {
			require.Less(t, ticks, 200)
			c.tick(1)
		}
		return ticks
	}
	require.LessOrEqual(t, ticksFor(30), ticksFor(3)+2)
}
