package queryplan

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf/operators"
)

// intervals has, by the name of a field, spans with the packed element of that field, or one of an array, in every record
// that a condition selects. None of these is null, because a comparison with a missing value is never true. A bound is a
// packed element or nothing, which may be followed by after.
type intervals map[string][]keys.Span

// after sorts behind all elements.
var after = []byte{0xff}

var anything = keys.Span{End: after}

// only returns the interval of one packed element.
func only(element []byte) keys.Span {
	return keys.Span{Start: element, End: slices.Concat(element, after)}
}

// cutBound returns the two parts of a bound.
func cutBound(bound []byte) (element, suffix []byte) {
	if element, suffix, ok := tuple.Cut(bound, 1); ok {
		return element, suffix
	}
	return nil, bound
}

// intervalsOf fails if a constant has the wrong type for its field, because only a scan reports all such comparisons.
func intervalsOf(spec tables.Spec, r operators.Requirements) (intervals, error) {
	known := intervals{}
	for _, alternatives := range slices.AppendSeq(slices.Clone(r.Memberships), slices.Chunk(r.Comparisons, 1)) {
		for _, f := range spec.Fields() {
			var spans []keys.Span
			for _, c := range alternatives {
				if c.Field != columnOf(f) || f.Array != (c.Operator == "in") || slices.Contains(spec.Opaque, f.Name) {
					continue
				}
				if !c.Seconds && mistyped(f, c.Constant) {
					return nil, fmt.Errorf("the field %s is compared with %#v, which has another type", f, c.Constant)
				}
				low, high, exact := neighbours(f, c)
				if low == nil {
					continue
				}
				span := keys.Span{Start: tuple.MustPack(low), End: only(tuple.MustPack(high)).End}
				switch {
				case exact && c.Operator == "<":
					span = keys.Span{End: span.Start}
				case exact && c.Operator == ">":
					span = keys.Span{Start: span.End, End: after}
				case c.Operator[0] == '<':
					span.Start = nil
				case c.Operator[0] == '>':
					span.End = after
				}
				spans = append(spans, span)
			}
			if len(spans) == len(alternatives) { // an empty list leaves no value for any field
				known.require(f, spans...)
			}
		}
	}
	return known, nil
}

func columnOf(f tables.Field) columns.Field { return columns.Path(strings.Split(f.Name, ".")...) }

func mistyped(f tables.Field, constant any) bool {
	_, isNumber := floatOf(constant)
	_, isBool := constant.(bool)
	return isBool != (f.Type == "bool") || isNumber != (f.Type == "integer" || strings.HasPrefix(f.Type, "float"))
}

func (known intervals) require(f tables.Field, spans ...keys.Span) {
	before, ok := known[f.Name]
	if !ok || f.Array { // each test of an array may find another element
		before = []keys.Span{anything}
	}
	known[f.Name] = nil
	for _, a := range before {
		for _, b := range spans {
			if both := a.Intersect(b); !both.Empty() && !slices.ContainsFunc(known[f.Name], both.Equal) {
				known[f.Name] = append(known[f.Name], both)
			}
		}
	}
}

