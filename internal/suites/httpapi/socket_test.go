//go:build integration

package httpapi

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/callframe"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/doors/doorstest"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// socket has one request at a time.
type socket struct {
	t  *testing.T
	ws *websocket.Conn
}

// upgrade returns a socket, or the response that has refused it.
func upgrade(t *testing.T, address string, headers ...string) (*socket, answer) {
	o := &websocket.DialOptions{HTTPClient: simnet.HTTPClient(t), HTTPHeader: http.Header{}}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		o.HTTPHeader.Add(name, value)
	}
	o.Host = o.HTTPHeader.Get("Host")
	ws, resp, err := websocket.Dial(t.Context(), "http://"+address+callframe.Path, o)
	if err != nil {
		require.NotNil(t, resp, err)
		body, _ := io.ReadAll(resp.Body)
		return nil, answer{resp.StatusCode, resp.Header, string(body)}
	}
	ws.SetReadLimit(callframe.MaxMessage)
	t.Cleanup(func() { _ = ws.CloseNow() })
	return &socket{t, ws}, answer{}
}

func openSocket(t *testing.T, address string, headers ...string) *socket {
	s, refusal := upgrade(t, address, headers...)
	require.NotNil(t, s, refusal)
	return s
}

func (s *socket) ask(request, body string, headers ...string) answer {
	s.send(request, body, headers...)
	a, err := s.receive()
	require.NoError(s.t, err)
	return a
}

func (s *socket) send(request, body string, headers ...string) {
	head := strings.Join(append([]string{request}, headers...), "\n")
	message := callframe.Frame{Head: []byte(head), Body: []byte(body)}.Append(nil)
	require.NoError(s.t, s.ws.Write(s.t.Context(), websocket.MessageBinary, message))
}

func (s *socket) receive() (answer, error) {
	a := answer{header: http.Header{}}
	for a.code == 0 {
		_, message, err := s.ws.Read(s.t.Context())
		if err != nil {
			return a, err
		}
		for frames := message[callframe.PrefixLen:]; len(frames) > 0; {
			var f callframe.Frame
			f, frames, err = callframe.Cut(frames)
			require.NoError(s.t, err)
			a.code = int(f.Status)
			a.body += string(f.Body)
			for line := range strings.Lines(string(f.Head)) {
				name, value, _ := strings.Cut(line, ": ")
				a.header.Add(name, strings.TrimSpace(value))
			}
		}
	}
	return a, nil
}

func TestSocketAnswersLikeHTTP(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		fill(t, node.db.Keyspace("default"), 3, 400<<10)
		s := openSocket(t, node.HTTPAddr())
		for _, r := range [][]string{
			{"GET /v1/kv/default?key=00001", ""},
			{"GET /v1/kv/default?prefix=0", ""},
			{"GET /v1/kv/default?key=missing", ""},
			{"GET /v1/kv/missing?key=a", ""},
			{"PUT /v1/kv/default?key=00001", "v", "If-None-Match: *"},
			{"POST /v1/call/square", "12"},
			{"POST /v1/call/square", "{"},
			{"POST /v1/call/square", "12", "Content-Type: image/png"},
			{"POST /v1/call/counter?keyspace=default&key=n", "1", "Idempotency-Key: once"},
			{"POST /v1/call/counter?keyspace=default&key=n", "2", "Idempotency-Key: once"},
			{"PATCH /v1/txn", ""},
			{"GET /v1/kv//default", ""},
			{"GET /v1/nothing", ""},
		} {
			got, want := s.ask(r[0], r[1], r[2:]...), node.ask(t, node.HTTPAddr(), r[0], r[1], r[2:]...)
			require.Equal(t, want.code, got.code, r)
			require.True(t, want.body == got.body, r)
			for _, name := range []string{"Content-Type", "ETag", "Allow", "Locus-Read-Only"} {
				require.Equal(t, want.header.Get(name), got.header.Get(name), r)
			}
		}
		for _, request := range []string{"GET /metrics", "GET /v1/socket"} {
			require.Contains(t, s.ask(request, "").body, "no_such_path", request)
		}
		for _, request := range []string{"GET", "GET %", "CONNECT x:1", "PUT /v1/kv/default?key=a HTTP/1.1", "GET /v1/tables\r"} {
			require.Contains(t, s.ask(request, "").body, "the first line must be", request)
		}
		require.Contains(t, s.ask("GET /v1/watch/default", "").body, "a connection of its own")
		require.Contains(t, node.ask(t, node.HTTPAddr(), "GET /v1/socket", "").body, "upgrade_required")
	})
}

