//go:build integration

package server

import (
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestHistograms: what a node serves has every step of its writes, and counts as many requests as there were.
func TestHistograms(t *testing.T) {
	t.Parallel()
	// This test runs in real time, because computing takes no fake time.
	began := time.Now()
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
		require.Less(t, sum/count, time.Since(began).Seconds(), "%s: no step takes longer than the whole test", h.name)
	}
	require.InDelta(t, value("locus_apply_entries_total"), value("locus_apply_duration_seconds_count"), 10)
}
