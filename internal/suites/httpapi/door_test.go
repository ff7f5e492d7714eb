//go:build integration

package httpapi

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/doors/doorstest"
	httpdoor "github.com/locuskv/locus/server/doors/http"
)

// TestKeysAndValues: any key and any value can be written, read, found by a scan and deleted.
func TestKeysAndValues(t *testing.T) {
	for name, o := range map[string]client.KeyspaceOptions{
		"ranges":  {SplitAt: [][]byte{[]byte("b")}},
		"buckets": {Partition: client.PartitionHash, SplitInto: 2},
		"groups":  {Partition: client.PartitionHash, Group: client.GroupRule{Delimiter: '/', Depth: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := start(t)
				address := node.HTTPAddr()
				ks := node.keyspace(t, o)
				path := "/v1/kv/" + ks.Name()
				values := map[string]string{
					"a": "", "a/b//c": "slashes", " with spaces ": " \n", "1+1=2&key=x#y?": "a+b", "ключ/鍵": "значение", "\x00\xff\xfe": "\x00\xff",
					"..": "dots", "%41": "percent", ";": "semicolon", `\xff`: "a backslash", "<script>": "<script>alert(1)</script>",
					strings.Repeat("k", 4096): strings.Repeat("v", 512<<10),
				}
				for key, value := range values {
					at := path + "?key=" + url.QueryEscape(key)
					a := node.ask(t, address, "PUT "+at, value)
					require.Equal(t, http.StatusNoContent, a.code, a.body)
					item, err := ks.Get(t.Context(), []byte(key))
					require.NoError(t, err)
					require.Equal(t, value, string(item.Value))
					require.Equal(t, `"`+item.Timestamp.String()+`"`, a.header.Get("ETag"))

					for _, at := range []string{at, path + "?key_base64=" + base64.StdEncoding.EncodeToString([]byte(key)), path + "?key_base64=" + base64.RawURLEncoding.EncodeToString([]byte(key))} {
						got := node.ask(t, address, "GET "+at, "")
						require.Equal(t, http.StatusOK, got.code)
						require.Equal(t, value, got.body)
						require.Equal(t, a.header.Get("ETag"), got.header.Get("ETag"))
						require.Equal(t, "application/octet-stream", got.header.Get("Content-Type"))
					}
					head := node.ask(t, address, "HEAD "+at, "")
					require.Equal(t, http.StatusOK, head.code)
					require.Equal(t, fmt.Sprint(len(value)), head.header.Get("Content-Length"))
				}
				found := map[string]string{}
				for line := range strings.Lines(node.ask(t, address, "GET "+path, "").body) {
					var r struct {
						Key, Value  string
						KeyBase64   []byte `json:"key_base64"`
						ValueBase64 []byte `json:"value_base64"`
					}
					require.NoError(t, json.Unmarshal([]byte(line), &r))
					if r.KeyBase64 != nil {
						require.NotContains(t, line, `"key":`, "a program would take the escaped text for the key")
						r.Key = string(r.KeyBase64)
					}
					found[r.Key] = r.Value + string(r.ValueBase64)
				}
				require.Equal(t, values, found)
				for key := range values {
					at := path + "?key=" + url.QueryEscape(key)
					require.Equal(t, http.StatusNoContent, node.ask(t, address, "DELETE "+at, "").code)
					require.Equal(t, http.StatusNotFound, node.ask(t, address, "GET "+at, "").code)
					require.Equal(t, http.StatusNotFound, node.ask(t, address, "HEAD "+at, "").code)
					require.Equal(t, http.StatusNoContent, node.ask(t, address, "DELETE "+at, "").code, "there is nothing left to delete")
				}
			})
		})
	}
}

// TestOddKeyspaces: a name that a path could change stands for its keyspace.
func TestOddKeyspaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		for _, name := range []string{"..", "-", "v1"} {
			require.NoError(t, node.db.CreateKeyspace(t.Context(), name, client.KeyspaceOptions{}))
			defer func() { require.NoError(t, node.db.DropKeyspace(t.Context(), name)) }()
			_, err := node.db.Keyspace(name).Put(t.Context(), []byte("a"), []byte(name))
			require.NoError(t, err)
			a := node.ask(t, node.HTTPAddr(), "GET /v1/kv/"+strings.ReplaceAll(name, ".", "%2E")+"?key=a", "")
			require.Equal(t, name, a.body)
		}
	})
}

