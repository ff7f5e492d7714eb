//go:build integration

package httpapi

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/doors"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/udf"
)

// TestFailedScanBreaksConnection: a scan fails after its first records were sent. If the answer just ended, a script
// would take half of the keyspace for the whole (rule U3). With HTTP/1.0, as nginx speaks it to its servers, every answer
// ends with its connection, so a failed one has to end with a reset, which only real sockets can do.
func TestFailedScanBreaksConnection(t *testing.T) {
	node := start(t)
	ks := node.keyspace(t, client.KeyspaceOptions{})
	fill(t, ks, 24, 512<<10) // more than the buffers between the node and the reader hold
	for version, want := range map[string]error{"1.0": syscall.ECONNRESET, "1.1": io.ErrUnexpectedEOF} {
		t.Run(version, func(t *testing.T) {
			reaches := node.doorClient(t)
			d, address := node.serve(t, httpdoor.Options{Client: reaches}, time.Minute)
			c, err := net.Dial("tcp", address)
			require.NoError(t, err)
			defer c.Close()
			_, err = io.WriteString(c, "GET /v1/kv/"+ks.Name()+" HTTP/"+version+"\r\nHost: localhost\r\n\r\n")
			require.NoError(t, err)
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			require.NoError(t, err)
			require.Equal(t, http.StatusOK, resp.StatusCode)

			d.Close(expired())
			reaches.Close() // ends the scan
			_, err = io.Copy(io.Discard, resp.Body)
			require.ErrorIs(t, err, want)
		})
	}
}

// With HTTP/1.0, the close_notify alert of TLS would make a failed scan look complete.
func TestFailedScanBreaksTLSConnection(t *testing.T) {
	node := start(t)
	ks := node.keyspace(t, client.KeyspaceOptions{})
	fill(t, ks, 24, 512<<10)
	reaches := node.doorClient(t)
	s := httptest.NewTLSServer(httpdoor.New(httpdoor.Options{Client: reaches}))
	defer s.Close()
	c, err := tls.Dial("tcp", s.Listener.Addr().String(), s.Client().Transport.(*http.Transport).TLSClientConfig)
	require.NoError(t, err)
	defer c.Close()
	_, err = io.WriteString(c, "GET /v1/kv/"+ks.Name()+" HTTP/1.0\r\n\r\n")
	require.NoError(t, err)
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, resp.StatusCode)
	reaches.Close() // ends the scan
	_, err = io.Copy(io.Discard, resp.Body)
	require.ErrorIs(t, err, syscall.ECONNRESET)
}

func TestConditionsAreNotIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		ks := node.keyspace(t, client.KeyspaceOptions{})
		for _, request := range []string{"POST /v1/call/counter?key=a&keyspace=", "POST /v1/run/count?keyspace="} {
			for _, header := range []string{`If-Match: "1"`, "If-None-Match: *"} {
				a := node.ask(t, node.HTTPAddr(), request+ks.Name(), "1", header)
				require.Equal(t, http.StatusBadRequest, a.code)
				require.Contains(t, a.body, "If-Match")
			}
		}
		require.Equal(t, http.StatusBadRequest, node.ask(t, node.HTTPAddr(), "GET /v1/kv/"+ks.Name(), "", `If-Match: "1"`).code)
		_, err := ks.Get(t.Context(), []byte("a"))
		require.ErrorIs(t, err, client.ErrNotFound)
	})
}

// TestOtherWebsitesAreKeptOut: the page of another website, in the browser of somebody on this machine, changes no data;
// and it reads none by pointing its own name at 127.0.0.1 (rule U4).
func TestOtherWebsitesAreKeptOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		address := node.HTTPAddr()
		_, port, err := net.SplitHostPort(address)
		require.NoError(t, err)
		require.Equal(t, http.StatusNoContent, node.ask(t, address, "PUT /v1/kv/default?key=mine", "1").code)
		for name, c := range map[string]struct {
			request string
			headers []string
			want    int
		}{
			"a name of the page's own":        {"GET /v1/kv/default?key=mine", []string{"Host: evil.example:" + port}, http.StatusForbidden},
			"a name that looks like an IP":    {"GET /v1/kv/default?key=mine", []string{"Host: 127.0.0.1.evil.example"}, http.StatusForbidden},
			"a form of another website":       {"POST /v1/call/square", []string{"Origin: https://evil.example"}, http.StatusForbidden},
			"a script of another website":     {"PUT /v1/kv/default?key=mine", []string{"Sec-Fetch-Site: cross-site"}, http.StatusForbidden},
			"a page of another port":          {"DELETE /v1/kv/default?key=mine", []string{"Sec-Fetch-Site: same-site"}, http.StatusForbidden},
			"a page that this node may serve": {"GET /v1/kv/default?key=mine", []string{"Sec-Fetch-Site: same-origin"}, http.StatusOK},
			"localhost":                       {"GET /v1/kv/default?key=mine", []string{"Host: LocalHost:" + port}, http.StatusOK},
			"IPv6":                            {"GET /v1/kv/default?key=mine", []string{"Host: [::1]:" + port}, http.StatusOK},
			"IPv6 without a port":             {"GET /v1/kv/default?key=mine", []string{"Host: [::1]"}, http.StatusOK},
		} {
			simnet.Step(t, name, func(t *testing.T) {
				a := node.ask(t, address, c.request, "", c.headers...)
				require.Equal(t, c.want, a.code, a.body)
				require.Empty(t, a.header.Get("Access-Control-Allow-Origin"))
				require.Equal(t, "nosniff", a.header.Get("X-Content-Type-Options"))
			})
		}
		require.Equal(t, "1", node.ask(t, address, "GET /v1/kv/default?key=mine", "").body)
	})
}