// The key and its answer are the example of RFC 6455. This exchange is also checked against the OpenAPI description.
func TestSocketHandshake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		resp := node.begin(t, node.HTTPAddr(), "GET /v1/socket", "", "Connection: Upgrade", "Upgrade: websocket",
			"Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==")
		defer resp.Body.Close()
		require.Equal(t, http.StatusSwitchingProtocols, resp.StatusCode)
		require.Equal(t, "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=", resp.Header.Get("Sec-WebSocket-Accept"))
	})
}

func TestSocketRefusesALateWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := openSocket(t, start(t).HTTPAddr())
		time.Sleep(2 * time.Second)
		require.Contains(t, s.ask("PUT /v1/kv/default?key=a", "old", "Locus-Deadline: 500").body, "too_late")
		require.Contains(t, s.ask("POST /v1/call/counter?keyspace=default&key=a", "1", "Locus-Deadline: 500").body, "too_late")
		require.Equal(t, http.StatusNotFound, s.ask("GET /v1/kv/default?key=a", "").code)
		require.Equal(t, http.StatusNoContent, s.ask("PUT /v1/kv/default?key=a", "new", "Locus-Deadline: 2500").code)
	})
}

// A browser lets any page open a WebSocket and read its replies, although the upgrade is a GET (rule U4).
func TestOtherWebsitesGetNoSocket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		address := start(t).HTTPAddr()
		for header, code := range map[string]string{
			"Origin: https://example.com": "cross_origin",
			"Origin: null":                "cross_origin",
			"Sec-Fetch-Site: cross-site":  "cross_origin",
			"Host: example.com":           "foreign_host",
		} {
			_, refusal := upgrade(t, address, header)
			require.Equal(t, http.StatusForbidden, refusal.code, header)
			require.Contains(t, refusal.body, code)
		}
		openSocket(t, address, "Origin: http://"+address)
	})
}

func TestSocketChecksEachRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Permissions())
		address, auth := c.Nodes[0].HTTPAddr(), c.DB.Auth()
		write := client.Grant{Permission: client.PermissionWrite, Keyspace: "default", Prefix: []byte("a/")}
		read := client.Grant{Permission: client.PermissionRead, Keyspace: "default"}
		_, refusal := upgrade(t, address)
		require.Equal(t, http.StatusUnauthorized, refusal.code)

		s := openSocket(t, address, "Authorization: Bearer "+c.Token(t, "ann", read, write))
		put := func(key string, headers ...string) int {
			return s.ask("PUT /v1/kv/default?key="+key, "", headers...).code
		}
		require.Equal(t, http.StatusNoContent, put("a/1"))
		require.Equal(t, http.StatusForbidden, put("b/1"))
		require.Equal(t, http.StatusForbidden, put("a/1", "Authorization: Bearer "+c.Token(t, "bob")))
		require.Equal(t, http.StatusUnauthorized, put("a/1", "Authorization:"))

		_, err := auth.Revoke(t.Context(), "ann", write)
		require.NoError(t, err)
		require.Equal(t, http.StatusForbidden, put("a/1"))
		require.Equal(t, http.StatusOK, s.ask("GET /v1/kv/default?key=a/1", "").code)

		_, err = auth.SetLimits(t.Context(), "ann", client.UserLimits{RequestsPerSecond: 2})
		require.NoError(t, err)
		var codes []int
		for range 20 {
			codes = append(codes, s.ask("GET /v1/kv/default?key=a/1", "").code)
		}
		require.Contains(t, codes, http.StatusTooManyRequests)

		_, err = auth.RemoveUser(t.Context(), "ann")
		require.NoError(t, err)
		require.Equal(t, http.StatusUnauthorized, s.ask("GET /v1/kv/default?key=a/1", "").code)
		_, err = s.receive()
		require.Equal(t, websocket.StatusGoingAway, websocket.CloseStatus(err))
	})
}

// unread is the connection of a client that reads nothing.
type unread struct {
	*httptest.ResponseRecorder
	gone <-chan struct{}
}

