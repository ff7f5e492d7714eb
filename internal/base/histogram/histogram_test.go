package histogram

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestBuckets: each bucket includes its upper bound, as Prometheus's do.
func TestBuckets(t *testing.T) {
	for i := range Buckets {
		require.Equal(t, i, bucketOf(Bound(i)), Bound(i))
		require.Equal(t, i+1, bucketOf(Bound(i)+1), Bound(i)+1)
	}
	require.Equal(t, 0, bucketOf(0))
	require.Equal(t, Buckets, bucketOf(1<<63-1))
	require.Equal(t, 50*time.Microsecond, Bound(0))
	require.Equal(t, 6553600*time.Microsecond, Bound(Buckets-1))
}

func TestObserve(t *testing.T) {
	var (
		h  Histogram
		wg sync.WaitGroup
	)
	for range 4 {
		wg.Go(func() {
			for range 1000 {
				h.ObserveSample(3*time.Millisecond+700*time.Nanosecond, 16)
				h.Observe(time.Minute)
				h.Observe(-time.Second) // a clock that stepped back
			}
		})
	}
	wg.Wait()
	s := h.Snapshot()
	require.EqualValues(t, 4000*16, s.Counts[bucketOf(3*time.Millisecond)])
	require.EqualValues(t, 4000, s.Counts[Buckets])
	require.EqualValues(t, 4000, s.Counts[0])
	require.InDelta(t, 4000*(16*0.0030007+60), s.Seconds, 0.01)
}

// TestSumOfYears: a thousand requests that always wait add up to more than an int64 has nanoseconds for, within months.
func TestSumOfYears(t *testing.T) {
	var h Histogram
	for range 1000 {
		h.Observe(365 * 24 * time.Hour)
	}
	require.InDelta(t, 1000*365*24*3600.0, h.Snapshot().Seconds, 1)
}

func BenchmarkObserveSample(b *testing.B) {
	var h Histogram
	for b.Loop() {
		h.ObserveSample(time.Millisecond, 16)
	}
}