// waitFunction returns a function that runs until its caller has gone. It reports its start and its end.
func waitFunction(waits, ended chan<- struct{}) udf.Function {
	return udf.Range("wait", udf.Aggregate[any, int, int]{
		Init: func(any) (int, error) { return 0, nil },
		Add: func(ctx context.Context, _ int, _ udf.Batch) (int, error) {
			waits <- struct{}{}
			<-ctx.Done()
			ended <- struct{}{}
			return 0, ctx.Err()
		},
		Merge:  func(a, b int) (int, error) { return a + b, nil },
		Result: func(n int) (int, error) { return n, nil },
	})
}

// TestBusyDoor: further requests than the door serves at a time are refused at once, and so are bodies for which there
// is no memory. A client that goes away ends its work, and makes room. Health checks don't go through the door.
func TestBusyDoor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		waits, ended := make(chan struct{}, 16), make(chan struct{}, 16)
		node := start(t, waitFunction(waits, ended))
		ks := node.keyspace(t, client.KeyspaceOptions{})
		fill(t, ks, 1, 1)
		_, address := node.serve(t, httpdoor.Options{MaxRequests: 1, MaxBodyBytes: 100_000}, time.Minute)
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+"/v1/run/wait?keyspace="+ks.Name(), nil)
		require.NoError(t, err)
		left := make(chan error, 1)
		go func() {
			_, err := node.transport.RoundTrip(r)
			left <- err
		}()
		<-waits
		a := node.ask(t, address, "GET /v1/kv/default?key=a", "")
		require.Equal(t, http.StatusServiceUnavailable, a.code, a.body)
		require.Equal(t, "1", a.header.Get("Retry-After"))
		require.Contains(t, a.body, `"overloaded"`)

		leave()
		require.ErrorIs(t, <-left, context.Canceled)
		<-ended
		require.Eventually(t, func() bool {
			return node.ask(t, address, "GET /v1/kv/default?key=none", "").code == http.StatusNotFound
		}, time.Minute, time.Millisecond)

		for range 3 { // what one body has reserved, the next one can have
			require.Equal(t, http.StatusNoContent, node.ask(t, address, "PUT /v1/kv/default?key=a", strings.Repeat("v", 99_999)).code)
		}
		require.Equal(t, http.StatusServiceUnavailable, node.ask(t, address, "PUT /v1/kv/default?key=a", strings.Repeat("v", 100_000)).code)
	})
}

// TestStalledReader: whoever takes no byte of an answer for some time is cut off, or a scan would hold its place for as
// long as its client lives. A client that is merely slow gets all.
func TestStalledReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size, stall = 24 << 20, time.Minute // the size is several times what a connection buffers
		results, l := make(chan error, 1), simnet.Listen(t)
		cutting := doors.Listener(l, stall)
		go func() {
			for {
				c, err := cutting.Accept()
				if err != nil {
					return
				}
				_, err = c.Write(make([]byte, size))
				results <- err
				_ = c.Close()
			}
		}()
		dial := func() net.Conn {
			c, err := simnet.Dial(t)(t.Context(), l.Addr().String())
			require.NoError(t, err)
			return c
		}
		slow := dial()
		defer slow.Close()
		began, total := time.Now(), 0
		part := make([]byte, 256<<10)
		for tick := time.Tick(stall / 25); total < size; <-tick {
			n, err := io.ReadFull(slow, part)
			require.NoError(t, err)
			total += n
		}
		require.Greater(t, time.Since(began), stall, "the whole answer took longer than a client may stand still")
		require.NoError(t, <-results)

		idle := dial()
		defer idle.Close()
		require.ErrorContains(t, <-results, "timeout")
	})
}

// slowFunction returns its argument after longer than clients may stand still in TestStalledBody.
var slowFunction = udf.Pure("slow", func(ctx context.Context, x int) (int, error) {
	select {
	case <-time.After(3 * time.Second):
		return x, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
})

// TestStalledBody: a client that stops in the middle of a body is refused after some time. The time does not count for
// what comes after the body.
func TestStalledBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t, slowFunction)
		_, address := node.serve(t, httpdoor.Options{Stall: time.Second}, time.Minute)
		c, err := simnet.Dial(t)(t.Context(), address)
		require.NoError(t, err)
		defer c.Close()
		_, err = io.WriteString(c, "PUT /v1/kv/default?key=a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\n12345")
		require.NoError(t, err)
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		require.NoError(t, err)
		require.Equal(t, http.StatusRequestTimeout, resp.StatusCode)
		require.Equal(t, "3", strings.TrimSpace(node.ask(t, address, "POST /v1/call/slow", "3").body))
	})
}
