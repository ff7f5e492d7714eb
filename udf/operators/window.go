package operators

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/record/columns"
)

// Windowing says which group a record belongs to and what its time is, and aggregates records part by part. Window jobs use it.
// It is not safe for concurrent use.
//
// A string and a number that print the same form one window group. Result keys that distinguished them would be
// impractical to type.
type Windowing struct {
	// Aggregates is the argument for WindowTotals. If there are declared types, an additional first item has them.
	Aggregates []string

	grouping *plan     // with the condition and the groups
	totals   *plan     // with the aggregates alone
	time     *compiled // nil: records have no time of their own
	times    timeReader

	extractor *columns.Extractor // of the fields of grouping and time
	frame     frame
	mistyped  error
}

// Names that the result of a window has besides its groups and aggregates.
const (
	windowStart = "window_start"
	windowEnd   = "window_end"
	windowError = "error"
)

// NewWindowing compiles the parts of a query, and the expression of a record's time, which may be empty. An invalid one is an
// *api.InvalidArgumentError.
func NewWindowing(where string, groupBy, aggregates []string, timeField string) (*Windowing, error) {
	where, types := CutTypes(where)
	w, s := &Windowing{Aggregates: aggregates}, typedSchema(types)
	if types != nil {
		w.Aggregates = append([]string{WithTypes("", types)}, aggregates...)
	}
	whole, err := newPlan(&Query{Where: where, GroupBy: groupBy, Aggregates: aggregates, ExactDecimals: true})
	if err == nil {
		err = whole.checkWindowNames()
	}
	if err == nil {
		w.grouping, err = s.aggregation(&Query{Where: where, GroupBy: groupBy})
	}
	if err == nil {
		if w.totals, err = newPlan(&Query{Aggregates: aggregates, ExactDecimals: true, Types: types}); err != nil {
			err = fmt.Errorf("the aggregates of a window can't use its groups: %w", err)
		}
	}
	if err == nil && timeField != "" {
		var p *plan
		if p, err = s.aggregation(&Query{GroupBy: []string{timeField}}); err != nil {
			err = fmt.Errorf("time: %s", strings.TrimPrefix(err.Error(), "group: "))
		} else if len(p.groups) != 1 {
			err = fmt.Errorf("time: %q is not one field", timeField)
		} else {
			w.time = &p.groups[0]
		}
	}
	if err != nil {
		return nil, &api.InvalidArgumentError{Reason: err.Error()}
	}
	w.extractor = columns.NewExtractor(s.fields)
	return w, nil
}

// checkWindowNames refuses columns that would be members with the same name in the result of a window.
func (p *plan) checkWindowNames() error {
	taken := map[string]bool{windowStart: true, windowEnd: true, windowError: true}
	for _, name := range p.columnNames() {
		if taken[name] {
			return fmt.Errorf("the result of a window has the name %q already: rename the column with \"as\"", name)
		}
		taken[name] = true
	}
	return nil
}

// Placed says where a record belongs.
type Placed struct {
	// Path names the record's group in keys: each of its values, followed by a slash. A string and a number that print alike
	// have the same path.
	Path []byte
	// Group has the members of a JSON object that name the group, each followed by a comma.
	Group []byte
	// Time is the record's own time, unless NoTime says why it has none.
	Time   time.Time
	NoTime error
}

// Place reports whether the condition selects a record, and sets p to where it belongs. It reuses the slices of p.
func (w *Windowing) Place(key, value []byte, p *Placed) (selected bool) {
	f := &w.frame
	f.setRecord(w.extractor.Extract(key, value))
	rows := f.filter(w.grouping.where)
	w.mistyped = nil
	if w.grouping.where != nil {
		w.noteMistyped(f, w.grouping.where.source)
	}
	if len(rows) == 0 {
		return false
	}
	p.Path, p.Group = p.Path[:0], p.Group[:0]
	for i := range w.grouping.groups {
		f.forgetMismatches()
		v := w.grouping.groups[i].declared.canonical(f.groupValue(&w.grouping.groups[i], rows).at(0).normal())
		w.noteMistyped(f, w.grouping.groups[i].source)
		p.Path = append(appendPath(p.Path, v), '/')
		p.Group = append(v.appendJSON(append(gjson.AppendJSONString(p.Group, w.grouping.names[i]), ':')), ',')
	}
	if w.time != nil {
		p.Time, p.NoTime = w.times.read(w.time.declared.canonical(f.single(w.time.expr)), w.time.source)
	}
	return true
}

