//go:build integration

package httpapi

import (
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// BenchmarkGet compares a GET by HTTP with a Get of the client library: one after the other, in turns, so that both see
// the same machine. It reports the medians, and how many times the second one the first one is.
func BenchmarkGet(b *testing.B) {
	node := start(b)
	ks := node.db.Keyspace("default")
	_, err := ks.Put(b.Context(), []byte("bench"), make([]byte, 100))
	require.NoError(b, err)
	url := "http://" + node.HTTPAddr() + "/v1/kv/default?key=bench"
	var byHTTP, byClient []time.Duration
	for b.Loop() {
		began := time.Now()
		_, err := ks.Get(b.Context(), []byte("bench"))
		byClient = append(byClient, time.Since(began))
		require.NoError(b, err)

		began = time.Now()
		resp, err := http.Get(url)
		require.NoError(b, err)
		_, err = io.Copy(io.Discard, resp.Body)
		byHTTP = append(byHTTP, time.Since(began))
		require.NoError(b, err)
		require.NoError(b, resp.Body.Close())
	}
	median := func(all []time.Duration) float64 {
		slices.Sort(all)
		return float64(all[len(all)/2].Microseconds())
	}
	b.ReportMetric(median(byClient), "client-µs")
	b.ReportMetric(median(byHTTP), "http-µs")
	b.ReportMetric(median(byHTTP)/median(byClient), "times")
}
