//go:build integration

package oversize

import (
	"fmt"
	"io"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"

	"github.com/locuskv/locus/internal/protocol/callframe"
	"github.com/locuskv/locus/internal/testutil/simnet"
	httpdoor "github.com/locuskv/locus/server/doors/http"
)

// hole stands for the oversized value in the template of a body.
const hole = "@"

// jsonShapes returns the oversized values.
func jsonShapes(size int) map[string]string {
	const depth = 9000 // just within the limit of encoding/json
	var members strings.Builder
	for i := 0; members.Len() < size; i++ {
		fmt.Fprintf(&members, `"%x":0,`, i)
	}
	tower := strings.Repeat("[", depth) + strings.Repeat("]", depth)
	return map[string]string{
		"numbers": "[" + repeated("0,", size) + "0]",
		"objects": "[" + repeated("{},", size) + "{}]",
		"strings": "[" + repeated(`"a",`, size) + `"a"]`,
		"members": "{" + members.String() + `"":0}`,
		"string":  `"(` + repeated("1,", size) + `1)"`, // it is also a tuple
		"nesting": repeated("[", size/2) + repeated("]", size/2),
		"towers":  "[" + repeated(tower+",", size) + "0]",
	}
}

// quickShapes are those that each route gets in a quick run.
var quickShapes = []string{"objects", "string", "nesting"}

// deepBodies reach the code that lies behind the checks of other fields.
var deepBodies = map[string][]string{
	"POST /v1/view": {
		`{"reads":[{"op":"table.get","table":"t","key":@}]}`,
		`{"reads":[{"op":"table.get_many","table":"t","keys":[@]}]}`,
		`{"reads":[{"op":"table.list","table":"t","equal":@}]}`,
	},
	"POST /v1/txn": {
		`{"then":[{"op":"table.put","table":"t","record":{"id":1,"tags":@}}]}`,
		`{"then":[{"op":"table.update","table":"t","key":[1],"set":@}]}`,
	},
	"POST /v1/get/{keyspace}":         {`{"keys_tuple":[@]}`},
	"POST /v1/query/{keyspace}":       {`{"where":"x in $record","params":{"record":@}}`, `{"where":@,"params":{}}`, `{"aggregates":[@]}`},
	"POST /v1/tables/{table}/delete":  {`{"where":"id in $a","params":{"a":@}}`},
	"POST /v1/tables/{table}/records": {`{"id":2,"tags":@}`},
	"PUT /v1/tables/{table}":          {`{"key":["id:integer"],"indexes":@}`},
	"POST /v1/run/{function}":         {`{"aggregates":@}`},
}

// route is an operation of the OpenAPI description.
type route struct {
	method, pattern string
	body            gjson.Result // the schema of a body in JSON, if it takes one
}

// routes returns the operations of the description. Those that delete come last, because the others need the data.
func routes() (all []route) {
	var deletes []route
	for pattern, item := range gjson.Get(httpdoor.OpenAPI, "paths").ForEach {
		for method, operation := range item.ForEach {
			r := route{strings.ToUpper(method.Str), pattern.Str, operation.Get(`requestBody.content.application/json.schema`)}
			if r.method == http.MethodDelete {
				deletes = append(deletes, r)
			} else if operation.Get("responses").Exists() {
				all = append(all, r)
			}
		}
	}
	return append(all, deletes...)
}

// target returns a path of the route, with the parameters that it needs.
func (r route) target() string {
	names := strings.NewReplacer(
		"{keyspace}", "k", "{table}", "t", "{index}", "x", "{queue}", "q", "{lock}", "l", "{function}", "locus.query")
	queries := map[string]string{
		"/v1/kv/{keyspace}": "?key=k", "/v1/tables/{table}/record": "?key=1", "/v1/run/{function}": "?keyspace=k",
	}
	return names.Replace(r.pattern) + queries[r.pattern]
}

// templatesOf returns a body for each place in a schema.
func templatesOf(schema gjson.Result) []string {
	if ref := schema.Get("$ref"); ref.Exists() {
		schema = gjson.Get(httpdoor.OpenAPI, strings.ReplaceAll(ref.Str[len("#/"):], "/", "."))
	}

	templates := []string{hole}
	for name, field := range schema.Get("properties").ForEach {
		for _, inner := range templatesOf(field) {
			templates = append(templates, "{"+name.Raw+":"+inner+"}")
		}
	}
	if items := schema.Get("items"); items.Exists() {
		for _, inner := range templatesOf(items) {
			templates = append(templates, "["+inner+"]")
		}
	}
	return templates
}

