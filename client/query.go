package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/locuskv/locus/api"
)

// Query is a question about the records of a span. The nodes that hold the records answer it.
// docs/reference/expressions.md describes the language of its expressions, and how exact each aggregate is.
//
// Names in expressions are fields of the value, which is a JSON object unless Layout is set. If Key is set, its names
// stand for the parts of the key. key and value are the whole key and value.
type Query struct {
	// Where selects the records for which it is true: "delay > 15 and destination != 'JFK'". Empty: all.
	Where string
	// GroupBy are the expressions whose values define the groups. Empty: all records are one group.
	GroupBy []string
	// Aggregates are the values to compute for each group: count(), count(x), sum(x), mean(x), variance(x),
	// stddev(x), corr(x, y), min(x), max(x), p0(x) to p100(x), median(x), distinct(x), exact_p0(x) to exact_p100(x),
	// exact_median(x), exact_distinct(x), topk(x, k) and sessions(x, gap), where x is an expression, or expressions over
	// them, such as "max(x) - min(x)". Empty: count().
	Aggregates []string
	// Having selects the groups for which it is true: "count() > 100". It may use the groups, the names of
	// columns, and any aggregates. Empty: all.
	Having string
	// By is the column that the rows are sorted by: "mean(delay)" in descending order, "mean(delay) asc" in ascending
	// order. Empty: the first aggregate if Top is set, otherwise the groups. DB.QueryRows and DB.QueryInto take several,
	// with commas. Each may also be an expression as in Having, or with Select any expression.
	By string
	// Top is the maximum number of rows. 0: all groups.
	Top int
	// Offset is the number of rows that are left out before the first one that Top counts. With Select and without
	// By, it implies KeyOrder, so pass that option for the page at offset 0 too. DB.QueryInto takes it only with Top.
	Offset int
	// NoTotal says that the caller of DB.QueryRows does not need QueryResult.Matched, which is then 0. With Select and Top,
	// the query may then read only the first records in the order of a table's key or index, and warns only of those. It is
	// implied if no OnSummary takes the result.
	NoTotal bool
	// Select are the expressions that DB.Select yields for each record. Empty: key and value. DB.Query uses them only
	// for QueryResult.Missing, which lists those of their fields that no record has.
	Select []string
	// Params has the value of each $name in the expressions of the query and its joins.
	Params Params

	// Key names the parts of the key, separated by "/": "origin/date/seq". Without names the parts are key[0], key[1]
	// and so on.
	Key string
	// Delimiter is the byte that separates the parts of keys. Empty: '/'.
	Delimiter string
	// Layout says that values are binary, and where their fields are: "delay:i16@0,distance:u32@4" has a 16-bit
	// integer at byte 0 and an unsigned 32-bit integer at byte 4.
	Layout string

	// Joins give each record its partners in other spans. Like Map, they are for DB.QueryRows and DB.QueryInto.
	Joins []Join
	// Map names a map function. Its outputs are the values of the query's records, which have no keys. A JSON string is
	// unquoted. A native function must be declared with udf.Deterministic. Empty: the records are those of the span.
	Map string
	// MapArgument is sent as JSON, except that a []byte is sent as is. MapVersion 0 selects the active version.
	MapArgument any
	MapVersion  uint32
}

func (q Query) wire() api.Query {
	return api.Query{
		Where: q.Where, GroupBy: q.GroupBy, Aggregates: q.Aggregates, By: q.By, Top: q.Top, Select: q.Select,
		Key: q.Key, Delimiter: q.Delimiter, Layout: q.Layout, Having: q.Having, Offset: q.Offset,
	}
}

// QueryResult is the result of DB.Query.
type QueryResult struct {
	Columns []Column // first those of GroupBy, then those of Aggregates
	// Rows have one value per column: nil, bool, int64, *big.Int for larger integers, float64, string, []byte for a
	// string that is not UTF-8, TopValues, or a json.RawMessage for sessions.
	Rows      [][]any
	Records   uint64 // number of records that were read
	Matched   uint64 // number of records that Where selects; see Query.NoTotal
	Groups    uint64 // number of groups that Having selects, before Offset and Top limit the rows
	Skipped   []Skipped
	Missing   []MissingField
	Notes     []string  // hints about unexpected results, as sentences
	Timestamp Timestamp // of the data that was read
}

// MissingField is a field that the query names but that no record has, whether Where selects the record or not. Most
// likely the name is misspelled. A field that is null in some record is not missing. Nodes of earlier versions do not
// report missing fields.
type MissingField struct {
	Field string
	// Nearest is a similar field that does exist, as expressions write it: amount, address.city, value["unit-price"].
	// Empty: there is none.
	Nearest string
}

