package placement

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// TestL11MeterIsCalm: steady work is known after ten seconds, small changes are not reported, and work that has ended is none.
func TestL11MeterIsCalm(t *testing.T) {
	var m Meter
	run := func(seconds int, work time.Duration) {
		for range seconds {
			m.Add(work, time.Second)
		}
	}
	run(10, 200*time.Millisecond)
	require.InEpsilon(t, 200*time.Millisecond, m.Average(), 0.001)
	run(60, 200*time.Millisecond)
	steady := m.Reported()
	require.InEpsilon(t, 200*time.Millisecond, steady, 0.2)
	run(120, steady*115/100)
	run(120, steady*85/100)
	require.Equal(t, steady, m.Reported())
	run(60, 2*steady)
	require.InEpsilon(t, 2*steady, m.Reported(), 0.2)
	run(120, 0)
	require.Zero(t, m.Reported())
}

// TestWorkFollowsTheLease: a new leaseholder has measured nothing yet. If the range counted as idle, its store would get the
// next hot lease too.
func TestWorkFollowsTheLease(t *testing.T) {
	c := newCluster()
	hear := func(now time.Duration, term uint64, work time.Duration) time.Duration {
		m := report(2, keys.Span{}, 1, 1, term, 1, 2)
		m.WorkUs = uint64(work.Microseconds())
		return c.report(now, 1, m).weigh(now)
	}
	const hot = 500 * time.Millisecond
	require.Equal(t, hot, hear(0, 5, hot))
	require.Equal(t, hot, hear(time.Second, 6, 0))
	require.Equal(t, hot, hear(12*time.Second, 6, 450*time.Millisecond))
	require.Zero(t, hear(13*time.Second, 6, 0))
}

// TestSplitForWork: a range that needs much CPU time for few requests is split only on a store with more work than the others.
func TestSplitForWork(t *testing.T) {
	for _, other := range []time.Duration{0, 300 * time.Millisecond} {
		v := ledByTheFirst(StoreView{ID: 1}, StoreView{ID: 2, Requests: 1000}, StoreView{ID: 3})
		v.Settled, v.Ranges = false, v.Ranges[:3]
		v.Ranges[0].Work, v.Ranges[0].Split = 300*time.Millisecond, &locuspb.SplitWish{Key: []byte{0, 1}, Requests: 1, ForWork: true}
		v.Ranges[1].Leader, v.Ranges[1].Work = 2, other
		v.Ranges[2].Leader, v.Ranges[2].Work = 3, other
		require.Equal(t, other == 0, len(Plan(v, Limits{})) == 1)
	}
}
