package operators

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/locuskv/locus/api"
)

// row is a row of a result: the values of its group, and the results of the aggregates.
type row struct {
	key   string
	cells []value
	order []value // the sort keys of the cells
}

// result returns the answer of the query: the groups in order, truncated to the requested number.
func (p *plan) result(a *accumulator) ([]byte, error) {
	rows := make([]row, 0, len(a.groups))
	for _, g := range a.groups {
		r, keep, err := p.row(g)
		if err != nil {
			return nil, err
		}
		if keep {
			rows = append(rows, r)
		}
	}
	slices.SortFunc(rows, p.compare)
	groups := len(rows)
	rows = rows[min(p.offset, groups):]
	if p.top > 0 && len(rows) > p.top {
		rows = rows[:p.top]
	}
	out := p.summary(a)
	out.Rows, out.Groups = make([][]json.RawMessage, 0, len(rows)), uint64(groups)
	out.Narrowed = p.having != nil || p.offset > 0
	size := 0
	for _, r := range rows {
		cells := make([]json.RawMessage, len(out.Columns))
		for i := range cells {
			cells[i] = r.cells[i].appendJSON(nil)
			size += len(cells[i]) + 1
		}
		out.Rows = append(out.Rows, cells)
		if size > MaxEncoded {
			return nil, &api.LimitError{What: "result of a query", Limit: MaxEncoded, Got: int64(size)}
		}
	}
	return json.Marshal(out)
}

// summary returns the answer of the query without its groups.
func (p *plan) summary(a *accumulator) api.QueryResult {
	out := api.QueryResult{Records: a.records, Matched: a.matched}
	for _, name := range p.names {
		out.Columns = append(out.Columns, api.QueryColumn{Name: name, Group: true})
	}
	for _, c := range p.columns {
		out.Columns = append(out.Columns, api.QueryColumn{Name: c.name, RelativeError: c.relative, StandardError: c.standard, CountError: c.share})
	}
	for i, source := range p.expressions() {
		if a.mistyped[i] > 0 {
			out.Skipped = append(out.Skipped, api.QuerySkipped{Expression: source, Records: a.mistyped[i]})
			if a.notes != nil {
				out.Skipped[len(out.Skipped)-1].Reason = a.notes.reasons[i]
			}
		}
	}
	if a.notes != nil {
		a.notes.addTo(&out)
		out.Notes = append(out.Notes, p.textRemarks(a)...)
	}
	return out
}

var writtenNumber = regexp.MustCompile(`^-?(0|[1-9][0-9]*)(\.[0-9]+)?$`)

// textRemarks returns a remark for each expression whose least or greatest value is asked for, and whose values are
// texts that look like numbers: as texts, 10 comes before 9.5.
func (p *plan) textRemarks(a *accumulator) (remarks []string) {
	for i, arg := range p.arguments {
		if arg.features&featExtremes == 0 {
			continue
		}
		example := null
		for _, g := range a.groups {
			if v := g.cells[i].extremes.greatest; v.kind == kindText && writtenNumber.Match(v.text) && compareValues(v, example) > 0 {
				example = v
			}
		}
		if example.kind == kindText {
			remarks = append(remarks, fmt.Sprintf("%s is a string in some records, for example %s, and strings are compared byte by byte; float(%s) compares numbers",
				arg.source, example.example(), arg.source))
		}
	}
	return remarks
}

// row returns the row of a group, and whether it meets the condition on groups.
func (p *plan) row(g *group) (r row, keep bool, err error) {
	r = row{key: g.key, cells: make([]value, 0, len(p.groups)+len(p.columns)+len(p.hidden))}
	d := newDecoder([]byte(g.key))
	for range p.groups {
		r.cells = append(r.cells, d.value())
	}
	r.cells, keep, err = p.finish(r.cells, g)
	r.order = r.cells
	if p.typed {
		r.order = make([]value, len(r.cells))
		for i, v := range r.cells {
			r.order[i] = p.declaredAt(i).sortKey(new(evalState), v)
		}
	}
	return r, keep, err
}

// compare orders rows by the query's column, greatest first and null last, and then by their groups.
func (p *plan) compare(x, y row) int {
	c := 0
	if p.by >= 0 {
		v, w := x.order[p.by], y.order[p.by]
		switch c = compareValues(v, w); {
		case c == 0:
		case v.kind == kindNull:
			return 1
		case w.kind == kindNull:
			return -1
		case !p.ascending:
			c = -c
		}
	}
	for i := 0; c == 0 && i < len(p.groups); i++ {
		c = compareValues(x.order[i], y.order[i])
	}
	return cmp.Or(c, strings.Compare(x.key, y.key))
}

// exactValue converts the result of an aggregate to a value.
func exactValue(result any) value {
	switch r := result.(type) {
	case value:
		return r
	case int64:
		return integer(r)
	case float64:
		return number(r)
	case *big.Int:
		if r.IsInt64() {
			return integer(r.Int64())
		}
		return large(r.Append(nil, 10))
	case topValues:
		return value{kind: kindJSON, text: r.appendJSON(nil)}
	}
	return null
}

func appendNumber(dst []byte, f float64) []byte {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return append(dst, "null"...)
	}
	form := byte('f')
	if size := math.Abs(f); size != 0 && (size < 1e-6 || size >= 1e21) {
		form = 'e'
	}
	begin := len(dst)
	if dst = strconv.AppendFloat(dst, f, form, -1, 64); form == 'f' && bytes.IndexByte(dst[begin:], '.') < 0 {
		dst = append(dst, ".0"...) // so that readers can tell floats from integers
	}
	return dst
}

// maxJSONDepth is the maximum nesting that encoding/json can read, here and in clients. A text that is not longer
// than that can't be nested more deeply.
const maxJSONDepth = 10_000

// readableJSON reports whether a part of a record is JSON that clients can decode.
func readableJSON(text []byte) bool {
	return gjson.ValidBytes(text) && (len(text) <= maxJSONDepth || json.Valid(text))
}

func (v value) appendJSON(dst []byte) []byte {
	switch v.kind {
	case kindBool:
		return strconv.AppendBool(dst, v.bits != 0)
	case kindInt:
		return strconv.AppendInt(dst, v.int(), 10)
	case kindFloat:
		if len(v.text) > 0 {
			return append(dst, v.text...)
		}
		return appendNumber(dst, v.float())
	case kindText:
		if utf8.Valid(v.text) {
			return gjson.AppendJSONString(dst, string(v.text))
		}
		dst = append(dst, `{"base64":"`...)
		return append(base64.StdEncoding.AppendEncode(dst, v.text), `"}`...)
	case kindJSON:
		if readableJSON(v.text) {
			return append(dst, v.text...)
		}
	}
	return append(dst, "null"...)
}
