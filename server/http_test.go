package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/member/catchup"
)

func fetch(t testing.TB, n *node, path string) (int, string) {
	t.Helper()
	resp, err := simnet.HTTPClient(t).Get("http://" + n.HTTPAddr() + path)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(body)
}

// metricIn returns the value of a metric, which is named with its labels, in what /metrics serves.
func metricIn(t testing.TB, body, name string) (v float64) {
	t.Helper()
	_, rest, found := strings.Cut(body, "\n"+name+" ")
	require.True(t, found, name)
	_, err := fmt.Sscan(rest, &v)
	require.NoError(t, err)
	return v
}

// TestDriverMetrics: the driver's node tells what operators are alerted of, and the others say 0.
func TestDriverMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		sum := func(name string) (v float64) {
			for _, n := range c.nodes() {
				_, body := fetch(t, n, "/metrics")
				v += metricIn(t, body, "locus_driver_"+name)
			}
			return v
		}
		eventually(t, "all ranges have three replicas", func() bool {
			return sum("ranges") == 3 && sum("ranges_unavailable") == 0 && sum("ranges_underreplicated") == 0 && sum("nodes_silent") == 0
		})
		last := c.nodes()[2]
		stopNode(t, last)
		c.set(last.o.Data, nil)
		eventually(t, "the node is missed, and the others lead its ranges", func() bool {
			return sum("nodes_silent") == 1 && sum("ranges") == 3 && sum("ranges_unavailable") == 0
		})
	})
}

func TestHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, filepath.Join(t.TempDir(), "data")))
		code, body := fetch(t, n, "/healthz")
		require.Equal(t, http.StatusOK, code)
		require.Equal(t, "ok\n", body)
		eventually(t, "ready", func() bool { code, _ := fetch(t, n, "/readyz"); return code == http.StatusOK })

		c := newTestClient(t, one(n))
		require.NoError(t, c.put(defaultLayout, "a", "1"))
		_, body = fetch(t, n, "/metrics")
		for _, verb := range []string{"evaluate", "propose", "append", "commit", "apply", "acknowledge"} {
			require.Contains(t, body, "\nlocus_"+verb+"_")
		}
		require.Contains(t, body, "\nlocus_replicas 3\n")
		eventually(t, "the driver runs here", func() bool {
			_, body := fetch(t, n, "/metrics")
			return strings.Contains(body, "\nlocus_driver 1\n")
		})
		for _, m := range metricTable {
			require.True(t, strings.HasPrefix(m.name, "locus_"), m.name)
			require.Contains(t, body, "\n"+m.name+" ")
		}
		code, _ = fetch(t, n, "/debug/pprof/goroutine?debug=1")
		require.Equal(t, http.StatusOK, code)
		code, body = fetch(t, n, "/")
		require.Equal(t, http.StatusOK, code)
		require.Contains(t, body, "<title>Locus</title>")
		code, _ = fetch(t, n, "/other")
		require.Equal(t, http.StatusNotFound, code)

		// After a failure the process is to be restarted, and says so.
		n.fail(io.ErrUnexpectedEOF)
		require.ErrorIs(t, n.Wait(), io.ErrUnexpectedEOF)
		code, body = fetch(t, n, "/healthz")
		require.Equal(t, http.StatusServiceUnavailable, code)
		require.Contains(t, body, "unexpected EOF")
		code, _ = fetch(t, n, "/readyz")
		require.Equal(t, http.StatusServiceUnavailable, code)
	})
}

// TestOtherNamesAreRefused: a website that points its own name at 127.0.0.1 reads neither metrics nor profiles in the
// browser of somebody on this machine.
func TestOtherNamesAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, t.TempDir()))
		for _, tc := range []struct {
			host, path string
			want       int
		}{
			{"attacker.example", "/metrics", http.StatusForbidden},
			{"attacker.example:27400", "/debug/pprof/cmdline", http.StatusForbidden},
			{"attacker.example", "/", http.StatusForbidden},
			{"attacker.example", "/v1/kv/default", http.StatusForbidden},
			{"attacker.example", "/healthz", http.StatusOK},
			{"localhost:1", "/metrics", http.StatusOK},
			{"[::1]:1", "/metrics", http.StatusOK},
		} {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.HTTPAddr()+tc.path, nil)
			require.NoError(t, err)
			r.Host = tc.host
			resp, err := simnet.HTTPClient(t).Do(r)
			require.NoError(t, err)
			body, err := io.ReadAll(resp.Body)
			require.NoError(t, errors.Join(err, resp.Body.Close()))
			require.Equal(t, tc.want, resp.StatusCode, "%s%s: %s", tc.host, tc.path, body)
			if tc.want == http.StatusForbidden {
				require.Contains(t, string(body), "use one of these in the URL")
			}
		}
	})
}

