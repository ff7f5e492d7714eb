//go:build integration

package conformance

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/internal/protocol/callframe"
	"github.com/locuskv/locus/internal/testutil/httprecord"
)

// fault says what happens to some requests, whichever node they are for. The first fault that matches a request applies.
// A case fails if a fault has not happened as often as it says. The kinds are:
//
//	pass     The request is passed on, after Signal and Await.
//	refuse   The proxy answers with Status and Code.
//	ignore   The request neither arrives nor gets an answer.
//	delay    The connection breaks, and the request arrives only with the step deliver.
//	drop     The connection breaks after Bytes of the response's body, or before its headers if that is 0.
//	kill     Like drop, but the node gets SIGKILL first.
//	freeze   Like drop, but the connection stays open, and all later requests for this node are ignored.
//
// For a request on a WebSocket, the connection is the socket, with all other requests on it.
type fault struct {
	Kind string
	// Match is applied to a text such as "POST /v1/txn keyed", whose last word stands for an Idempotency-Key.
	Match *regexp.Regexp
	Every int // applies to every nth of the matching requests; 0: to all
	Times int // how often it happens; 0: at least once, until the step heal

	Status, Bytes int
	Code          string
	// Signal names a counter of the times that it has happened. The proxy then waits until Await is signalled.
	Signal, Await string

	matched, applied, happened int
}

func (f *fault) refusal() object {
	return object{"code": f.Code, "message": "the proxy has refused the request"}
}

// proxies has an HTTPS server for each node. They also provide TLS, because a node serves plain HTTP on loopback.
type proxies struct {
	t         *testing.T
	urls      []string
	transport http.RoundTripper
	counters  *counters
	usage     *usage
	sockets   bool // WebSockets are passed on; otherwise their upgrade is refused
	relays    sync.WaitGroup

	mu      sync.Mutex // also guards the counts of the faults
	faults  []*fault
	frozen  []*cluster.Node
	delayed []func(context.Context) error // each sends a request, and waits for its response
}

func startProxies(t *testing.T, n *nodes, s setup, mutualTLS bool, c *counters) *proxies {
	certificate, err := tls.LoadX509KeyPair(n.certs+"/node-127.0.0.1.pem", n.certs+"/node-127.0.0.1.key")
	require.NoError(t, err)
	config := &tls.Config{Certificates: []tls.Certificate{certificate}}
	if mutualTLS {
		ca, err := os.ReadFile(n.certs + "/ca.pem")
		require.NoError(t, err)
		config.ClientAuth, config.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
		config.ClientCAs.AppendCertsFromPEM(ca)
	}
	// On a connection that it has reused, the transport would itself repeat a request with an Idempotency-Key.
	p := &proxies{t: t, counters: c, transport: httprecord.Transport(t, &http.Transport{DisableKeepAlives: true})}
	p.usage, p.sockets = newUsage(), s.sockets
	t.Cleanup(p.relays.Wait)
	for _, node := range n.Nodes() {
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !p.serve(node, w, r) {
				panic(http.ErrAbortHandler)
			}
		}))
		s.TLS, s.Config.ErrorLog = config, log.New(io.Discard, "", 0)
		s.StartTLS()
		t.Cleanup(s.Close)
		p.urls = append(p.urls, s.URL)
	}
	if s.front != nil {
		p.urls = []string{s.front(t, n, p.urls)}
	}
	return p
}

func (p *proxies) add(args object) error {
	delete(args, "op")
	text, _ := json.Marshal(args) // it was decoded from JSON
	f := &fault{Match: regexp.MustCompile(" /v1/")}
	if err := decode(text, f); err != nil {
		return err
	}
	if !slices.Contains(strings.Fields("pass refuse ignore delay drop kill freeze"), f.Kind) {
		return fmt.Errorf("%q is not a kind of fault", f.Kind)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults = append(p.faults, f)
	return nil
}

// heal ends all faults, and returns an error if one has happened too rarely.
func (p *proxies) heal() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.faults {
		if want := max(f.Times, 1); f.happened < want {
			return fmt.Errorf("the fault %s of %q has happened %d times, want %d", f.Kind, f.Match, f.happened, want)
		}
	}
	p.faults, p.frozen = nil, nil
	return nil
}