func (u unread) Write([]byte) (int, error) {
	<-u.gone
	return 0, io.ErrClosedPipe
}

// A request holds one of the door's slots while its error waits for the client, so it must count against its user.
func TestUnreadErrorCountsAgainstItsUser(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		d, address := node.serve(t, httpdoor.Options{MaxRequests: 1}, time.Minute)
		const target = "/v1/kv/default?key=missing"
		r := httptest.NewRequest(http.MethodGet, "http://localhost"+target, nil)
		go d.ServeHTTP(unread{httptest.NewRecorder(), t.Context().Done()}, r)
		time.Sleep(time.Second)
		require.Contains(t, node.ask(t, address, "GET "+target, "").body, "overloaded")
	})
}

// pause is a procedure that takes a number of milliseconds.
var pause = udf.Procedure("pause", func(ctx context.Context, _ txn.Tx, ms int) (int, error) {
	select {
	case <-time.After(time.Duration(ms) * time.Millisecond):
	case <-ctx.Done():
	}
	return ms, ctx.Err()
}, udf.Keyspaces("default"))

const callPause = "POST /v1/call/pause?keyspace=default&home=a"

func TestActivityListsAndEndsASocket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := start(t, pause)
		list := func() []client.Activity {
			r, err := node.db.Activities(t.Context(), client.ActivityFilter{Kind: "connection"})
			require.NoError(t, err)
			return slices.DeleteFunc(r.Activities, func(a client.Activity) bool { return a.What != "websocket" })
		}
		s := openSocket(t, node.HTTPAddr())
		s.ask(callPause, "1")
		s.send(callPause, "3000")
		time.Sleep(time.Second)
		listed := list()
		require.Len(t, listed, 1)
		require.EqualValues(t, 3, listed[0].Requests, "the upgrade and two calls")

		_, err := node.db.EndActivities(t.Context(), listed[0].ID)
		require.NoError(t, err)
		ended, err := s.receive()
		require.NoError(t, err)
		require.Contains(t, ended.body, "outcome_unknown")
		_, err = s.receive()
		require.Equal(t, websocket.StatusGoingAway, websocket.CloseStatus(err))
		time.Sleep(time.Second)
		require.Empty(t, list())
	})
}

func TestCancelingALongReadSparesItsSocket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		fill(t, node.db.Keyspace("default"), 100, 100<<10)
		s := openSocket(t, node.HTTPAddr())
		s.send("GET /v1/kv/default", "")
		time.Sleep(time.Second)
		s.send("", "")
		time.Sleep(time.Second)

		canceled, err := s.receive()
		require.NoError(t, err)
		require.NotEmpty(t, canceled.body)
		require.Equal(t, 520, canceled.code, "a part must not pass for the whole (rule U3)")
		require.Equal(t, http.StatusNoContent, s.ask("PUT /v1/kv/default?key=a", "").code)
	})
}

func TestStoppingNodeDrainsItsSockets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := firstNode(t, doorstest.Start(t, pause))
		s := openSocket(t, node.HTTPAddr())
		s.send(callPause, "500")
		time.Sleep(100 * time.Millisecond)
		stopped := make(chan error)
		go func() { stopped <- node.Stop(t.Context()) }()
		last, err := s.receive()
		require.NoError(t, err)
		require.JSONEq(t, "500", last.body)
		_, err = s.receive()
		require.Equal(t, websocket.StatusGoingAway, websocket.CloseStatus(err))
		require.NoError(t, <-stopped)
	})
}

func TestOnlyAForwardedRequestGetsAHint(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		node, ks := firstNode(t, c), c.Keyspace(t)
		put := "PUT /v1/kv/" + ks.Name() + "?key=a"
		var own, hinted []string
		for _, n := range c.Nodes {
			a := node.ask(t, n.HTTPAddr(), put, "")
			hint := a.header.Get("Locus-Leaseholder")
			require.Equal(t, hint, openSocket(t, n.HTTPAddr()).ask(put, "").header.Get("Locus-Leaseholder"))
			if hint == "" {
				own = append(own, a.header.Get("Locus-Store"))
			} else {
				hinted = append(hinted, hint)
			}
		}
		require.Len(t, own, 1)
		require.Equal(t, []string{own[0], own[0]}, hinted)
	})
}