func TestTimeToLive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		address := node.HTTPAddr()
		require.Equal(t, http.StatusNoContent, node.ask(t, address, "PUT /v1/kv/default?key=short&ttl=30m", "1").code)
		expires, err := time.Parse(time.RFC3339, node.ask(t, address, "GET /v1/kv/default?key=short", "").header.Get("Locus-Expires"))
		require.NoError(t, err)
		require.WithinDuration(t, time.Now().Add(30*time.Minute), expires, time.Minute)
		require.Equal(t, http.StatusNoContent, node.ask(t, address, "PUT /v1/kv/default?key=short&ttl=20ms", "1").code)
		require.Eventually(t, func() bool {
			return node.ask(t, address, "GET /v1/kv/default?key=short", "").code == http.StatusNotFound
		}, time.Minute, time.Millisecond)
	})
}

func TestConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		address, path := node.HTTPAddr(), "/v1/kv/"+node.keyspace(t, client.KeyspaceOptions{}).Name()+"?key=a"
		put := func(value string, headers ...string) answer {
			return node.ask(t, address, "PUT "+path, value, headers...)
		}
		require.Equal(t, http.StatusPreconditionFailed, put("0", "If-Match: *").code, "there is no record")
		first := put("1", "If-None-Match: *")
		require.Equal(t, http.StatusNoContent, first.code, first.body)
		old := first.header.Get("ETag")

		again := put("2", "If-None-Match: *")
		require.Equal(t, http.StatusPreconditionFailed, again.code)
		require.Equal(t, old, again.header.Get("ETag"), "what the record has instead")
		require.Contains(t, again.body, `"condition_failed"`)

		second := put("2", "If-Match: "+old)
		require.Equal(t, http.StatusNoContent, second.code, second.body)
		current := second.header.Get("ETag")
		require.NotEqual(t, old, current)
		for _, match := range []string{old, `"other"`, `""`, "W/" + current, old + `, "other"`} {
			a := put("3", "If-Match: "+match)
			require.Equal(t, http.StatusPreconditionFailed, a.code, match)
			require.Equal(t, current, a.header.Get("ETag"), match)
		}
		for _, headers := range [][]string{
			{"If-Match: " + strings.Trim(current, `"`)}, {"If-None-Match: " + current}, {"If-Match: *", "If-None-Match: *"},
			{"If-Match: "}, {"If-None-Match: "}, // as with a variable that is not set: the write must not lose its condition
		} {
			require.Equal(t, http.StatusBadRequest, put("3", headers...).code, headers)
		}
		require.Equal(t, "2", node.ask(t, address, "GET "+path, "").body)

		require.Equal(t, http.StatusNotModified, node.ask(t, address, "GET "+path, "", "If-None-Match: W/"+current).code)
		require.Equal(t, http.StatusOK, node.ask(t, address, "GET "+path, "", "If-None-Match: "+old).code)
		unmatched := node.ask(t, address, "GET "+path, "", "If-Match: "+old)
		require.Equal(t, http.StatusPreconditionFailed, unmatched.code)
		require.Equal(t, current, unmatched.header.Get("ETag"))
		require.Equal(t, http.StatusPreconditionFailed, node.ask(t, address, "DELETE "+path, "", "If-Match: "+old).code)

		for _, match := range []string{old + ", " + current, "*"} {
			a := put("4", "If-Match: "+match)
			require.Equal(t, http.StatusNoContent, a.code, a.body)
		}
		require.Equal(t, http.StatusNoContent, node.ask(t, address, "DELETE "+path, "", "If-Match: *").code)
		for _, match := range []string{"*", old, old + ", " + current} {
			for _, method := range []string{"PUT ", "DELETE "} {
				a := node.ask(t, address, method+path, "", "If-Match: "+match)
				require.Equal(t, http.StatusPreconditionFailed, a.code, match)
				require.Contains(t, a.body, "does not exist", method+match)
			}
		}
	})
}

