package features

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/testutil/httprecord"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

// httpAPI sends requests to the HTTP API of a node, and records them for the check against the OpenAPI description.
type httpAPI struct {
	t         *testing.T
	url       string
	transport http.RoundTripper
}

// send sends a request such as "GET /kv/default", with headers such as "Name: value".
func (a httpAPI) send(request, body string, headers ...string) *http.Response {
	a.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	ctx, cancel := context.WithTimeout(a.t.Context(), time.Minute)
	a.t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, method, a.url+path, strings.NewReader(body))
	require.NoError(a.t, err)
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	resp, err := a.transport.RoundTrip(r)
	require.NoError(a.t, err)
	return resp
}

// open is like send, but checks the response's status, and returns its body.
func (a httpAPI) open(status int, request, body string, headers ...string) io.ReadCloser {
	a.t.Helper()
	resp := a.send(request, body, headers...)
	require.Equal(a.t, status, resp.StatusCode, request)
	return resp.Body
}

// ask is like open, but reads the whole response.
func (a httpAPI) ask(status int, request, body string, headers ...string) string {
	a.t.Helper()
	content := a.open(status, request, body, headers...)
	defer content.Close()
	text, err := io.ReadAll(content)
	require.NoError(a.t, err)
	return string(text)
}

// TestHTTP uses the main parts of the HTTP API. The suite httpapi tests the details.
func TestHTTP(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Functions(functions.All()...))
		a := httpAPI{t, "http://" + c.Nodes[0].HTTPAddr() + "/v1", httprecord.Transport(t, simnet.HTTPClient(t).Transport)}

		simnet.Step(t, "keys", func(t *testing.T) {
			a.ask(204, "PUT /kv/default?key=greeting", "hello")
			a.ask(412, "PUT /kv/default?key=greeting", "hi", "If-None-Match: *")
			require.Equal(t, "hello", a.ask(200, "GET /kv/default?key=greeting", ""))
			require.Contains(t, a.ask(200, "GET /kv/default?prefix=gr", ""), `"key":"greeting","value":"hello"`)
			a.ask(204, "DELETE /kv/default?key=greeting", "")
			a.ask(404, "GET /kv/default?key=greeting", "")
		})
		simnet.Step(t, "transactions", func(t *testing.T) {
			const take = `{"keyspace":"default","if":[{"key":"seat","exists":false}],
				"then":[{"op":"put","key":"seat","value":"ann"}],"else":[{"op":"get","key":"seat"}]}`
			require.Contains(t, a.ask(200, "POST /txn", take), `"succeeded":true`)
			require.Contains(t, a.ask(200, "POST /txn", take), `"succeeded":false,"results":[{"key":"seat","value":"ann"`)
		})
		simnet.Step(t, "calls with idempotency keys", func(t *testing.T) {
			const count = "POST /call/counter?keyspace=default&key=visits"
			require.JSONEq(t, "1", a.ask(200, count, "1", "Idempotency-Key: first"))
			require.JSONEq(t, "1", a.ask(200, count, "1", "Idempotency-Key: first"))
			require.JSONEq(t, "2", a.ask(200, count, "1", "Idempotency-Key: second"))
		})
		simnet.Step(t, "tables and queries", func(t *testing.T) {
			const ann = `{"id":1,"name":"ann"}`
			a.ask(200, "PUT /tables/people", `{"key":["id:integer"],"indexes":[{"name":"by-name","fields":["name:string"],"unique":true}]}`)
			a.ask(204, "POST /tables/people/records", ann)
			require.JSONEq(t, ann, a.ask(200, "GET /tables/people/record?index=by-name&key=ann", ""))
			require.Contains(t, a.ask(200, "POST /query/people", `{"where":"id < 10","aggregates":["count()"]}`), `"rows":[[1]]`)
		})
		simnet.Step(t, "reads of one snapshot", func(t *testing.T) {
			const count = `"reads":[{"op":"table.count","table":"people"}]}`
			var first struct{ Timestamp string }
			require.NoError(t, json.Unmarshal([]byte(a.ask(200, "POST /view", "{"+count)), &first))
			a.ask(204, "POST /tables/people/records", `{"id":2,"name":"bob"}`)
			require.Contains(t, a.ask(200, "POST /view", `{"at":"`+first.Timestamp+`",`+count), `"results":[1]`)
			require.Contains(t, a.ask(200, "POST /view", `{"final":true,`+count), `"results":[2]`)
		})
		simnet.Step(t, "watches", func(t *testing.T) {
			stream := a.open(200, "GET /watch/default?prefix=news", "")
			defer stream.Close()
			a.ask(204, "PUT /kv/default?key=news", "rain")
			lines := bufio.NewScanner(stream)
			for !strings.Contains(lines.Text(), `"kind":"put"`) {
				require.True(t, lines.Scan(), "the watch has ended: %v", lines.Err())
			}
			require.Contains(t, lines.Text(), `"value":"rain"`)
		})
		simnet.Step(t, "queues", func(t *testing.T) {
			a.ask(204, "PUT /queues/queues/mail", "")
			a.ask(200, "POST /queues/queues/mail/enqueue", `{"payload":"welcome"}`)
			var job struct{ Payload, Receipt string }
			require.NoError(t, json.Unmarshal([]byte(a.ask(200, "POST /queues/queues/mail/claim", "")), &job))
			require.Equal(t, "welcome", job.Payload)
			a.ask(204, "POST /queues/queues/mail/ack", `{"receipt":"`+job.Receipt+`"}`)
			require.Contains(t, a.ask(200, "GET /queues/queues/mail", ""), `"ready":0,"delayed":0,"in_flight":0`)
		})
		simnet.Step(t, "locks", func(t *testing.T) {
			var lease struct{ Token string }
			require.NoError(t, json.Unmarshal([]byte(a.ask(200, "POST /locks/default/report/acquire", "")), &lease))
			a.ask(409, "POST /locks/default/report/acquire", "")
			a.ask(204, "POST /locks/default/report/release", `{"token":"`+lease.Token+`"}`)
			a.ask(200, "POST /locks/default/report/acquire", "")
		})
	})
}
