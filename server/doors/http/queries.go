package httpdoor

import (
	"context"
	"net/http"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/text/jsonlimit"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// query runs a query as a pipeline, which takes joins and any number of rows. The answer is one JSON object, whose rows are
// sent as they arrive.
func (d *Door) query(db *client.DB, w http.ResponseWriter, r *http.Request, o *object) error {
	span, scope := sourceOf(r.Context(), db, r.PathValue("keyspace"), o, tableclient.Scope{})
	q := queryOf(r.Context(), db, o, scope)
	q.Where = scope.And(q.Where)
	var access []string
	out := &lines{w: w, r: r, kind: jsonType}
	opts := []client.RunOption{client.OnSummary(
		func(head *client.QueryResult) { out.part = openArray(out.part, headOf(head, access), "rows") },
		func(tail *client.QueryResult) {
			out.part = append(append(out.part, "],"...), appendJSON(nil, tailOf(q, tail))[1:]...)
		},
	)}
	if q.Top > 0 {
		opts = append(opts, client.KeyOrder()) // the first page has the order that an offset gives the later ones
	}
	if at := timeOf(r.Context(), db, o, "at"); at != 0 {
		opts = append(opts, client.AtTimestamp(at))
	}
	if explain, _ := o.flag("explain"); explain {
		opts = append(opts, client.Explain(func(p client.Plan) { access = p.Access }, nil))
	}
	cell := cellOf
	if readable, _ := o.flag("tuple_keys"); readable {
		cell = tupleOrCell
	}
	if err := o.end(); err != nil {
		return err
	}
	separator := ""
	for row, err := range db.QueryRows(r.Context(), span, q, opts...) {
		if err != nil {
			return out.fail(err)
		}
		out.part, separator = appendJSON(append(out.part, separator...), lists.Map(row, cell)), ","
		out.send(partBytes)
	}
	out.part = append(out.part, '\n')
	out.end()
	return nil
}

// sourceOf takes what chooses the records of a query, or of a join in a query with the scope outer. A joined table of
// the same keyspace is limited to the query's partition, unless it has no partitions, or bounds of its own.
func sourceOf(ctx context.Context, db *client.DB, name string, o *object, outer tableclient.Scope) (client.Span, tableclient.Scope) {
	scope, err := scopeOf(ctx, db, name, o)
	if scope.Prefix == nil && !scope.Colocated && strings.HasPrefix(name, outer.Keyspace+":") && !o.has(spanFields...) {
		scope.Prefix = outer.Prefix
	}
	o.refuse(err)
	if scope.Prefix != nil { // other bounds are left over and refused
		return db.Keyspace(scope.Keyspace).Prefix(scope.Prefix), scope
	}
	return spanOf(db.Keyspace(scope.Keyspace), o), scope
}

func queryOf(ctx context.Context, db *client.DB, o *object, scope tableclient.Scope) client.Query {
	q := client.Query{
		Where: o.optional("where"), GroupBy: o.texts("group_by"), Aggregates: o.texts("aggregates"), Having: o.optional("having"),
		Select: o.texts("select"), By: o.optional("by"), Top: o.count("top", 0), Offset: o.count("offset", 0),
		Key: o.optional("key"), Delimiter: o.optional("delimiter"), Layout: o.optional("layout"),
		Joins: objectsOf(o, "joins", maxTexts, func(o *object) client.Join { return joinOf(ctx, db, o, scope) }),
		Map:   o.optional("map"), MapVersion: uint32(o.count("map_version", 1)), Params: paramsOf(o, o.take("params")),
	}
	q.NoTotal, _ = o.flag("no_total")
	if argument := o.take("map_argument"); argument != nil {
		q.MapArgument = argument
	}
	return q
}

// paramsOf decodes the parameters of expressions. object is nil if the request has none.
func paramsOf(s keySource, object []byte) (params client.Params) {
	if err := jsonlimit.Check(object, jsonlimit.Params); err != nil {
		s.fail("params: %v", err)
	} else if object != nil && (params.UnmarshalJSON(object) != nil || params == nil) {
		s.fail("params must be a JSON object")
	}
	return params
}

func joinOf(ctx context.Context, db *client.DB, o *object, outer tableclient.Scope) client.Join {
	required := func(name string) string {
		text := o.optional(name)
		if text == "" {
			o.must(name, "a string that is not empty")
		}
		return text
	}
	span, scope := sourceOf(ctx, db, required("keyspace"), o, outer)
	j := client.Join{
		Span: span, As: required("as"), On: required("on"),
		Where: scope.And(o.optional("where")), Key: o.optional("key"), Delimiter: o.optional("delimiter"), Layout: o.optional("layout"),
	}
	j.Left, _ = o.flag("left")
	return j
}

// The parts of the answer to a query. They are written as the function locus.query writes them.
type (
	queryHead struct {
		Timestamp string   `json:"timestamp"`
		Access    []string `json:"access,omitempty"`
		Columns   []column `json:"columns"`
	}
	column struct {
		Name          string  `json:"name"`
		Group         bool    `json:"group,omitempty"`
		RelativeError float64 `json:"relative_error,omitempty"`
		StandardError float64 `json:"standard_error,omitempty"`
		CountError    float64 `json:"count_error,omitempty"`
	}
	queryTail struct {
		Records uint64         `json:"records"`
		Matched *uint64        `json:"matched,omitempty"`
		Groups  uint64         `json:"groups"`
		Skipped []skipped      `json:"skipped,omitempty"`
		Missing []missingField `json:"missing,omitempty"`
		Notes   []string       `json:"notes,omitempty"`
	}
	skipped struct {
		Expression string `json:"expression"`
		Records    uint64 `json:"records"`
		Reason     string `json:"reason,omitempty"`
	}
	missingField struct {
		Field   string `json:"field"`
		Nearest string `json:"nearest,omitempty"`
	}
	topValues struct {
		Values []frequency `json:"values"`
		Error  uint64      `json:"error"`
	}
	frequency struct {
		Value any    `json:"value"`
		Count uint64 `json:"count"`
	}
)

func headOf(r *client.QueryResult, access []string) queryHead {
	return queryHead{r.Timestamp.String(), access, lists.Map(r.Columns, func(c client.Column) column {
		return column{c.Name, c.Group, c.RelativeError, c.StandardError, c.CountError}
	})}
}

func tailOf(q client.Query, r *client.QueryResult) queryTail {
	matched := &r.Matched
	if q.NoTotal {
		matched = nil
	}
	return queryTail{
		Records: r.Records, Matched: matched, Groups: r.Groups, Notes: r.Notes,
		Skipped: lists.Map(r.Skipped, func(s client.Skipped) skipped { return skipped(s) }),
		Missing: lists.Map(r.Missing, func(m client.MissingField) missingField { return missingField(m) }),
	}
}

func cellOf(value any) any {
	switch v := value.(type) {
	case []byte:
		return map[string][]byte{"base64": v}
	case client.TopValues:
		return topValues{lists.Map(v.Values, func(f client.Frequency) frequency { return frequency{cellOf(f.Value), f.Count} }), v.Error}
	}
	return value
}

// tupleOrCell is cellOf, but returns the text form of a packed tuple.
func tupleOrCell(value any) any {
	key, _ := value.([]byte)
	if s, ok := value.(string); ok {
		key = []byte(s)
	}
	if text, likely := recordtext.Tuple(key); likely {
		return text
	}
	return cellOf(value)
}