// TestRequestID: a request that is repeated with its Idempotency-Key takes effect once.
func TestRequestID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		address, ks := node.HTTPAddr(), node.keyspace(t, client.KeyspaceOptions{}).Name()
		newID := func() string {
			a := node.ask(t, address, "POST /v1/request-id", "")
			require.Equal(t, http.StatusOK, a.code, a.body)
			return "Idempotency-Key: " + strings.TrimSpace(a.body)
		}
		id := newID()
		for range 3 {
			a := node.ask(t, address, "POST /v1/call/counter?key=n&keyspace="+ks, "5", id)
			require.Equal(t, "5\n", a.body)
		}
		require.Equal(t, "10\n", node.ask(t, address, "POST /v1/call/counter?key=n&keyspace="+ks, "5", newID()).body)

		id = newID()
		first := node.ask(t, address, "PUT /v1/kv/"+ks+"?key=a", "1", id, "If-None-Match: *")
		require.Equal(t, http.StatusNoContent, first.code)
		repeated := node.ask(t, address, "PUT /v1/kv/"+ks+"?key=a", "1", id, "If-None-Match: *")
		require.Equal(t, http.StatusNoContent, repeated.code, "the first result, and not that the key exists")
		require.Equal(t, first.header.Get("ETag"), repeated.header.Get("ETag"))

		require.Equal(t, http.StatusBadRequest, node.ask(t, address, "PUT /v1/kv/"+ks+"?key=a", "1", "Idempotency-Key: ").code, "of a variable that is not set")
		require.Equal(t, http.StatusBadRequest, node.ask(t, address, "PUT /v1/kv/"+ks+"?key=a", "1", newID(), "If-Match: *").code)
	})
}

func TestScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		address, ks := node.HTTPAddr(), node.keyspace(t, client.KeyspaceOptions{SplitAt: [][]byte{[]byte("00500")}})
		fill(t, ks, 1000, 200)
		path := "GET /v1/kv/" + ks.Name()
		lines := func(a answer) []string {
			require.Equal(t, http.StatusOK, a.code, a.body)
			require.Equal(t, "application/x-ndjson", a.header.Get("Content-Type"))
			return strings.SplitAfter(a.body, "\n")
		}
		all := lines(node.ask(t, address, path, ""))
		require.Len(t, all, 1001)
		require.Equal(t, all[500:600], lines(node.ask(t, address, path+"?prefix=005", ""))[:100])
		require.Equal(t, all[998:], lines(node.ask(t, address, path+"?after=00997", "")))
		require.Equal(t, all[501:503], lines(node.ask(t, address, path+"?prefix=005&after=00500&limit=2", ""))[:2])
		require.Equal(t, []string{""}, lines(node.ask(t, address, path+"?prefix=x", "")))
		require.Equal(t, all[500:503], lines(node.ask(t, address, path+"?start=00500&end=00503", ""))[:3])
		require.Equal(t, []string{all[502], all[501], ""}, lines(node.ask(t, address, path+"?start=00501&end=00510&before=00503&reverse=true", "")))
		require.Equal(t, []string{all[599], ""}, lines(node.ask(t, address, path+"?prefix=005&reverse=true&limit=1", "")))
		require.Equal(t, http.StatusOK, node.ask(t, address, "HEAD /v1/kv/"+ks.Name(), "").code)
		require.Equal(t, http.StatusNotFound, node.ask(t, address, "HEAD /v1/kv/none", "").code)
	})
}

func TestFunctions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		address, ks := node.HTTPAddr(), node.keyspace(t, client.KeyspaceOptions{})
		for i, key := range []string{"a", "b", "c"} {
			_, err := ks.Put(t.Context(), []byte(key), fmt.Appendf(nil, `{"n":%d}`, i))
			require.NoError(t, err)
		}
		require.Equal(t, "25\n", node.ask(t, address, "POST /v1/call/square", " 5\n").body)
		require.Equal(t, "25\n", node.ask(t, address, "POST /v1/call/square", "5", "Content-Type: application/x-www-form-urlencoded").body)
		a := node.ask(t, address, "POST /v1/run/locus.query?keyspace="+ks.Name(), `{"aggregates":["sum(n)"]}`)
		require.Equal(t, http.StatusOK, a.code, a.body)
		require.NotContains(t, a.body, "missing")
		require.Contains(t, node.ask(t, address, "POST /v1/run/locus.query?keyspace="+ks.Name(), `{"Select":["n"]}`).body, "locus.select")
		a = node.ask(t, address, "POST /v1/run/locus.query?keyspace="+ks.Name(), `{"where":"nn > 0"}`)
		require.Contains(t, a.body, `"missing":[{"field":"nn"}]`)
		a = node.ask(t, address, "POST /v1/run/find?stream=true&prefix=b&keyspace="+ks.Name(), `"n"`)
		require.Equal(t, http.StatusOK, a.code, a.body)
		require.Equal(t, 1, strings.Count(a.body, "\n"), a.body)
	})
}

