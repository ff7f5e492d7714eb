//go:build integration

package tablemodel

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
)

// door is the interpreter for single operations by HTTP.
type door struct {
	t        *testing.T
	url      string
	client   http.Client
	table    string
	accesses map[bool]int // the number of queries, by whether they used an index
}

func dialer(c *locustest.Cluster) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) { return c.Dial(ctx, address) }
}

func newDoor(t *testing.T, url string, transport *http.Transport) *door {
	t.Cleanup(transport.CloseIdleConnections)
	return &door{t: t, url: url, client: http.Client{Transport: transport}, accesses: make(map[bool]int)}
}

// ask returns the response to a request such as "GET /v1/tables", or null if that is empty.
func (d *door) ask(request string, body any) raw {
	method, path, _ := strings.Cut(request, " ")
	var content io.Reader
	if body != nil {
		content = bytes.NewReader(encode(body))
	}
	r, err := http.NewRequestWithContext(d.t.Context(), method, d.url+path, content)
	require.NoError(d.t, err)
	response, err := d.client.Do(r)
	require.NoError(d.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(d.t, err)
	if len(text) == 0 {
		return raw("null")
	}
	return text
}

// response has the fields of all responses.
type response struct {
	Code, Next string
	Records    raw
	Rows       raw
	Results    []raw
	Access     []string
}

func (d *door) run(s step) []any {
	d.table = s.Table
	return convert(s.Ops, d.do)
}

func (d *door) do(o op) any {
	switch o.Op {
	case "rewrite":
		return rewrite(o, d.do)
	case "scan":
		return d.scan(o)
	case "query":
		return d.query(o)
	case "define":
		if r := decode[response](d.ask("PUT /v1/tables/"+d.table, o.Definition)); r.Code != "" {
			return refused(r.Code)
		}
		return nil
	}
	r := decode[response](d.ask("POST /v1/txn", row{"then": []any{o.onTable(d.table)}}))
	if r.Code != "" {
		return refused(r.Code)
	}
	return r.Results[0]
}

func rewrite(o op, run func(op) any) any {
	r := row{"rewritten": true}
	for name, value := range decode[map[string]raw](encode(run(op{Op: "get", Key: o.Key}))) {
		r[name] = value
	}
	return len(r) > 1 && string(encode(run(op{Op: "put", Record: r}))) == "null"
}

func (d *door) scan(o op) any {
	fields, rows := decode[map[string]raw](encode(o.Selection)), []raw{}
	if o.Page > 0 {
		fields["limit"] = encode(o.Page)
	}
	for {
		page := decode[response](d.page(fields, o.Selection.Equal))
		if page.Code != "" {
			return refused(page.Code)
		}
		rows = append(rows, decode[[]raw](page.Records)...)
		if page.Next == "" {
			return rows
		}
		fields["cursor"] = encode(page.Next)
	}
}

func (d *door) page(fields map[string]raw, equal []raw) raw {
	return d.ask("GET /v1/tables/"+d.table+"/records?snapshot=true&"+parametersOf(fields, equal).Encode(), nil)
}

// untextual has the values that would mean something else as text in a URL: null, and the wrong values of an ID.
var untextual = []string{"null", "true", "1.5"}

// parametersOf returns the parameters of a page.
func parametersOf(fields map[string]raw, equal []raw) url.Values {
	parameters := url.Values{}
	for name, value := range fields {
		parameters.Set(name, unquoted(value))
	}
	parameters["equal"] = convert(equal, unquoted)
	if slices.ContainsFunc(equal, func(v raw) bool { return slices.Contains(untextual, string(v)) }) {
		parameters["equal"], parameters["equal_json"] = nil, []string{string(encode(equal))}
	}
	return parameters
}

func unquoted(value raw) string {
	if value[0] == '"' {
		return decode[string](value)
	}
	return string(value)
}

func (d *door) query(o op) any {
	body := decode[row](encode(o.Query))
	body["explain"] = true
	if o.Partition != nil {
		body["partition"] = unquoted(o.Partition)
	}
	text := d.ask("POST /v1/query/"+d.table, body)
	r := decode[response](text)
	if r.Code != "" {
		return text
	}
	d.accesses[strings.Contains(fmt.Sprint(r.Access), `" selects `)]++
	return r.Rows
}
