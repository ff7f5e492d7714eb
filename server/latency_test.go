package server

import (
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

// TestRequestsAreSampled: one request in 16 is timed, chosen at random, and the counts are about those of all requests.
func TestRequestsAreSampled(t *testing.T) {
	const requests = 100_000
	l, answers := &latencies{}, 0
	for range requests {
		l.timed(&locuspb.Request{Op: &locuspb.Request_Get{}}, rand.Uint32(), func(*locuspb.Response) { answers++ })(nil)
		l.timed(&locuspb.Request{Op: &locuspb.Request_Write{}}, rand.Uint32(), func(*locuspb.Response) { answers++ })(nil)
	}
	require.Equal(t, 2*requests, answers)
	for _, kind := range []requestKind{kindGet, kindWrite} {
		counted := uint64(0)
		for _, n := range l[kind].Snapshot().Counts {
			require.Zero(t, n%latencySampling)
			counted += n
		}
		require.InDelta(t, requests, counted, requests/10) // eight standard deviations
	}
}

// TestHistograms: what a node serves has every step of its writes, and counts as many requests as there were.
func TestHistograms(t *testing.T) {
	t.Parallel()
	n := startNode(t, testOptions(t, filepath.Join(t.TempDir(), "data")))
	c := newTestClient(t, one(n))
	const puts = 400
	for i := range puts {
		require.NoError(t, c.put(defaultLayout, "k"+strconv.Itoa(i), "v"))
	}
	_, body := fetch(t, n, "/metrics")
	value := func(name string) float64 { return metricIn(t, body, name) }
	require.Positive(t, value(`locus_request_duration_seconds_count{kind="write"}`)) // see TestRequestsAreSampled
	require.InDelta(t, value("locus_evaluate_commands_total"), value("locus_evaluate_duration_seconds_count"), puts/4)
	for _, h := range histogramTable {
		count, sum := value(h.name+"_count"), value(h.name+"_sum")
		require.Equal(t, count, value(h.name+`_bucket{le="+Inf"}`))
		require.GreaterOrEqual(t, value(h.name+`_bucket{le="6.5536"}`), value(h.name+`_bucket{le="0.0001"}`))
		require.Greater(t, count, 100.0, h.name)
		require.Positive(t, sum, h.name)
		require.Less(t, sum/count, time.Second.Seconds(), h.name)
	}
	require.InDelta(t, value("locus_apply_entries_total"), value("locus_apply_duration_seconds_count"), 10)
}

// BenchmarkTimed is what the histogram costs each request.
func BenchmarkTimed(b *testing.B) {
	b.ReportAllocs()
	l, req, done := &latencies{}, &locuspb.Request{Op: &locuspb.Request_Get{}}, func(*locuspb.Response) {}
	for b.Loop() {
		l.timed(req, rand.Uint32(), done)(nil)
	}
}
