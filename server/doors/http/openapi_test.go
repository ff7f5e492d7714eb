package httpdoor_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/server/doors/http/openapitest"
)

// TestDescriptionHasAllRoutes: the door, its OpenAPI description and its reference page have the same operations.
func TestDescriptionHasAllRoutes(t *testing.T) {
	d, address := serve(t, httpdoor.Options{}, time.Minute)
	require.ElementsMatch(t, d.Routes(), openapitest.Routes())
	require.Equal(t, httpdoor.OpenAPI, ask(t, address, "GET /v1/openapi.json", "").body)

	page, err := os.ReadFile("../../../docs/reference/http.md")
	require.NoError(t, err)
	for _, route := range d.Routes() {
		route = strings.NewReplacer("{keyspace}", "KEYSPACE", "{function}", "FUNCTION", "HEAD", "GET").Replace(route)
		require.Regexp(t, "`"+route+"[`?]", string(page))
	}
}

// complaints is a test that only collects its errors.
type complaints struct {
	testing.TB
	text string
}

func (c *complaints) Errorf(format string, args ...any) { c.text += fmt.Sprintf(format, args...) }

// TestValidatorComplains: the other tests rely on openapitest to notice a server that departs from the description.
func TestValidatorComplains(t *testing.T) {
	const at = `"timestamp":"1.00000"`
	for _, c := range []struct {
		request, body string
		status        int
		kind, answer  string
		says          string
	}{
		{"GET /v1/other", "", 200, "application/json", `{}`, "no such operation"},
		{"GET /v1/keyspaces", "", 202, "application/json", `{"keyspaces":[]}`, "no such status"},
		{"GET /v1/keyspaces", "", 200, "text/html", "", "text/html"},
		{"GET /v1/keyspaces", "", 200, "application/json", `{"keyspaces":[],"more":1}`, "more"},
		{"GET /v1/keyspaces", "", 400, "application/json", `{"code":"invalid"}`, "message"},
		{"GET /v1/keyspaces?all=1", "", 200, "application/json", `{"keyspaces":[]}`, `no parameter "all"`},
		{"GET /v1/kv/a?limit=x", "", 200, "application/x-ndjson", "", "limit"},
		{"GET /v1/kv/a", "", 200, "application/x-ndjson", "{" + at + "}\n{\"key\":1," + at + "}\n", "key"},
		{"POST /v1/txn", `{"then":[{"op":"add"}]}`, 200, "application/json", `{"succeeded":true,"results":[]}`, "op"},
		{"GET /v1/watch/a", "", 200, "text/event-stream", "event: put\ndata: {\"kind\":\"put\"," + at + "}\n\n", `"id" is missing`},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", c.kind)
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.answer)
		}))
		test := &complaints{TB: t}
		resp := begin(test, s.Listener.Addr().String(), c.request, c.body)
		_, err := io.Copy(io.Discard, resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		s.Close()
		require.Contains(t, test.text, c.says, c.request)
	}
}