// TestRawFunctions: a function that takes bytes gets those of the body, whatever they are.
func TestRawFunctions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t, reverseFunction)
		address, bytes := node.HTTPAddr(), "\x00 \xff\n"
		a := node.ask(t, address, "POST /v1/call/reverse", bytes, "Content-Type: application/octet-stream")
		require.Equal(t, "\n\xff \x00", a.body)
		require.Equal(t, "application/octet-stream", a.header.Get("Content-Type"))
		a = node.ask(t, address, "POST /v1/call/reverse", `"text"`)
		require.Equal(t, http.StatusBadRequest, a.code)
		require.Contains(t, a.body, "send the argument with Content-Type: application/octet-stream")
		require.Equal(t, http.StatusBadRequest, node.ask(t, address, "POST /v1/call/square", "5", "Content-Type: application/octet-stream").code)
	})
}

// TestRefusals: what is wrong with a request is told by a status, a code and a sentence.
func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t, reverseFunction)
		address := node.HTTPAddr()
		_, err := node.db.Keyspace("default").Put(t.Context(), []byte("text"), []byte("no number"))
		require.NoError(t, err)
		require.NoError(t, node.db.CreateKeyspace(t.Context(), "hashed", client.KeyspaceOptions{Partition: client.PartitionHash}))
		for request, c := range map[string]struct {
			body   string
			header string
			status int
			code   string
			says   string
		}{
			"GET /v1/kv/default?key=none":                     {status: 404, code: "key_not_found"},
			"GET /v1/kv/none?key=a":                           {status: 404, code: "keyspace_not_found", says: "none"},
			"PUT /v1/kv/none?key=a":                           {status: 404, code: "keyspace_not_found", says: "none"},
			"GET /v1/kv/none":                                 {status: 404, code: "keyspace_not_found", says: "none"},
			"GET /v1/kv/<b>?key=a":                            {status: 400, code: "invalid", says: `\u003cb\u003e`},
			"GET /v1/kv/default?key=":                         {status: 400, code: "invalid", says: "the key is empty"},
			"PUT /v1/kv/default":                              {status: 400, code: "invalid", says: "needs the parameter key"},
			"DELETE /v1/kv/default":                           {status: 400, code: "invalid", says: "needs the parameter key"},
			"DELETE /v1/kv/default?prefix=a":                  {status: 400, code: "invalid", says: "needs the parameter key"},
			"DELETE /v1/kv/default?key=":                      {status: 400, code: "invalid", says: "the key is empty"},
			"GET /v1/kv/default?limt=5":                       {status: 400, code: "invalid", says: "limt"},
			"GET /v1/kv/default?limit=0":                      {status: 400, code: "invalid", says: "limit"},
			"GET /v1/kv/default?key=a&key=b":                  {status: 400, code: "invalid", says: "2 times"},
			"GET /v1/kv/default?key=a&prefix=b":               {status: 400, code: "invalid", says: "prefix"},
			"GET /v1/kv/default?key=a;b":                      {status: 400, code: "invalid", says: "%3B"},
			"GET /v1/kv/default?key=100%":                     {status: 400, code: "invalid", says: "%25"},
			"GET /v1/kv/default?key_base64=!":                 {status: 400, code: "invalid", says: "base64"},
			"GET /v1/kv/default?prefix=a&start=b":             {status: 400, code: "invalid", says: "prefix can't be combined with start or end"},
			"GET /v1/kv/hashed?prefix=a":                      {status: 400, code: "invalid", says: "hash-partitioned"},
			"PUT /v1/kv/default?key=a&ttl=soon":               {status: 400, code: "invalid", says: "ttl"},
			"PUT /v1/kv/default?key=a&ttl=-5s":                {status: 400, code: "invalid", says: "ttl"},
			"PUT /v1/kv/default?key=big":                      {body: strings.Repeat("v", 512<<10+1), status: 413, code: "too_large", says: "524288"},
			"GET /v1/kv/default?key=" + long:                  {status: 413, code: "too_large", says: "4096"},
			"PUT /v1/kv/default?key=zipped":                   {header: "Content-Encoding: gzip", status: 415, code: "unsupported_type"},
			"PUT /v1/kv/default?key=form":                     {header: "Content-Type: multipart/form-data; boundary=x", status: 415, code: "unsupported_type", says: "--data-binary"},
			"PUT /v1/kv/default?key=part":                     {header: "Content-Range: bytes 0-1/2", status: 400, code: "invalid"},
			"PATCH /v1/kv/default?key=a":                      {status: 405, code: "method_not_allowed", says: "DELETE, GET, HEAD, PUT"},
			"GET /v1/call/square":                             {status: 405, code: "method_not_allowed", says: "POST"},
			"PUT /v1/kv//default?key=a":                       {status: 404, code: "no_such_path"},
			"GET /v1/kv/../kv/default":                        {status: 404, code: "no_such_path"},
			"GET /v1/other":                                   {status: 404, code: "no_such_path"},
			"POST /v1/call/none":                              {status: 404, code: "function_not_found"},
			"POST /v1/call/square":                            {body: "{", status: 400, code: "invalid", says: "not JSON"},
			"POST /v1/call/square?keyspace=default":           {status: 400, code: "invalid", says: "together"},
			"POST /v1/call/square?":                           {body: "5,5", header: "Content-Type: text/csv", status: 415, code: "unsupported_type"},
			"POST /v1/call/counter?keyspace=default&key=text": {body: "1", status: 422, code: "function_failed", says: `"function_code":1`},
			"POST /v1/run/find":                               {status: 400, code: "invalid", says: "keyspace"},
			"POST /v1/run/find?keyspace=default":              {body: `"a"`, status: 400, code: "invalid"},
			"POST /v1/run/locus.query?keyspace=default":       {body: `{"were":"n > 1"}`, status: 400, code: "invalid", says: `no field \"were\": it takes aggregates, by, `},
			"POST /v1/run/find?keyspace=default&stream=x":     {body: `"a"`, status: 400, code: "invalid", says: "stream"},
		} {
			simnet.Step(t, request[:min(len(request), 60)], func(t *testing.T) {
				header := c.header
				if header == "" {
					header = "Accept: */*"
				}
				a := node.ask(t, address, request, c.body, header)
				require.Equal(t, c.status, a.code, a.body)
				require.Equal(t, "application/json", a.header.Get("Content-Type"))
				var got struct{ Code, Message string }
				require.NoError(t, json.Unmarshal([]byte(a.body), &got))
				require.Equal(t, c.code, got.Code, a.body)
				require.NotEmpty(t, got.Message)
				require.Contains(t, a.body, c.says)
				require.Equal(t, c.status == 405, a.header.Get("Allow") != "")
			})
		}
	})
}