// neighbours translates the constant of a comparison into two elements, or into nil if it cannot. A value that a query
// takes for at least the constant is indexed as at least low, and one that it takes for at most the constant as at most
// high. exact says that both are the constant, and that the query orders values as the index does.
func neighbours(f tables.Field, c operators.Comparison) (low, high any, exact bool) {
	text, isText := c.Constant.(string)
	number, isNumber := floatOf(c.Constant)
	_, isFloat := c.Constant.(float64)
	switch {
	case c.Type != "" && c.Type != f.Type: // the definition has changed since the query's timestamp
	case c.Element != nil:
		return c.Element, c.Element, true
	case c.Seconds && f.Type == "time" && isNumber && math.Abs(number) < 1<<40:
		return time.Unix(int64(math.Floor(number)), 0).UTC(), time.Unix(int64(math.Floor(number))+1, 0).UTC(), false
	case c.Seconds, isText && !utf8.ValidString(text):
	case f.Type == "integer" && isFloat && math.Abs(number) < 1<<53:
		return int64(math.Ceil(number)), int64(math.Floor(number)), number == math.Floor(number)
	case f.Type == "float64" && isNumber: // a query compares integers exactly, and the index has rounded them
		return number, number, false
	case f.Type == "float32" && isNumber && math.Abs(number) < math.MaxFloat32/2: // the index has rounded the text
		return math.Nextafter32(float32(number), -math.MaxFloat32), math.Nextafter32(float32(number), math.MaxFloat32), false
	case f.Type == "time" && isText && c.Operator != "==" && !f.Array:
		// The query compares texts, which begin with a local date. A zone is up to 25 hours away from UTC.
		if day, err := time.Parse(time.DateOnly, text[:min(len(text), len(time.DateOnly))]); err == nil {
			return day.Add(-25 * time.Hour), day.Add((24 + 25) * time.Hour), false
		}
	case f.Type == "integer" && !isFloat, f.Type == "string", f.Type == "bool", isText && (c.Operator == "==" || f.Array):
		// Equal texts are equal times, UUIDs or bytes, but their order differs.
		if element, err := f.Element(c.Constant); err == nil {
			return element, element, true
		}
	}
	return nil, nil, false
}

func floatOf(constant any) (float64, bool) {
	switch n := constant.(type) {
	case int64:
		return float64(n), true
	case uint64:
		return float64(n), true
	}
	n, ok := constant.(float64)
	return n, ok
}

// mayBeEmpty reports whether a selected record may be missing from a sparse index because of a field.
func (known intervals) mayBeEmpty(f tables.Field) bool {
	spans, ok := known[f.Name]
	return !ok || f.Missing != tables.Null && slices.ContainsFunc(spans, func(s keys.Span) bool { return s.Contains(tuple.MustPack(f.Zero())) })
}

// match is a span of a key or an index.
type match struct {
	equal []byte    // the packed elements of the first fields
	next  keys.Span // of the field after them
}

// path is what a query has to read of an index, or of the primary key if that has no name.
type path struct {
	tables.Index
	matches []match
	fixed   int // the number of elements in match.equal
	score   int // 4 for each equality, 3 for each list, and 2 for an interval
	ordered int // how many fields of operators.Top.Order it gives; 0: all of it is read
	reverse bool
	spare   int // the records besides the rows after which an ordered match fails
}

func (known intervals) path(x tables.Index) path {
	p := path{Index: x, matches: []match{{next: anything}}}
	for _, f := range x.Fields {
		spans, ok := known[f.Name]
		if !ok || len(p.matches)*len(spans) > operators.MaxNodes { // lists multiply
			break
		}
		var matches []match
		for _, m := range p.matches {
			for _, span := range spans {
				matches = append(matches, match{m.equal, span})
			}
		}
		p.matches = matches
		if slices.ContainsFunc(spans, func(s keys.Span) bool { return len(s.Start) == 0 || !s.Equal(only(s.Start)) }) {
			p.score += 2
			break
		}
		for i, m := range matches {
			matches[i] = match{slices.Concat(m.equal, m.next.Start), anything}
		}
		p.fixed = p.fixed + 1
		p.score = p.score + max(3, 5-len(spans))
	}
	return p
}

func (p path) String() string {
	if p.Name == tables.Primary {
		return "the primary key"
	}
	return fmt.Sprintf("the index %q", p.Name)
}

func (m match) query(index string) tables.Query {
	q := tables.Query{Index: index}
	q.Equal, _ = tuple.Unpack(m.equal)
	set := func(bound []byte, before, behind *any) {
		element, suffix := cutBound(bound)
		if values, _ := tuple.Unpack(element); len(values) > 0 && len(suffix) > 0 {
			*behind = values[0]
		} else if len(values) > 0 {
			*before = values[0]
		}
	}
	set(m.next.Start, &q.From, &q.After)
	set(m.next.End, &q.Before, &q.Through)
	return q
}
