package dispatch

import (
	"math/rand/v2"
	"testing"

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

// BenchmarkTimed is what the histogram costs each request.
func BenchmarkTimed(b *testing.B) {
	b.ReportAllocs()
	l := &latencies{}
	req := &locuspb.Request{Op: &locuspb.Request_Get{}}
	done := func(*locuspb.Response) {}
	for b.Loop() {
		l.timed(req, rand.Uint32(), done)(nil)
	}
}
