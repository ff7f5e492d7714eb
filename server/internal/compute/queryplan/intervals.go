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

// intervals has, by the name of a field, a span with the packed element of that field in every record that a condition
// selects. None of these is null, because a comparison with a missing value is never true. A bound is a packed element or
// nothing, which may be followed by after.
type intervals map[string]keys.Span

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
func intervalsOf(spec tables.Spec, comparisons []operators.Comparison) (intervals, error) {
	known, fields := intervals{}, spec.Fields()
	for _, f := range fields {
		for _, c := range comparisons {
			if c.Field != columns.Path(strings.Split(f.Name, ".")...) || slices.Contains(spec.Opaque, f.Name) {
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
			known.require(f.Name, span)
		}
	}
	return known, nil
}

func mistyped(f tables.Field, constant any) bool {
	_, isNumber := floatOf(constant)
	_, isBool := constant.(bool)
	return isBool != (f.Type == "bool") || isNumber != (f.Type == "integer" || strings.HasPrefix(f.Type, "float"))
}

func (known intervals) require(field string, span keys.Span) {
	if before, ok := known[field]; ok {
		span = span.Intersect(before)
	}
	known[field] = span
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
	case f.Type == "time" && isText && c.Operator != "==":
		// The query compares texts, which begin with a local date. A zone is up to 25 hours away from UTC.
		if day, err := time.Parse(time.DateOnly, text[:min(len(text), len(time.DateOnly))]); err == nil {
			return day.Add(-25 * time.Hour), day.Add((24 + 25) * time.Hour), false
		}
	case f.Type == "integer" && !isFloat, f.Type == "string", f.Type == "bool", isText && c.Operator == "==":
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
	span, ok := known[f.Name]
	return !ok || f.Missing != tables.Null && span.Contains(tuple.MustPack(f.Zero()))
}

// match is what is known about the first fields of a key or an index.
type match struct {
	equal [][]byte  // the packed elements of the first fields
	next  keys.Span // of the field after them
}

func (known intervals) match(fields []tables.Field) match {
	m := match{next: anything}
	for _, f := range fields {
		span, ok := known[f.Name]
		if !ok {
			break
		}
		if len(span.Start) == 0 || !span.Equal(only(span.Start)) {
			m.next = span
			break
		}
		m.equal = append(m.equal, span.Start)
	}
	return m
}

// score counts 2 for each equality, and 1 for an interval.
func (m match) score() int {
	if m.next.Equal(anything) {
		return 2 * len(m.equal)
	}
	return 2*len(m.equal) + 1
}

func (m match) query(index string) tables.Query {
	q := tables.Query{Index: index}
	q.Equal, _ = tuple.Unpack(slices.Concat(m.equal...))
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
