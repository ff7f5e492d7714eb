//go:build integration

package httpapi

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	httpdoor "github.com/locuskv/locus/server/doors/http"
)

// FuzzRequest: whatever a client sends, the answer is a result or a refusal in JSON. It is never a failure of the node,
// and what was sent is in no header and in no type that a browser shows.
func FuzzRequest(f *testing.F) {
	node := start(f)
	f.Add("GET", "kv/default", "key=a&limit=5", "If-Match", `W/"1.00000", *`, "")
	f.Add("PUT", "kv/default", "key_base64=_w&ttl=1d", "Idempotency-Key", strings.Repeat("0", 48), "value")
	f.Add("POST", "call/counter", "keyspace=default&key=%ff", "Content-Type", "text/plain; charset=x", "1e9")
	f.Add("POST", "run/find", "keyspace=default&stream=1&prefix=", "Host", "[::1]", `"a"`)
	f.Add("DELETE", "kv/..%2f", "key=\r\nSet-Cookie:a", "If-None-Match", `"`, "")
	f.Add("GET", "kv//default", "", "Accept", "text/html", "")
	f.Add("HEAD", "request-id", "%", "Content-Range", "bytes", "")
	f.Add("POST", "txn", "", "Accept", "*/*", `{"keyspace":"default","if":[{"key":"a","value":"1","compare":"<"}],"else":[{"op":"get","key":"a"}]}`)
	f.Add("POST", "get/default", "", "Accept", "*/*", `{"keys_base64":["_w"],"at":"99999999999999.00000"}`)
	f.Add("POST", "query/default", "", "Accept", "*/*", `{"joins":[{"keyspace":"default","as":"a","on":"key == a.key"}],"top":1e0}`)
	f.Add("GET", "watch/default", "existing=1", "Accept", "text/event-stream", "")
	f.Add("GET", "watch/default", "", "Last-Event-ID", "AQID", "")
	c := node.doorClient(f)
	f.Cleanup(c.Close)
	door := httpdoor.New(httpdoor.Options{Client: c})
	f.Fuzz(func(t *testing.T, method, path, query, name, value, body string) {
		at, err := url.Parse("http://localhost/v1/" + path)
		if err != nil {
			t.Skip("no URL")
		}
		at.RawQuery = query
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		r, err := http.NewRequestWithContext(ctx, method, at.String(), strings.NewReader(body))
		if err != nil {
			t.Skip("no request")
		}
		r.Header.Set(name, value)
		w := httptest.NewRecorder()
		door.ServeHTTP(leaving{w, leave}, r)
		require.NotEqual(t, http.StatusInternalServerError, w.Code, w.Body.String())
		require.Empty(t, w.Header().Get("Location"))
		if w.Code >= 400 {
			require.True(t, json.Valid(w.Body.Bytes()), w.Body.String())
		}
		for _, values := range w.Header() {
			require.NotContains(t, strings.Join(values, ""), "\n")
		}
		require.Contains(t, []string{"", "application/json", "application/x-ndjson", "application/octet-stream", "text/plain", "text/event-stream"}, w.Header().Get("Content-Type"))
	})
}

// leaving is a client that goes away as soon as a stream begins.
type leaving struct {
	http.ResponseWriter
	leave func()
}

func (l leaving) Flush() { l.leave() }
