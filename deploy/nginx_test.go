//go:build integration

package deploy

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/callframe"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

const siteURL = "https://locus.example.com"

// nginxConf runs one process with the server of locus.conf, and keeps all files in its own directory.
const nginxConf = `daemon off; master_process off; pid nginx.pid; events {}
http {
	access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	%s
}`

// site is a client of nginx.
type site struct {
	client *http.Client
	token  string
}

// startNginx changes only the addresses of the nodes and the paths of files in locus.conf.
func startNginx(t *testing.T, m *machine) site {
	m.run(t, "locus cert create-ca --dir site; locus cert create-node locus.example.com --dir site")
	conf := strings.NewReplacer(
		"n1.example.com:27400", "127.0.0.1:27400", "n2.example.com:27400", "127.0.0.1:27401", "n3.example.com:27400", "127.0.0.1:27402",
		"/etc/nginx/locus/site", "site/node-locus.example.com", "/etc/nginx/locus/ca", "certs/ca",
	).Replace(read(t, "nginx/locus.conf"))
	require.NoError(t, os.WriteFile(filepath.Join(m.dir, "nginx.conf"), fmt.Appendf(nil, nginxConf, conf), 0o600))
	m.serve(t, `nginx -e stderr -p "$PWD" -c nginx.conf`)

	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM([]byte(m.run(t, "cat site/ca.pem"))))
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return m.Dial(ctx, "127.0.0.1:443") }
	require.Eventually(t, func() bool {
		conn, err := dial(t.Context(), "", "")
		return err == nil && conn.Close() == nil
	}, time.Minute, 50*time.Millisecond)
	transport := &http.Transport{DialContext: dial, TLSClientConfig: &tls.Config{RootCAs: roots}}
	return site{&http.Client{Transport: transport, Timeout: 5 * time.Minute}, m.run(t, "locus token create --user root")}
}

func (s site) begin(t *testing.T, request, body, lastEventID string) *http.Response {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, siteURL+path, strings.NewReader(body))
	require.NoError(t, err)
	r.Header = http.Header{"Origin": {siteURL}, "Last-Event-Id": {lastEventID}}
	if s.token != "" {
		r.Header.Set("Authorization", "Bearer "+s.token)
	}
	response, err := s.client.Do(r)
	require.NoError(t, err)
	t.Cleanup(func() { _ = response.Body.Close() })
	return response
}

func (s site) ask(t *testing.T, request, body string, status int) string {
	response := s.begin(t, request, body, "")
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, status, response.StatusCode, "%.80s: %s", request, text)
	return string(text)
}

// readPuts returns the keys of the next n puts of a watch, and the id of the last.
func readPuts(t *testing.T, watch *http.Response, n int) (keys []string, id string) {
	require.Equal(t, http.StatusOK, watch.StatusCode)
	for lines := bufio.NewScanner(watch.Body); len(keys) < n; {
		require.True(t, lines.Scan(), lines.Err())
		if text, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
			id = text
			require.Less(t, len(id), 1024)
		} else if strings.Contains(lines.Text(), `"kind":"put"`) {
			keys = append(keys, find(t, `"key":"(.*?)"`, lines.Text())...)
		}
	}
	return keys, id
}

// readReply returns the reply to the only request on a socket.
func readReply(t *testing.T, conn *websocket.Conn) (status int, body string) {
	for status == 0 {
		_, message, err := conn.Read(t.Context())
		require.NoError(t, err)
		for rest := message[callframe.PrefixLen:]; len(rest) > 0; {
			var frame callframe.Frame
			frame, rest, err = callframe.Cut(rest)
			require.NoError(t, err)
			status = int(frame.Status)
			body += string(frame.Body)
		}
	}
	return status, body
}

func TestNginx(t *testing.T) {
	t.Parallel()
	testflag.Program(t, "nginx")
	m := composeCluster(t)
	s := startNginx(t, m)

	t.Run("a wait beyond nginx's default timeout, for a lock with a slash", func(t *testing.T) {
		t.Parallel()
		const acquire = "POST /v1/locks/default/reports%2Fdaily/acquire"
		s.ask(t, acquire, `{"ttl":"65s"}`, http.StatusOK)
		s.ask(t, acquire, `{"ttl":"1h","wait":"4m"}`, http.StatusOK)
		require.Contains(t, m.run(t, "locus locks list"), "reports/daily")
	})
	t.Run("requests", func(t *testing.T) {
		t.Parallel()
		site{client: s.client}.ask(t, "GET /v1/kv/default?key=k", "", http.StatusUnauthorized)
		s.ask(t, "GET /", "", http.StatusOK)
		s.ask(t, "GET /v1/kv/default?key="+strings.Repeat("%FF", 4096), "", http.StatusNotFound)
		require.Equal(t, "144", strings.TrimSpace(s.ask(t, "POST /v1/call/square", "12"+strings.Repeat(" ", 2<<20), http.StatusOK)))
	})
	t.Run("a socket", func(t *testing.T) {
		t.Parallel()
		dial := func(origin string) (*websocket.Conn, *http.Response, error) {
			header := http.Header{"Origin": {origin}, "Authorization": {"Bearer " + s.token}}
			options := &websocket.DialOptions{HTTPClient: s.client, HTTPHeader: header}
			return websocket.Dial(t.Context(), siteURL+callframe.Path, options)
		}
		_, refusal, err := dial("https://other.example.com")
		require.Error(t, err)
		require.Equal(t, http.StatusForbidden, refusal.StatusCode)

		conn, _, err := dial(siteURL)
		require.NoError(t, err)
		defer func() { _ = conn.CloseNow() }()
		call := callframe.Frame{ID: 1, Head: []byte("POST /v1/call/square"), Body: []byte("12")}
		require.NoError(t, conn.Write(t.Context(), websocket.MessageBinary, call.Append(nil)))
		status, body := readReply(t, conn)
		require.Equal(t, http.StatusOK, status, body)
		require.Equal(t, "144", strings.TrimSpace(body))
	})
	t.Run("a watch of 128 ranges", func(t *testing.T) {
		t.Parallel()
		var keys []string
		for i := range 128 {
			keys = append(keys, fmt.Sprintf("customer/%020d", i))
		}
		m.run(t, "locus keyspace create wide --timeout 5m --split-at "+strings.Join(keys[1:], ","))
		watch := s.begin(t, "GET /v1/watch/wide", "", "")
		for _, key := range keys {
			s.ask(t, "PUT /v1/kv/wide?key="+key, "v", http.StatusNoContent)
		}
		first, id := readPuts(t, watch, 120)
		rest, _ := readPuts(t, s.begin(t, "GET /v1/watch/wide", "", id), 8)
		require.ElementsMatch(t, keys, append(first, rest...))
	})
}
