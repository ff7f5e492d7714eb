//go:build integration

package openapitest

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/httprecord"
)

// TestRecordedExchanges checks the exchanges that the tests of the main module have recorded, which must include an
// accepted request for each operation. Without a directory of records, it first runs the tests of the HTTP API.
func TestRecordedExchanges(t *testing.T) {
	dir := os.Getenv(httprecord.Variable)
	if dir == "" {
		dir = t.TempDir()
		t.Setenv(httprecord.Variable, dir)
		for pkg, tests := range map[string]string{"internal/suites/httpapi": "^Test", "server": "^TestFrontendPermissions$"} {
			run := exec.CommandContext(t.Context(), "go", "test", "-C", "../../../../"+pkg,
				"-tags", "integration", "-count=1", "-run", tests, ".")
			out, err := run.CombinedOutput()
			require.NoError(t, err, "%s", out)
		}
	}
	accepted := replay(t, dir)
	for _, route := range Routes() {
		require.Positive(t, accepted[route], "no test has recorded an accepted request for %s", route)
	}
}

// replay passes the records in a directory through Transport. It counts the accepted requests of each operation.
func replay(t testing.TB, dir string) map[string]int {
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	accepted := map[string]int{}
	for _, file := range files {
		content, err := os.ReadFile(filepath.Join(dir, file.Name()))
		require.NoError(t, err)
		var record httprecord.Record
		require.NoError(t, gob.NewDecoder(bytes.NewReader(content)).Decode(&record))
		for _, e := range record.Exchanges {
			r, err := http.NewRequest(e.Method, e.URL, bytes.NewReader(e.RequestBody))
			require.NoError(t, err)
			maps.Copy(r.Header, e.RequestHeader)
			resp, err := Transport(recordedTest{t, record.Test}, recordedServer{e}).RoundTrip(r)
			require.NoError(t, err)
			_, _ = io.Copy(io.Discard, resp.Body) // an incomplete response ends with an error
			if route, _ := routeOf(r); route != nil && e.Status < http.StatusBadRequest {
				accepted[route.Method+" "+route.Path]++
			}
		}
	}
	return accepted
}

// recordedTest adds the name of the test that made a record to the errors about it.
type recordedTest struct {
	testing.TB
	name string
}

func (t recordedTest) Errorf(format string, args ...any) {
	t.TB.Errorf("in %s: %s", t.name, fmt.Sprintf(format, args...))
}

// recordedServer answers with the response of an exchange.
type recordedServer struct{ *httprecord.Exchange }

func (s recordedServer) RoundTrip(*http.Request) (*http.Response, error) {
	content := io.Reader(bytes.NewReader(s.ResponseBody))
	if !s.Complete {
		content = io.MultiReader(content, iotest.ErrReader(io.ErrUnexpectedEOF))
	}
	return &http.Response{StatusCode: s.Status, Header: s.ResponseHeader, Body: io.NopCloser(content)}, nil
}

// complaints is a test that only collects its errors.
type complaints struct {
	testing.TB
	text string
}

func (c *complaints) Errorf(format string, args ...any) { c.text += fmt.Sprintf(format, args...) }

// TestValidatorComplains: a server that departs from the description is noticed, directly and in a record.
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
		{"POST /v1/txn", `{"then":[{"op":"append"}]}`, 200, "application/json", `{"succeeded":true,"results":[]}`, "op"},
		{"GET /v1/watch/a", "", 200, "text/event-stream", "event: put\ndata: {\"kind\":\"put\"," + at + "}\n\n", `"id" is missing`},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", c.kind)
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.answer)
		}))
		ask := func(transport http.RoundTripper) {
			method, path, _ := strings.Cut(c.request, " ")
			r, err := http.NewRequestWithContext(t.Context(), method, s.URL+path, strings.NewReader(c.body))
			require.NoError(t, err)
			resp, err := transport.RoundTrip(r)
			require.NoError(t, err)
			_, err = io.Copy(io.Discard, resp.Body)
			require.NoError(t, errors.Join(err, resp.Body.Close()))
		}
		direct := &complaints{TB: t}
		replayed := &complaints{TB: t}
		dir := t.TempDir()
		t.Setenv(httprecord.Variable, dir)
		t.Run(c.says, func(t *testing.T) { ask(Transport(direct, httprecord.Transport(t, http.DefaultTransport))) })
		s.Close()
		replay(replayed, dir)
		require.Contains(t, direct.text, c.says, c.request)
		require.Contains(t, replayed.text, c.says, c.request)
	}
}
