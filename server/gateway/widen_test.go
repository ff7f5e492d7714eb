package gateway

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

// TestWidening: a run takes few round trips over many small ranges, and has no more work in flight than usual on large
// ones.
func TestWidening(t *testing.T) {
	const (
		ranges    = 120
		work      = 2 * smallWork
		roundTrip = time.Second
	)
	for _, c := range []struct {
		name              string
		perRange, trips   int
		mostWorkRequested int64
	}{
		{"small", 2, 2, 3*4*work + ranges*2},
		{"large", 3, ranges / (3 * 4), 3 * 4 * work},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake()
				evenRanges(f, ranges, ranges*c.perRange)
				var requested atomic.Int64
				f.before = func(_ *fake, req *locuspb.RunRangeRequest) {
					if n := requested.Add(int64(req.WorkBytes)); n > c.mostWorkRequested {
						t.Errorf("%d bytes of work are in flight", n)
					}
					time.Sleep(roundTrip)
					requested.Add(-int64(req.WorkBytes))
				}
				began := time.Now()
				got, _, err := runAll(t, f, Options{WorkBytes: work}, 42)
				require.NoError(t, err)
				require.Equal(t, strings.Join(f.records, ""), got)
				require.Equal(t, time.Duration(c.trips)*roundTrip, time.Since(began))
			})
		})
	}
}

// TestWideningMeetsLargeRanges: the small requests that reach large ranges leave the rest to requests of full size.
func TestWideningMeetsLargeRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ranges, perRange = 60, 50
		f := newFake()
		evenRanges(f, ranges, ranges*perRange)
		f.records = f.records[12*perRange:]
		f.before = func(*fake, *locuspb.RunRangeRequest) { time.Sleep(time.Second) }
		got, _, err := runAll(t, f, Options{WorkBytes: smallWork}, 42)
		require.NoError(t, err)
		require.Equal(t, strings.Join(f.records, ""), got)
		require.Greater(t, f.runs, ranges)
		require.LessOrEqual(t, f.runs, 2*ranges)
	})
}