// Mistyped describes the first value of the wrong type that the last call of Place, or Part.Add since then, has taken for
// missing. It returns nil if there was none.
func (w *Windowing) Mistyped() error { return w.mistyped }

func (w *Windowing) noteMistyped(f *frame, expression string) {
	if f.mistypedRows > 0 && w.mistyped == nil {
		w.mistyped = fmt.Errorf("%s: a value of the wrong type is treated as missing: %s", expression, f.firstMismatch.reason(expression, nil))
	}
}

// appendPath appends a value as a part of a key. Slashes are escaped, so that no two lists of texts have the same path.
func appendPath(dst []byte, v value) []byte {
	if v.kind != kindText {
		return v.appendJSON(dst)
	}
	for _, c := range v.text {
		if c == '/' || c == '%' {
			dst = fmt.Appendf(dst, "%%%02X", c)
		} else {
			dst = append(dst, c)
		}
	}
	return dst
}

// Part has the aggregates of some records.
type Part struct{ a *accumulator }

// NewPart returns a part without records.
func (w *Windowing) NewPart() Part {
	a := newAccumulator(w.totals)
	a.limit, a.onMistyped = noLimit, w.noteMistyped
	return Part{a}
}

// Add adds a record, and returns by how many bytes the part's memory has grown.
func (p Part) Add(key, value []byte) int {
	before := p.a.memory
	in := p.a.plan.inputs
	f, e := frames.Get().(*frame), in.extractor()
	f.setRecord(e.Extract(key, value))
	_ = p.a.addChunk(f) // it has one group and no limit
	in.extractors.Put(e)
	f.close()
	return p.a.memory - before
}

// Encode returns the part's accumulator.
func (p Part) Encode() ([]byte, error) { return p.a.Encode() }

// WindowTotals merges the accumulators of parts, and makes results of them. It is safe for concurrent use.
type WindowTotals struct{ plans *planCache }

// NewWindowTotals returns a WindowTotals with a cache of its own.
func NewWindowTotals() WindowTotals {
	return WindowTotals{&planCache{function: api.FunctionQuery, compile: newPlan}}
}

func (t WindowTotals) merged(aggregates []string, accumulators ...[]byte) (*accumulator, error) {
	q := Query{Aggregates: aggregates, ExactDecimals: true}
	if len(aggregates) > 0 {
		if _, q.Types = CutTypes(aggregates[0]); q.Types != nil {
			q.Aggregates = aggregates[1:]
		}
	}
	query, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	p, err := t.plans.get(query)
	if err != nil {
		return nil, err
	}
	a := newAccumulator(p)
	for _, encoded := range accumulators {
		if err := a.Merge(encoded); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// Merge returns the accumulator of the records of two.
func (t WindowTotals) Merge(aggregates []string, x, y []byte) ([]byte, error) {
	a, err := t.merged(aggregates, x, y)
	if err != nil {
		return nil, err
	}
	return a.Encode()
}

// Members returns the aggregates as the members of a JSON object, each followed by a comma.
func (t WindowTotals) Members(aggregates []string, accumulator []byte) (out []byte, err error) {
	a, err := t.merged(aggregates, accumulator)
	if err != nil {
		return nil, err
	}
	r, _, err := a.plan.row(a.groups[0])
	if err != nil {
		return nil, err
	}
	for i, c := range a.plan.columns {
		out = append(r.cells[i].appendJSON(append(gjson.AppendJSONString(out, c.name), ':')), ',')
	}
	return out, nil
}

// WindowResult returns the result of a window as a JSON object: the members of its group, its times, and those of its
// aggregates or else an error.
func WindowResult(group []byte, start, end time.Time, members []byte, failure string) []byte {
	out := fmt.Appendf(nil, `{%s"%s":"%s","%s":"%s",`, group, windowStart, start.UTC().Format(time.RFC3339), windowEnd, end.UTC().Format(time.RFC3339))
	if failure != "" {
		members = append(gjson.AppendJSONString([]byte(`"`+windowError+`":`), failure), ',')
	}
	out = append(out, members...)
	out[len(out)-1] = '}'
	return out
}