func (p *proxies) deliver(ctx context.Context) error {
	p.mu.Lock()
	delayed := p.delayed
	p.delayed = nil
	p.mu.Unlock()
	for _, send := range delayed {
		if err := send(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (p *proxies) delay(send func(context.Context) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.delayed = append(p.delayed, send)
}

// serve handles a request, and reports whether the response is complete.
func (p *proxies) serve(node *cluster.Node, w http.ResponseWriter, r *http.Request) bool {
	if r.URL.Path == callframe.Path {
		if p.sockets {
			return p.serveSocket(node, w, r)
		}
		http.Error(w, "the proxy does not pass on WebSockets", http.StatusBadRequest)
		return true
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return false
	}
	assert.False(p.t, r.Close, "clients and nginx must keep their connections")
	p.usage.noteHTTP(r, len(body))
	out, err := http.NewRequestWithContext(r.Context(), r.Method, "http://"+node.Block().HTTP+r.RequestURI, bytes.NewReader(body))
	if !assert.NoError(p.t, err) {
		return false
	}
	out.Header = r.Header.Clone()
	f := p.faultOf(node, r)
	switch f.Kind {
	case "pass":
		p.happen(r.Context(), f, node)
		return p.forward(w, out, func(body io.Reader) (int64, error) { return io.Copy(flushing{w}, body) })
	case "refuse":
		p.happen(r.Context(), f, node)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(f.Status)
		return json.NewEncoder(w).Encode(f.refusal()) == nil
	case "delay":
		p.delay(func(ctx context.Context) error {
			response, err := p.transport.RoundTrip(out.WithContext(ctx))
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, response.Body)
			return cmp.Or(err, response.Body.Close())
		})
	case "drop", "kill", "freeze":
		if !p.forward(w, out, func(body io.Reader) (int64, error) { return io.CopyN(flushing{w}, body, int64(f.Bytes)) }) {
			p.postpone(f)
			return false
		}
	}
	p.happen(r.Context(), f, node)
	if f.Kind == "ignore" || f.Kind == "freeze" {
		<-r.Context().Done()
	}
	return false
}

func (p *proxies) faultOf(node *cluster.Node, r *http.Request) *fault {
	text := r.Method + " " + r.RequestURI
	if r.Header.Get("Idempotency-Key") != "" {
		text += " keyed"
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Contains(p.frozen, node) {
		return &fault{Kind: "ignore"}
	}
	if isProbe(r) || strings.HasPrefix(r.RequestURI, "/v1/request-id") { // the Python client asks for stores with this path
		return &fault{Kind: "pass"}
	}
	for _, f := range p.faults {
		if f.Match.MatchString(text) && (f.Times == 0 || f.applied < f.Times) {
			f.matched++
			if f.matched%max(f.Every, 1) == 0 {
				f.applied++
				if f.Kind != "pass" {
					p.usage.excuse()
				}
				return f
			}
		}
	}
	return &fault{Kind: "pass"}
}

// postpone leaves a fault for the next attempt, because the exchange has ended before it could happen.
func (p *proxies) postpone(f *fault) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f.applied--
}

func (p *proxies) isFrozen(node *cluster.Node) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Contains(p.frozen, node)
}

// happen counts a fault, and brings about its lasting effects.
func (p *proxies) happen(ctx context.Context, f *fault, node *cluster.Node) {
	p.mu.Lock()
	f.happened++
	switch f.Kind {
	case "freeze":
		p.frozen = append(p.frozen, node)
	case "kill":
		assert.NoError(p.t, node.Kill())
	}
	p.mu.Unlock()
	p.counters.add(f.Signal, 1)
	if f.Await != "" {
		p.counters.await(ctx, f.Await, 1)
	}
}

// forward sends a request to its node. The response's headers leave with the first byte that relay writes, or at its end.
func (p *proxies) forward(w http.ResponseWriter, r *http.Request, relay func(io.Reader) (int64, error)) bool {
	response, err := p.transport.RoundTrip(r)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	p.usage.noteReceiver(r.URL.Path, integer(response.Header.Get("Locus-Store")))
	maps.Copy(w.Header(), response.Header)
	w.WriteHeader(response.StatusCode)
	_, err = relay(response.Body)
	return err == nil
}

type flushing struct{ w http.ResponseWriter }

func (f flushing) Write(b []byte) (int, error) {
	n, err := f.w.Write(b)
	return n, cmp.Or(err, http.NewResponseController(f.w).Flush())
}