// A node that waits for its cluster says so to health checks, and serves the same port once it has joined.
func TestANodeAnswersWhileItWaitsToJoin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first := testOptions(t, t.TempDir())
		reserveAddress(t, &first)
		o := testOptions(t, t.TempDir(), first.Listen, freeAddress(t))
		o.HTTPListen = freeAddress(t)
		ask := func(path string) string {
			resp, err := (&http.Client{Timeout: time.Second, Transport: simnet.HTTPClient(t).Transport}).Get("http://" + o.HTTPListen + path)
			if err != nil {
				return err.Error()
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			return resp.Status + " " + string(body)
		}

		ctx, cancel := context.WithCancel(t.Context())
		failed := make(chan error, 1)
		go func() { _, err := start(onHost(ctx, t, o), o); failed <- err }()
		eventually(t, "the node says that it waits", func() bool { return strings.HasPrefix(ask("/readyz"), "503 Service Unavailable the node is waiting") })
		eventually(t, "it needs no restart", func() bool { return ask("/healthz") == "200 OK ok\n" })
		require.Contains(t, ask("/v1/kv/default"), `503 Service Unavailable {"code":"unavailable"`, "an EventSource needs the API's own errors")
		cancel()
		err := <-failed
		for _, address := range o.Join {
			require.ErrorContains(t, err, address+": ", "each node has its own reason")
		}

		startNode(t, first)
		startNode(t, o)
		eventually(t, "the node is ready", func() bool { return ask("/readyz") == "200 OK ok\n" })
	})
}

// A restarted node is ready only once it has applied what it missed.
func TestReadyAfterCatchingUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		writer, last := newTestClient(t, c.nodes), c.nodes()[2]
		eventually(t, "all ranges are replicated", func() bool { return len(last.store.Ranges()) == 3 && c.status(writer).Underreplicated == 0 })
		c.set(last.o.Data, nil)
		stopNode(t, last)
		for i := range 20 {
			require.NoError(t, writer.put(defaultLayout, fmt.Sprint(i), strings.Repeat("v", 400<<10)))
		}
		missed, _ := c.nodes()[0].store.Lookup(defaultLayout.Encode([]byte("0")))
		back := startNode(t, testOptions(t, last.o.Data, c.nodes()[0].Addr()))
		c.set(last.o.Data, back)
		eventually(t, "it is ready", func() bool { return back.unready() == "" })
		own, _ := back.store.Range(missed.Descriptor.ID)
		require.GreaterOrEqual(t, own.LastWrite, missed.LastWrite)

		// The node may have caught up before it was asked, so its answers are also made to lag.
		back.drain.Set(t.Context(), true)
		lagging := true
		tracker := catchup.Tracker{Self: back.ident.StoreID}
		tracker.Do = func(ctx context.Context, store ids.StoreID, reqs []*locuspb.Request) ([]*locuspb.Response, error) {
			responses, err := back.peers.Do(ctx, store, reqs)
			for _, r := range responses {
				if lagging && store == tracker.Self {
					r.Timestamp = 1
				}
			}
			return responses, err
		}
		eventually(t, "the system and default ranges count as behind", func() bool {
			tracker = catchup.Tracker{Self: tracker.Self, Do: tracker.Do}
			return tracker.Behind(t.Context(), back.store.Ranges()) >= 2
		})
		lagging = false
		eventually(t, "none is behind", func() bool { return tracker.Behind(t.Context(), back.store.Ranges()) == 0 })
		back.caughtUp.Store(false)
		require.NotEmpty(t, back.unready())
	})
}