// bodiesOf yields oversized bodies for a route.
func (p plan) bodiesOf(r route, shapes map[string]string) iter.Seq2[string, string] {
	deep := deepBodies[r.method+" "+r.pattern]
	templates := []string{hole}
	if p.everyField {
		templates = templatesOf(r.body)
	}

	return func(yield func(string, string) bool) {
		for _, template := range slices.Concat(templates, deep) {
			names := quickShapes
			if p.everyField && (template == hole || slices.Contains(deep, template)) {
				names = slices.Sorted(maps.Keys(shapes))
			}
			for _, shape := range names {
				name := fmt.Sprintf("%s %s: %s in %s", r.method, r.pattern, shape, template)
				if !yield(name, strings.Replace(template, hole, shapes[shape], 1)) {
					return
				}
			}
		}
	}
}

// do sends a request, and returns the status and the beginning of the answer.
func (p plan) do(t *testing.T, c *http.Client, method, target, body string) string {
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+p.Nodes[0].HTTPAddr()+target, strings.NewReader(body))
	require.NoError(t, err)
	resp, err := c.Do(r)
	if err != nil {
		return err.Error() // a node that has answered need not read the rest of the body
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 200))
	return resp.Status + " " + string(text)
}

// prepare creates what the routes work on, and returns a client.
func (p plan) prepare(t *testing.T) *http.Client {
	c := simnet.HTTPClient(t)
	c.Timeout = time.Minute
	for _, step := range [][3]string{
		{"PUT", "/v1/tables/t", `{"key":["id:integer"]}`},
		{"PUT", "/v1/tables/t/records", `{"id":1}`},
		{"PUT", "/v1/keyspaces/k", `{"group_delim":"/","group_depth":1}`},
		{"PUT", "/v1/queues/k/q", ""},
	} {
		require.Regexp(t, "^2", p.do(t, c, step[0], step[1], step[2]))
	}
	c.Timeout = 100 * time.Millisecond // for the routes that wait for something
	return c
}

func httpRequests(t *testing.T, p plan) iter.Seq[request] {
	c, shapes := p.prepare(t), jsonShapes(p.size)
	return func(yield func(request) bool) {
		for _, r := range routes() {
			for name, body := range p.bodiesOf(r, shapes) {
				if !yield(request{name, len(body), func() string { return p.do(t, c, r.method, r.target(), body) }}) {
					return
				}
			}
		}
	}
}

// oversizedSocketRequests sends messages that are too long for a socket, whatever their routes are.
func oversizedSocketRequests(t *testing.T, p plan) iter.Seq[request] {
	return func(yield func(request) bool) {
		for name, body := range jsonShapes(p.size) {
			message := callframe.Frame{ID: 1, Head: []byte("POST /v1/txn"), Body: []byte(body)}.Append(nil)
			send := func() string {
				answer, err := exchange(t, p.socket(t), message)
				require.Error(t, err, answer)
				return err.Error()
			}
			if !yield(request{name, len(message), send}) {
				return
			}
		}
	}
}

// fullSocketRequests sends each route bodies that just fit into a message.
func fullSocketRequests(t *testing.T, p plan) iter.Seq[request] {
	p.prepare(t)
	ws, shapes := p.socket(t), jsonShapes(callframe.MaxMessage-1024)
	return func(yield func(request) bool) {
		for _, r := range routes() {
			for name, body := range p.bodiesOf(r, shapes) {
				message := callframe.Frame{ID: 1, Head: []byte(r.method + " " + r.target()), Body: []byte(body)}.Append(nil)
				send := func() string {
					answer, err := exchange(t, ws, message)
					require.NoError(t, err, name)
					return answer
				}
				if !yield(request{name, len(message), send}) {
					return
				}
			}
		}
	}
}

func (p plan) socket(t *testing.T) *websocket.Conn {
	ws, _, err := websocket.Dial(t.Context(), "http://"+p.Nodes[0].HTTPAddr()+callframe.Path,
		&websocket.DialOptions{HTTPClient: simnet.HTTPClient(t)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = ws.CloseNow() })
	ws.SetReadLimit(callframe.MaxMessage)
	return ws
}

// exchange sends a message with one request, and returns the status and the beginning of the answer.
func exchange(t *testing.T, ws *websocket.Conn, message []byte) (answer string, _ error) {
	if err := ws.Write(t.Context(), websocket.MessageBinary, message); err != nil {
		return "", err
	}
	for {
		_, reply, err := ws.Read(t.Context())
		if err != nil {
			return "", err
		}

		for rest := reply[callframe.PrefixLen:]; len(rest) > 0; {
			var f callframe.Frame
			f, rest, err = callframe.Cut(rest)
			require.NoError(t, err)
			if f.Status != 0 {
				return fmt.Sprint(f.Status, " ", answer), nil
			}
			answer += fmt.Sprintf("%.200s", f.Body)
		}
	}
}