var long = strings.Repeat("k", 4097)

// TestNoNode: if no node answers in time, the error says so, and why.
func TestNoNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		_, address := node.serve(t, httpdoor.Options{Client: doorstest.Connect(t, client.Options{Addrs: []string{simnet.Of(t).FreeAddress()}})}, time.Minute)
		a := node.ask(t, address, "PUT /v1/kv/default?key=a", "1")
		require.Equal(t, http.StatusGatewayTimeout, a.code, a.body)
		require.Contains(t, a.body, `"timeout"`)
		require.Contains(t, a.body, "connection refused")
	})
}

// TestReusedRequestID: a script sends another write with an id that it has used. It must not get the result of the first
// write, as if its own one had been made. A write that was refused leaves its id free.
func TestReusedRequestID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		address, ks := node.HTTPAddr(), node.keyspace(t, client.KeyspaceOptions{}).Name()
		newID := func() string {
			return "Idempotency-Key: " + strings.TrimSpace(node.ask(t, address, "POST /v1/request-id", "").body)
		}
		id, put := newID(), "PUT /v1/kv/"+ks+"?key=a"
		require.Equal(t, http.StatusNotFound, node.ask(t, address, "PUT /v1/kv/none?key=a", "1", id).code)
		for range 2 {
			require.Equal(t, http.StatusNoContent, node.ask(t, address, put, "1", id).code)
			require.Equal(t, http.StatusNoContent, node.ask(t, address, "PUT /v1/kv/"+ks+"?key_base64=YQ", "1", id).code, "the same write")
			for request, body := range map[string]string{
				put: "2", "PUT /v1/kv/" + ks + "?key=b": "1", put + "&ttl=1h": "1", "DELETE /v1/kv/" + ks + "?key=a": "",
				"POST /v1/call/counter?key=a&keyspace=" + ks: "1",
			} {
				a := node.ask(t, address, request, body, id)
				require.Equal(t, http.StatusUnprocessableEntity, a.code, request)
				require.Contains(t, a.body, `"request_id_reused"`)
			}
			require.Equal(t, http.StatusUnprocessableEntity, node.ask(t, address, put, "1", id, "If-None-Match: *").code)
		}
		_, other := node.serve(t, httpdoor.Options{}, time.Minute) // has not seen the id
		a := node.ask(t, other, "POST /v1/call/counter?key=a&keyspace="+ks, "1", id)
		require.Equal(t, http.StatusUnprocessableEntity, a.code, "a PUT has no result: %s", a.body)
		require.Contains(t, a.body, `"request_id_reused"`)
		require.Equal(t, "1", node.ask(t, address, "GET /v1/kv/"+ks+"?key=a", "").body)
	})
}
