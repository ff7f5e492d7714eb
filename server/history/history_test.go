package history

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/histogram"
	"github.com/locuskv/locus/internal/ids"
)

// TestSamplesDescribeTheirInterval: an hour of fast requests does not hide one interval of slow ones.
func TestSamplesDescribeTheirInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Recorder
		var h histogram.Histogram
		var requests, stalled atomic.Int64
		go r.Run(t.Context(), func() Reading {
			d := time.Duration(stalled.Load())
			return Reading{
				Requests: uint64(requests.Load()), Durations: h.Snapshot(), Stalled: map[string]time.Duration{"log": d, "apply": d / 2},
				DiskBytes: 7, MemoryBytes: 9,
			}
		})
		time.Sleep(time.Second)
		interval := func(n int, took time.Duration) Sample {
			requests.Add(int64(n))
			h.ObserveSample(took, n)
			time.Sleep(Interval)
			samples := r.Samples()
			return samples[len(samples)-1]
		}
		for range maxSamples + 10 {
			interval(1000, 150*time.Microsecond)
		}
		require.Len(t, r.Samples(), maxSamples)

		stalled.Store(int64(4 * time.Second))
		h.Observe(time.Minute)
		h.Observe(time.Minute)
		require.Equal(t, Sample{
			End: time.Now().Add(Interval - time.Second), Length: Interval, Requests: 50, Stalled: 4 * time.Second, DiskBytes: 7, MemoryBytes: 9,
			P50: 77824 * time.Microsecond, P99: histogram.Bound(histogram.Buckets - 1), // 26 of the 50 between 51.2 and 102.4 ms
		}, interval(50, 100*time.Millisecond))

		idle := interval(0, 0)
		require.Equal(t, Sample{End: idle.End, Length: Interval, DiskBytes: 7, MemoryBytes: 9}, idle)
	})
}

func TestSamplesCrossTheWire(t *testing.T) {
	sent, received := time.Unix(1000, 0), time.Unix(5000, 0)
	s := Sample{sent.Add(-time.Minute), Interval, 3, time.Millisecond, time.Second, 2 * time.Second, 4, 5}
	got := FromProto(ToProto([]Sample{s}, sent), received)
	s.End = received.Add(-time.Minute)
	require.Equal(t, []Sample{s}, got)
}

// TestNodeThatHangsAndRestarts: the other nodes' samples arrive, and the node's own remain, with a gap.
func TestNodeThatHangsAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := func(ctx context.Context) *Recorder {
			r := new(Recorder)
			go r.Run(ctx, func() Reading { return Reading{} })
			return r
		}
		nodes := map[ids.StoreID]*Recorder{1: start(t.Context()), 2: start(t.Context())}
		var fetches atomic.Int64
		c := &Collector{
			Stores: func() []ids.StoreID { return []ids.StoreID{2, 1} },
			Fetch: func(ctx context.Context, store ids.StoreID) ([]Sample, error) {
				fetches.Add(1)
				if nodes[store] == nil {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return nodes[store].Samples(), nil
			},
		}
		time.Sleep(3*Interval + time.Second)
		require.Len(t, c.Collect(t.Context())[1].Samples, 3)

		delete(nodes, 2)
		time.Sleep(3 * Interval)
		fetches.Store(0)
		c.Collect(t.Context())
		series := c.Collect(t.Context())
		require.EqualValues(t, 2, fetches.Load(), "the second viewer gets the same round")
		require.Equal(t, Series{Store: 1, Samples: nodes[1].Samples()}, series[0])
		require.True(t, series[1].Silent)
		require.Len(t, series[1].Samples, 3)

		nodes[2] = start(t.Context())
		time.Sleep(2*Interval + time.Second)
		restarted := c.Collect(t.Context())[1]
		require.False(t, restarted.Silent)
		require.Len(t, restarted.Samples, 5)
		require.Greater(t, restarted.Samples[3].End.Sub(restarted.Samples[2].End), 3*Interval)

		delete(nodes, 2)
		time.Sleep(Span)
		require.Empty(t, c.Collect(t.Context())[1].Samples)
	})
}
