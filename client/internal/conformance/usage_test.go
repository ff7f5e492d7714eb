//go:build integration

package conformance

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/locuskv/locus/internal/protocol/callframe"
)

// probeKey begins the keys that the runner reads to find out whether a client has a socket. No fault applies to them.
const probeKey = "socket-probe-"

func isProbe(r *http.Request) bool { return strings.Contains(r.RequestURI, probeKey) }

// belongsOnSocket matches the requests that are never streams, waits or slow.
var belongsOnSocket = regexp.MustCompile(`/v1/(call/|txn|view|get/|kv/.*[?&]key\w*=|tables/.*/record|.*/(enqueue|ack|release))`)

// maxSocketBody is the size of the largest body that a client sends on a socket.
const maxSocketBody = 64 << 10

// usage records which transports and nodes the clients of a case use.
type usage struct {
	mu       sync.Mutex
	probes   map[string]bool // the keys that were read on a socket
	excused  bool            // a client has had a reason to use HTTP
	strays   []string        // the requests that came by HTTP before that
	received map[int]bool    // the stores whose nodes have received calls
}

func newUsage() *usage { return &usage{probes: map[string]bool{}, received: map[int]bool{}} }

// excuse notes a reason for which a client may give up its socket.
func (u *usage) excuse() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.excused = true
}

func (u *usage) noteFrame(r *http.Request) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if i := strings.Index(r.RequestURI, probeKey); i >= 0 {
		key, _, _ := strings.Cut(r.RequestURI[i:], "&")
		u.probes[key] = true
	}
}

func (u *usage) noteReply(f callframe.Frame) {
	if f.Status >= http.StatusInternalServerError {
		u.excuse()
	}
}

func (u *usage) noteHTTP(r *http.Request, bodyLen int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.excused && !isProbe(r) && bodyLen <= maxSocketBody && belongsOnSocket.MatchString(r.RequestURI) {
		u.strays = append(u.strays, r.Method+" "+r.RequestURI)
	}
}

func (u *usage) noteReceiver(path string, store int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if strings.HasPrefix(path, "/v1/call/") {
		u.received[store] = true
	}
}

// probed reports whether a key was read on a socket.
func (u *usage) probed(key string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.probes[key]
}

// receivers returns the stores whose nodes have received calls since it was last called.
func (u *usage) receivers() []any {
	u.mu.Lock()
	defer u.mu.Unlock()
	stores := []any{}
	for _, store := range slices.Sorted(maps.Keys(u.received)) {
		stores = append(stores, number(store))
	}
	clear(u.received)
	return stores
}

// checkSockets returns an error if a request came by HTTP although its client had a working socket.
func (u *usage) checkSockets() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.strays) > 0 {
		return fmt.Errorf("%d requests did not use the open socket: %s", len(u.strays), brief(u.strays))
	}
	return nil
}
