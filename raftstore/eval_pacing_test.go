package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEntryGap(t *testing.T) {
	for name, c := range map[string]struct {
		appends    int
		took, want time.Duration
	}{
		"few ranges":     {3, 10 * time.Millisecond, 0},
		"some ranges":    {5, time.Millisecond, 2 * time.Millisecond},
		"many ranges":    {100, time.Millisecond, 8 * time.Millisecond},
		"a stalled disk": {100, time.Minute, maxGap},
	} {
		var g entryGap
		g.average.Store(int64(maxGap / 2))
		for range 200 {
			g.observe(c.appends, c.took)
		}
		require.InDelta(t, c.want, g.get(), float64(time.Microsecond), name)
	}
}

// On a busy store, a small entry waits behind the one in flight until that is applied, the gap has passed, or the entry
// is not small any more.
func TestSmallEntriesArePaced(t *testing.T) {
	for name, release := range map[string]func(*testCluster, *testNode){
		"applied": func(c *testCluster, _ *testNode) { c.settle() },
		"gap": func(c *testCluster, n *testNode) {
			c.elapse(maxGap)
			n.replica(testRange).seq.schedule()
		},
		"commands": func(_ *testCluster, n *testNode) {
			for i := range pacedCommands - 1 {
				n.send(testRange, put(counterKey(i), "1"))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 3)
			c.ok(testRange, put("a", "0"))
			n := c.leaseholder(testRange)
			q := n.replica(testRange).seq
			base := q.base
			n.logWriter.gap.average.Store(int64(maxGap))
			for _, k := range []string{"a", "b"} {
				n.send(testRange, put(k, "1"))
				c.run()
			}
			require.Equal(t, base+1, q.base, "only the first entry is proposed at once")
			release(c, n)
			c.run()
			require.Equal(t, base+2, q.base)
		})
	}
}