// Column describes a column of a QueryResult and the errors of its values. They are exact if all errors are 0.
type Column struct {
	Name  string
	Group bool
	// RelativeError bounds the error of a quantile, as a fraction of the exact value: 0.01 is one percent.
	RelativeError float64
	// StandardError is the standard error of an estimate, as a fraction of the exact value. Two thirds of all
	// estimates are within it, and 95% within twice as much.
	StandardError float64
	// CountError bounds the error of topk: no count is too small by more than this fraction of the number of values
	// in its group.
	CountError float64
}

// TopValues is the result of topk(x, k): the k most frequent values, as far as they are known.
type TopValues struct {
	// Values are sorted by their count, the most frequent first. If there are k values, no other value occurred more
	// often than the Count of the last one plus Error. If there are fewer, no other value occurred more than Error
	// times.
	Values []Frequency
	// Error is the maximum by which a count is too small; 0 if the counts are exact.
	Error uint64
}

// Frequency is a value, with a type as in QueryResult.Rows, and how often it occurred: at least Count times.
type Frequency struct {
	Value any
	Count uint64
}

// Skipped says in how many records an expression found a value of the wrong type, which it treated as missing.
type Skipped struct {
	Expression string
	Records    uint64
	// Reason describes the first such value, and what to do: `delay is a text, for example "33" (key a/7);
	// float(delay) reads it`
	Reason string
}

var queryFunction = NewRangeFunc[api.Query, api.QueryResult](api.FunctionQuery)

// Query runs a query over a span and returns its result. The nodes that hold the records process them in memory, all
// at one timestamp, and only the groups travel over the network. Query runs as a range function does, and has the
// options and errors of RangeFunc.Run. An invalid query is an *InvalidArgumentError, which says where the mistake is.
// Too many groups are a *LimitError; QueryRows takes any number.
func (db *DB) Query(ctx context.Context, span Span, q Query, opts ...RunOption) (*QueryResult, error) {
	q, err := q.bound()
	if err := cmp.Or(err, db.checkPlain(span, q)); err != nil {
		return nil, err
	}
	wire := q.wire()
	wire.Notes = true
	r, err := queryFunction.Do(ctx, span, wire, opts...)
	if failsWithNotes(err) {
		wire.Notes = false
		r, err = queryFunction.Do(ctx, span, wire, opts...)
	}
	if err != nil {
		return nil, err
	}
	if (strings.TrimSpace(q.Having) != "" || q.Offset != 0) && !r.Value.Narrowed {
		return nil, &InvalidArgumentError{Reason: "Having and Offset need cluster version 11, and a node runs an earlier release: upgrade all nodes first"}
	}
	return queryResult(r.Value, r.Timestamp)
}

// checkPlain checks the arguments of Query and Select. Nodes would answer a query with a join as if it had none (rule R3).
func (db *DB) checkPlain(span Span, q Query) error {
	if len(q.Joins) > 0 || q.Map != "" || q.MapArgument != nil || q.MapVersion != 0 {
		return &InvalidArgumentError{Reason: "a query with Joins or a Map function needs DB.QueryRows or DB.QueryInto"}
	}
	if q.Offset < 0 {
		return &InvalidArgumentError{Reason: fmt.Sprintf("offset %d is negative", q.Offset)}
	}
	return db.owns(span)
}

func queryResult(r api.QueryResult, ts Timestamp) (*QueryResult, error) {
	out := &QueryResult{Records: r.Records, Matched: r.Matched, Groups: r.Groups, Timestamp: ts}
	for _, c := range r.Columns {
		out.Columns = append(out.Columns, Column(c))
	}
	for _, s := range r.Skipped {
		out.Skipped = append(out.Skipped, Skipped(s))
	}
	for _, m := range r.Missing {
		out.Missing = append(out.Missing, MissingField(m))
	}
	out.Notes = r.Notes
	for _, raw := range r.Rows {
		row, err := rowOf(raw)
		if err == nil {
			err = readTopValues(row)
		}
		if err == nil && len(row) != len(out.Columns) {
			err = &ResultError{Cause: fmt.Errorf("a row has %d cells for %d columns", len(row), len(out.Columns))}
		}
		if err != nil {
			return nil, err
		}
		out.Rows = append(out.Rows, row)
	}
	return out, nil
}

// failsWithNotes says whether a query may succeed if it is repeated without Query.Notes. A gateway of an earlier
// version can't merge results with notes, and a continuation from an earlier client belongs to a query without them.
func failsWithNotes(err error) bool {
	return errors.As(err, new(*FunctionError)) || errors.As(err, new(*ContinuationError))
}

var selectFunction = NewRangeFunc[api.Query, []json.RawMessage](api.FunctionSelect)

