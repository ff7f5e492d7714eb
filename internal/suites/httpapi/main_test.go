//go:build integration

package httpapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/httprecord"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/server/doors"
	"github.com/locuskv/locus/server/doors/doorstest"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/udf"
)

// testNode is the node of one test, with a client of it and a transport for HTTP requests.
type testNode struct {
	*server.Node
	db        *client.DB
	transport *http.Transport
}

func start(t testing.TB, own ...udf.Function) *testNode {
	t.Helper()
	return firstNode(t, doorstest.Start(t, own...))
}

func firstNode(t testing.TB, c *locustest.Cluster) *testNode {
	return &testNode{c.Nodes[0].Node, c.DB, simnet.HTTPClient(t).Transport.(*http.Transport)}
}

// reverseFunction takes and returns raw bytes.
var reverseFunction = udf.Pure("reverse", func(_ context.Context, b []byte) ([]byte, error) {
	slices.Reverse(b)
	return b, nil
}, udf.Raw())

// doorClient returns the client of a door that reaches the cluster by the node's address.
func (node *testNode) doorClient(t testing.TB) *doors.Client {
	return doorstest.Connect(t, client.Options{Addrs: []string{node.Addr()}})
}

// keyspace creates a keyspace for one test.
func (node *testNode) keyspace(t testing.TB, o client.KeyspaceOptions) *client.Keyspace {
	t.Helper()
	name := strings.NewReplacer("/", ".", "#", "-").Replace(t.Name())
	require.NoError(t, node.db.CreateKeyspace(t.Context(), name, o))
	return node.db.Keyspace(name)
}

// fill puts n records with the values of a size.
func fill(t testing.TB, ks *client.Keyspace, n, size int) {
	t.Helper()
	w := ks.BulkWriter(t.Context(), client.BulkOptions{})
	for i := range n {
		require.NoError(t, w.Put(fmt.Appendf(nil, "%05d", i), []byte(strings.Repeat("v", size))))
	}
	require.NoError(t, w.Close())
}

// answer is an answer whose body has been read.
type answer struct {
	code   int
	header http.Header
	body   string
}

// begin sends a request to a server: the method and the path, which are written as in HTTP, then the body and headers as
// "Name: value". The request and its answer are recorded, to be checked against the OpenAPI description.
func (node *testNode) begin(t testing.TB, address, request, body string, headers ...string) *http.Response {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, strings.NewReader(body))
	require.NoError(t, err)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
		if name == "Host" {
			r.Host = value
		}
	}
	resp, err := httprecord.Transport(t, node.transport).RoundTrip(r) // follows no redirects
	require.NoError(t, err)
	return resp
}

// ask is begin for an answer that ends, and reads it.
func (node *testNode) ask(t testing.TB, address, request, body string, headers ...string) answer {
	t.Helper()
	resp := node.begin(t, address, request, body, headers...)
	defer resp.Body.Close()
	require.NotEqual(t, "text/event-stream", resp.Header.Get("Content-Type"), "a stream has no end to read to")
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return answer{resp.StatusCode, resp.Header, string(text)}
}

// serve opens a door of its own to the node, and returns its address.
func (node *testNode) serve(t testing.TB, o httpdoor.Options, stall time.Duration) (*httpdoor.Door, string) {
	t.Helper()
	l := simnet.Listen(t)
	d, _ := node.serveOn(t, l, o, stall)
	return d, l.Addr().String()
}

// serveOn is serve with a listener, which may have connections already. stop waits until the requests under way have
// ended; the end of the test calls it too.
func (node *testNode) serveOn(t testing.TB, l net.Listener, o httpdoor.Options, stall time.Duration) (d *httpdoor.Door, stop func()) {
	t.Helper()
	if o.Client == nil {
		o.Client = node.doorClient(t)
	}
	d = httpdoor.New(o)
	s := &http.Server{Handler: d, ReadHeaderTimeout: time.Minute, ConnContext: httpdoor.ConnContext}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(doors.Listener(l, stall))
	}()
	stop = func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		d.Close(ctx)
		o.Client.Close()
		_ = s.Close()
		<-done
	}
	t.Cleanup(stop)
	return d, stop
}

// expired is a context that has ended.
func expired() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}
