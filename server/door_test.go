//go:build integration

package server

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/doors"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// TestDoorIsAClient: a node takes the requests that reach it by HTTP for those of a client, so curl can neither write
// the system keyspace nor read its secrets (rule U2). No keyspace has the system's id; here one
// is given it, as an error in the lookup of names would do.
func TestDoorIsAClient(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, t.TempDir()))
		eventually(t, "the node knows its cluster", func() bool { return n.unready() == "" && len(n.cmap.Nodes()) == 1 })
		n.cmap.Apply(&locuspb.HeartbeatResponse{
			MapVersion: math.MaxUint64, Keyspaces: append(n.cmap.Keyspaces(), &locuspb.Keyspace{Name: "system", Id: uint32(kvclient.SystemKeyspace)}),
		})
		code, body := request(t, n, http.MethodGet, "/v1/kv/system?prefix=conf/", "")
		require.Equal(t, http.StatusOK, code, body)
		code, body = request(t, n, http.MethodPut, "/v1/kv/system?key=conf/x", "1")
		require.Equal(t, http.StatusForbidden, code, body)
		code, body = request(t, n, http.MethodGet, "/v1/kv/system?prefix=secret/", "")
		require.Equal(t, http.StatusForbidden, code, body)
	})
}

// TestLoopbackWithTLSNeedsToken: on loopback, a node with TLS serves its data and its page only for a token. Otherwise every
// user of its machine could read the whole cluster.
func TestLoopbackWithTLSNeedsToken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		files := t.TempDir()
		ca := newAuthority(t, files, "ca")
		o := secureOptions(t, t.TempDir(), ca.issue(t, files, "node", alsoNamed("node.test")))
		o.TLSNodeName = "node.test"
		n := startNode(t, withoutPermissions(t, o))
		eventually(t, "it knows that permissions are off", func() bool {
			code, _ := request(t, n, http.MethodGet, "/", "")
			return n.unready() == "" && code != http.StatusServiceUnavailable
		})
		expect := func(token string, status int, says string) {
			t.Helper()
			for _, path := range []string{"/", "/cluster.json", "/history.json", "/readable.json", "/app.json", "/v1/kv/default", "/v1/keyspaces"} {
				r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.HTTPAddr()+path, nil)
				require.NoError(t, err)
				if token != "" {
					r.SetBasicAuth("", token)
				}
				resp, err := simnet.HTTPClient(t).Do(r)
				require.NoError(t, err)
				body, err := io.ReadAll(resp.Body)
				require.NoError(t, err)
				require.NoError(t, resp.Body.Close())
				require.Equal(t, status, resp.StatusCode, "%s: %s", path, body)
				require.Contains(t, string(body), says, path)
			}
		}
		for path, want := range map[string]int{"/metrics": 200, "/debug/pprof/heap": 200, "/debug/pprof/cmdline": 404} {
			code, _ := fetch(t, n, path)
			require.Equal(t, want, code, path)
		}
		expect("", http.StatusForbidden, "locus auth enable")
		expect("any", http.StatusForbidden, "locus auth enable")

		root := client.TLSFiles(ca.issue(t, files, "root", clientOnly, nameless))
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{n.Addr()}, TLSFiles: root})
		require.NoError(t, err)
		defer db.Close()
		_, err = db.Auth().Enable(t.Context(), "root")
		require.NoError(t, err)
		token, err := db.Auth().CreateToken(t.Context(), "root", 0)
		require.NoError(t, err)
		code, _ := fetch(t, n, "/metrics")
		require.Equal(t, http.StatusUnauthorized, code)
		expect("", http.StatusUnauthorized, "a token")
		expect("wrong", http.StatusUnauthorized, "not valid")
		expect("for:726f6f74", http.StatusUnauthorized, "not valid")
		expect(token.Secret, http.StatusOK, "")
	})
}

// TestStopBreaksScans: a node that stops ends the scans that it serves by HTTP, and the clients see that records are
// missing. The stop does not wait for a client that reads no further.
func TestStopBreaksScans(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, t.TempDir()))
		ks := openClient(t, []*node{n}).Keyspace("default")
		w := ks.BulkWriter(t.Context(), client.BulkOptions{})
		for i := range 24 { // more than the buffers between the node and the reader hold
			require.NoError(t, w.Put(fmt.Append(nil, i), make([]byte, 512<<10)))
		}
		require.NoError(t, w.Close())

		resp, err := simnet.HTTPClient(t).Get("http://" + n.HTTPAddr() + "/v1/kv/default")
		require.NoError(t, err)
		defer resp.Body.Close()
		body := bufio.NewReader(resp.Body)
		_, err = body.ReadBytes('\n')
		require.NoError(t, err)
		stopNode(t, n)
		_, err = io.Copy(io.Discard, body)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)

		refused := httptest.NewRecorder()
		n.door.ServeHTTP(refused, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/v1/kv/default?key=a", nil))
		require.Equal(t, http.StatusServiceUnavailable, refused.Code)
		require.Contains(t, refused.Body.String(), `"stopping"`)
	})
}

// TestDoorsOfACluster: every node serves all keys by HTTP, also those that others lead. Without a quorum a request fails
// within its time, and the answer says whether a write may have taken effect.
func TestDoorsOfACluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		probe := newTestClient(t, c.nodes)
		eventually(t, "three replicas of everything", func() bool {
			s := c.status(probe)
			return s.LiveNodes == 3 && s.Underreplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3
		})
		nodes := c.nodes()
		for i, n := range nodes {
			code, body := request(t, n, http.MethodPut, "/v1/kv/default?key=a", fmt.Sprint(i))
			require.Equal(t, http.StatusNoContent, code, body)
			for _, other := range nodes {
				_, body := request(t, other, http.MethodGet, "/v1/kv/default?key=a", "")
				require.Equal(t, fmt.Sprint(i), body)
			}
		}
		reaches := doors.NewClient(client.Options{Addrs: []string{nodes[0].Addr()}, Dial: nodes[0].dialFromDoor, Timeout: 500 * time.Millisecond}, doorAuthority{nodes[0]})
		t.Cleanup(reaches.Close)
		left := httpdoor.New(httpdoor.Options{Client: reaches})
		ask := func(method string) (int, string) {
			w := httptest.NewRecorder()
			left.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, "http://localhost/v1/kv/default?key=a", nil))
			return w.Code, w.Body.String()
		}
		code, body := ask(http.MethodGet)
		require.Equal(t, http.StatusOK, code, body)
		crash(t, nodes[1])
		crash(t, nodes[2])
		eventually(t, "the remaining node's lease has ended", func() bool { code, _ := ask(http.MethodGet); return code != http.StatusOK })
		code, body = ask(http.MethodGet)
		require.Equal(t, http.StatusGatewayTimeout, code, body)
		code, body = ask(http.MethodPut)
		require.Regexp(t, `^(504 {"code":"timeout"|520 {"code":"outcome_unknown")`, fmt.Sprint(code, " ", body))
	})
}
