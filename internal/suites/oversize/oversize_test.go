//go:build integration

package oversize

import (
	"iter"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/doors/doorstest"
)

const (
	// factor bounds the allocations for a request, as a multiple of its size. They include the copies of the test's own
	// client and network, and buffers that a pool has rounded up.
	factor = 24
	// redisFactor is lower, because that protocol needs six bytes for the shortest element.
	redisFactor = 16
	// decodedFactor applies to a request that is within the limits of its protocol, which a node therefore decodes.
	decodedFactor = 160
	// slack is for the work of a node that does not depend on the size, such as creating a keyspace.
	slack = 4 << 20
)

// request is an oversized request that is ready to be sent.
type request struct {
	name string
	size int
	// send returns the answer, once the node has given it.
	send func() string
}

// plan says how thorough a run is.
type plan struct {
	*locustest.Cluster
	size int // of a request
	// everyField puts the oversized value into each field of a request in turn, and not only into the first that suits it.
	everyField bool
}

var protocols = map[string]struct {
	requests func(*testing.T, plan) iter.Seq[request]
	factor   int
}{
	"gRPC":        {grpcRequests, factor},
	"frames":      {frameRequests, factor},
	"HTTP":        {httpRequests, factor},
	"socket":      {oversizedSocketRequests, factor},
	"full socket": {fullSocketRequests, decodedFactor},
	"Redis":       {redisRequests, redisFactor},
	"functions":   {builtinRequests, factor},
}

// TestEveryRoute: a node allocated up to 500 times the size of a request before it refused it. A query without a
// pipeline, and a version of a function without its description, crashed the node.
//
// With -short, it takes a few seconds, and tries only one field of each request.
func TestEveryRoute(t *testing.T) {
	p := plan{size: 2 << 20, everyField: !testing.Short()}
	for name, protocol := range protocols {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p.Cluster = doorstest.Start(t)
				sent := 0
				for r := range protocol.requests(t, p) {
					before := allocated()
					answer := r.send()
					used := allocated() - before
					assert.True(t, used <= protocol.factor*r.size+slack,
						"%s: %d bytes for a request of %d; the answer is %.200q", r.name, used, r.size, answer)
					sent++
				}
				require.NotZero(t, sent)
				t.Logf("%d requests", sent)
			})
		})
	}
}

func allocated() int {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.TotalAlloc)
}

// repeated returns about size bytes of copies of a text.
func repeated(text string, size int) string { return strings.Repeat(text, size/len(text)) }
