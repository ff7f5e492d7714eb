package server

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/connlimit"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/rpc"
)

// browser is an HTTP client with a certificate, or without one.
func browser(t *testing.T, ca authority, files *TLSFiles) *http.Client {
	t.Helper()
	conf := &tls.Config{RootCAs: x509.NewCertPool()}
	conf.RootCAs.AddCert(ca.cert)
	if files != nil {
		pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
		require.NoError(t, err)
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	c := simnet.HTTPClient(t)
	transport := c.Transport.(*http.Transport)
	transport.TLSClientConfig, transport.ForceAttemptHTTP2 = conf, true
	return c
}

// dialTLS is tls.Dial on the test's network.
func dialTLS(t testing.TB, address string, config *tls.Config) (*tls.Conn, error) {
	raw, err := simnet.Dial(t)(t.Context(), address)
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.ServerName, _, _ = net.SplitHostPort(address)
	c := tls.Client(raw, config)
	if err := c.Handshake(); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return c, nil
}

// TestHTTPForOtherMachines: where other machines can reach the HTTP port, whoever has no certificate of the authority
// gets the health checks alone. Even a node's certificate makes a client there, so secrets of the cluster stay closed.
func TestHTTPForOtherMachines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		ca := newAuthority(t, dir, "ca")
		node, alice := ca.issue(t, dir, "node"), ca.issue(t, dir, "alice", clientOnly, nameless)
		server := ca.issue(t, dir, "server", func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] })
		eve := newAuthority(t, dir, "other").issue(t, dir, "eve", clientOnly)
		var log lockedBuffer
		o := withoutPermissions(t, secureOptions(t, filepath.Join(dir, "n"), node))
		o.exposedHTTP, o.Logger = true, slog.New(slog.NewTextHandler(&log, nil))
		n := startNode(t, o)
		eventually(t, "it is ready", func() bool { return n.unready() == "" })
		ask := func(c *http.Client, method, path, body string) (int, string, error) {
			r, err := http.NewRequestWithContext(t.Context(), method, "https://"+n.HTTPAddr()+path, strings.NewReader(body))
			require.NoError(t, err)
			r.Host = "load-balancer.example.com"
			resp, err := c.Do(r)
			if err != nil {
				return 0, "", err
			}
			defer resp.Body.Close()
			require.Equal(t, 1, resp.ProtoMajor)
			text, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			return resp.StatusCode, string(text), nil
		}
		stranger := browser(t, ca, nil)
		for path, want := range map[string]int{
			"/healthz": 200, "/readyz": 200, "/": 403, "/cluster.json": 403, "/metrics": 403, "/debug/pprof/heap": 403, "/v1/kv/default?key=a": 403,
			"//healthz": 403, "/healthz/../metrics": 403, "/healthz/": 403, "/nothing": 403,
		} {
			code, body, err := ask(stranger, http.MethodGet, path, "")
			require.NoError(t, err)
			require.Equal(t, want, code, "%s: %s", path, body)
			require.Equal(t, want == 403, strings.Contains(body, `"certificate_required"`), path)
		}
		resp, err := stranger.Do(&http.Request{Method: http.MethodOptions, URL: &url.URL{Scheme: "https", Host: n.HTTPAddr(), Opaque: "*"}})
		require.NoError(t, err)
		resp.Body.Close()
		require.Equal(t, http.StatusForbidden, resp.StatusCode)
		require.True(t, resp.Close, "strangers keep no connection")
		code, body, err := ask(stranger, http.MethodPut, "/v1/kv/default?key=a", "1")
		require.NoError(t, err)
		require.Equal(t, 403, code, body)

		for name, files := range map[string]TLSFiles{"a client": alice, "a node": node} {
			c := browser(t, ca, &files)
			code, body, err := ask(c, http.MethodPut, "/v1/kv/default?key=a", name)
			require.NoError(t, err)
			require.Equal(t, http.StatusNoContent, code, body)
			code, body, err = ask(c, http.MethodGet, "/v1/kv/default?key=a", "")
			require.NoError(t, err)
			require.Equal(t, http.StatusOK, code)
			require.Equal(t, name, body)
			for path, want := range map[string]int{"/healthz": 200, "/": 200, "/cluster.json": 200, "/metrics": 200, "/debug/pprof/": 200, "/debug/pprof/cmdline": 404} {
				code, body, err := ask(c, http.MethodGet, path, "")
				require.NoError(t, err)
				require.Equal(t, want, code, "%s for %s: %s", path, name, body)
			}
		}
		require.NotContains(t, log.String(), "could be accepted as a node certificate", "the node's own doors have its certificate")
		// A certificate that TLS does not take from a client makes no client, and a handshake fails with it.
		for name, files := range map[string]TLSFiles{"of another authority": eve, "for servers": server} {
			_, _, err := ask(browser(t, ca, &files), http.MethodGet, "/healthz", "")
			require.Error(t, err, name)
		}
		code, body = request(t, n, http.MethodGet, "/healthz", "")
		require.Equal(t, http.StatusBadRequest, code, body) // in the clear
	})
}

// TestStrangersHoldNoPlaces: connections that show no certificate can't keep clients out, however many there are. The
// oldest of them is closed for a new one.
func TestStrangersHoldNoPlaces(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ca := newAuthority(t, dir, "ca")
	creds, err := Options{TLS: ca.issue(t, dir, "node"), Listen: DefaultListen}.credentials()
	require.NoError(t, err)
	l, err := simnet.Machine(t).Listen("127.0.0.1:0")
	require.NoError(t, err)
	admit := func(_ http.ResponseWriter, r *http.Request) { _ = httpCounter{}.Admit(r.Context(), nil) }
	s := &http.Server{Handler: http.HandlerFunc(admit), ReadHeaderTimeout: time.Minute}
	secure := secure(creds.own, s, l, testOptions(t, dir).Logger)
	limitConnections(s, rpc.Limits{Connections: connlimit.New(4)})
	go func() { _ = s.Serve(secure) }()
	t.Cleanup(func() { _ = s.Close() })

	alice := ca.issue(t, dir, "alice", clientOnly)
	c := browser(t, ca, &alice)
	get := func() {
		resp, err := c.Get("https://" + l.Addr().String())
		require.NoError(t, err)
		_, _ = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
	}
	get()
	var idle []net.Conn
	for range 4 {
		conn, err := simnet.Dial(t)(t.Context(), l.Addr().String())
		require.NoError(t, err)
		defer conn.Close()
		idle = append(idle, conn)
	}
	for _, conn := range idle[:2] {
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(testTimeout)))
		_, err := bufio.NewReader(conn).ReadByte()
		require.Error(t, err)
		require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "an old stranger is closed")
	}
	get() // on the first connection, which does not count
	c.CloseIdleConnections()
	get()
}