// Select yields a row for each record of a span that Query.Where selects. The row has the values of Query.Select,
// with types as in QueryResult.Rows; JSON objects and arrays are json.RawMessage. Select streams like
// RangeFunc.Stream, and has its options and errors. Leaving the loop stops the work on the nodes. The rows that
// Query.Offset leaves out are sent to the client too, and it can't be combined with continuations.
//
// Pass OnSummary to learn of misspelled fields and values of the wrong type. Select then runs as QueryRows does, so
// OnSummary has no effect together with continuations.
func (db *DB) Select(ctx context.Context, span Span, q Query, opts ...RunOption) iter.Seq2[[]any, error] {
	o := runOptionsOf(opts)
	q, unbound := q.bound()
	return func(yield func([]any, error) bool) {
		if err := cmp.Or(unbound, db.checkPlain(span, q), checkSelect(q, o)); err != nil {
			yield(nil, err)
			return
		}
		if (o.summary.before != nil || o.summary.after != nil) && o.from == nil && o.onContinuation == nil {
			q := q
			if strings.TrimSpace(strings.Join(q.Select, "")) == "" {
				q.Select = []string{"*"}
			}
			db.QueryRows(ctx, span, q, opts...)(yield)
			return
		}
		wire := q.wire()
		skip := q.Offset
		opts := opts
		wire.Offset = 0
		if skip > 0 {
			opts = append(slices.Clip(opts), KeyOrder())
		}
		for raw, err := range selectFunction.Stream(ctx, span, wire, opts...) {
			if err == nil && skip > 0 {
				skip--
				continue
			}
			var row []any
			if err == nil {
				row, err = rowOf(raw)
			}
			if !yield(row, err) || err != nil {
				return
			}
		}
	}
}

func checkSelect(q Query, o runOptions) error {
	switch {
	case strings.TrimSpace(q.Having) != "":
		return &InvalidArgumentError{Reason: "having is a condition on groups, and a projection has none; use where"}
	case q.Offset > 0 && (o.from != nil || o.onContinuation != nil):
		return &InvalidArgumentError{Reason: "a projection with an offset has no continuations"}
	}
	return nil
}

// readTopValues replaces the cells that are results of topk by TopValues.
func readTopValues(row []any) error {
	for i, v := range row {
		raw, ok := v.(json.RawMessage)
		if !ok || raw[0] == '[' { // a list is of sessions
			continue
		}
		var wire api.QueryTopValues
		if err := json.Unmarshal(raw, &wire); err != nil {
			return &ResultError{Cause: err}
		}
		top := TopValues{Values: make([]Frequency, len(wire.Values)), Error: wire.Error}
		for j, f := range wire.Values {
			value, err := cellOf(f.Value)
			if err != nil {
				return &ResultError{Cause: err}
			}
			top.Values[j] = Frequency{Value: value, Count: f.Count}
		}
		row[i] = top
	}
	return nil
}

func (db *DB) owns(span Span) error {
	if span.ks != nil && span.ks.db != db {
		return &InvalidArgumentError{Reason: "the span belongs to another DB"}
	}
	return nil
}

func rowOf(raw []json.RawMessage) ([]any, error) {
	row := make([]any, len(raw))
	for i, cell := range raw {
		v, err := cellOf(cell)
		if err != nil {
			return nil, &ResultError{Cause: err}
		}
		row[i] = v
	}
	return row, nil
}

func cellOf(cell json.RawMessage) (any, error) {
	switch {
	case bytes.HasPrefix(cell, []byte(`{"base64":`)):
		var b api.QueryBytes
		if err := json.Unmarshal(cell, &b); err == nil {
			return b.Base64, nil
		}
		return cell, nil
	case len(cell) == 0:
		return nil, errors.New("a cell is empty")
	case cell[0] == '{' || cell[0] == '[':
		return cell, nil
	}
	switch cell[0] { // the cell is valid JSON, as every json.RawMessage that was decoded
	case 'n':
		return nil, nil
	case 't', 'f':
		return cell[0] == 't', nil
	case '"':
		if text := cell[1 : len(cell)-1]; bytes.IndexByte(text, '\\') < 0 && utf8.Valid(text) {
			return string(text), nil
		}
		var text string
		err := json.Unmarshal(cell, &text)
		return text, err
	}
	return numberOf(string(cell))
}

func numberOf(s string) (any, error) {
	if strings.ContainsAny(s, ".eE") {
		return strconv.ParseFloat(s, 64)
	}
	if i, err := strconv.ParseInt(s, 10, 64); err == nil {
		return i, nil
	}
	if i, ok := new(big.Int).SetString(s, 10); ok {
		return i, nil
	}
	return nil, fmt.Errorf("%s is not a JSON value", s)
}
