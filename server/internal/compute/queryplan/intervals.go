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

// intervals maps the name of a field to the values that it can have in a record that a condition selects, as spans of
// packed tuple elements. For an array field, at least one element of the array lies in these spans. A field without an
// entry can have any value. A field with an entry is never null, because a comparison with a missing value is never
// true.
//
// A bound of a span is a packed element or empty, optionally followed by the suffix that the variable after holds.
type intervals map[string][]keys.Span

// after sorts behind all packed elements. As the suffix of a bound, it places that bound just behind its element.
var after = []byte{0xff}

// anything is the interval of all elements.
var anything = keys.Span{End: after}

// only returns the interval of one packed element.
func only(element []byte) keys.Span {
	return keys.Span{Start: element, End: slices.Concat(element, after)}
}

// cutBound splits a bound into its packed element and its suffix. Either may be empty.
func cutBound(bound []byte) (element, suffix []byte) {
	if element, suffix, ok := tuple.Cut(bound, 1); ok {
		return element, suffix
	}
	return nil, bound
}

// intervalsOf returns the intervals that the requirements of a condition imply for the fields of a table's key and
// indexes. It fails if a constant has the wrong type for its field, because only a scan reports all such comparisons.
func intervalsOf(spec tables.Spec, r operators.Requirements) (intervals, error) {
	// A selected record passes every test, by at least one of its alternatives. A comparison has only one alternative.
	tests := slices.AppendSeq(slices.Clone(r.Memberships), slices.Chunk(r.Comparisons, 1))
	known := intervals{}
	for _, alternatives := range tests {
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

				// Begin with the interval for equality. An inequality opens one end, and a strict one also leaves out
				// the constant if its translation is exact.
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

			// A test bounds the field only if each alternative does. An empty list leaves no value for any field.
			if len(spans) == len(alternatives) {
				known.require(f, spans...)
			}
		}
	}
	return known, nil
}

// columnOf returns the column by which a query refers to a field.
func columnOf(f tables.Field) columns.Field { return columns.Path(strings.Split(f.Name, ".")...) }

// mistyped reports whether a constant and a field differ in kind: boolean, number or text.
func mistyped(f tables.Field, constant any) bool {
	_, isNumber := floatOf(constant)
	_, isBool := constant.(bool)
	wantsNumber := f.Type == "integer" || strings.HasPrefix(f.Type, "float")
	return isBool != (f.Type == "bool") || isNumber != wantsNumber
}

// require narrows the intervals of a field to their intersections with spans.
func (known intervals) require(f tables.Field, spans ...keys.Span) {
	before, ok := known[f.Name]
	if !ok || f.Array { // two tests of an array may find different elements, so only the last one is kept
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

// neighbours translates the constant of a comparison into two tuple elements, or returns nil if it cannot. If a query
// finds a value to be at least the constant, the index has that value as at least low. If it finds the value to be at
// most the constant, the index has it as at most high. exact reports that low and high both equal the constant, and
// that the query orders values as the index does.
func neighbours(f tables.Field, c operators.Comparison) (low, high any, exact bool) {
	text, isText := c.Constant.(string)
	number, isNumber := floatOf(c.Constant)
	_, isFloat := c.Constant.(float64)
	testsEquality := c.Operator == "==" || f.Array

	switch {
	case c.Type != "" && c.Type != f.Type:
		// The definition has changed since the query's timestamp, so there is no translation.
	case c.Element != nil:
		return c.Element, c.Element, true
	case c.Seconds && f.Type == "time" && isNumber && math.Abs(number) < 1<<40:
		second := int64(math.Floor(number))
		return time.Unix(second, 0).UTC(), time.Unix(second+1, 0).UTC(), false
	case c.Seconds, isText && !utf8.ValidString(text):
		// Other uses of seconds() and invalid texts have no translation.
	case f.Type == "integer" && isFloat && math.Abs(number) < 1<<53:
		return int64(math.Ceil(number)), int64(math.Floor(number)), number == math.Floor(number)
	case f.Type == "float64" && isNumber:
		// A query compares integers exactly, but the index has rounded them.
		return number, number, false
	case f.Type == "float32" && isNumber && math.Abs(number) < math.MaxFloat32/2:
		// The index has rounded the text of the value to a float32, so allow one step in each direction.
		rounded := float32(number)
		return math.Nextafter32(rounded, -math.MaxFloat32), math.Nextafter32(rounded, math.MaxFloat32), false
	case f.Type == "time" && isText && !testsEquality:
		// The query compares texts, which begin with a local date. A zone is up to 25 hours away from UTC.
		if day, err := time.Parse(time.DateOnly, text[:min(len(text), len(time.DateOnly))]); err == nil {
			return day.Add(-25 * time.Hour), day.Add((24 + 25) * time.Hour), false
		}
	case f.Type == "integer" && !isFloat, f.Type == "string", f.Type == "bool", isText && testsEquality:
		// For times, UUIDs and bytes, only equality translates: equal texts are equal values, but the orders differ.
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
	if !ok {
		return true
	}
	return f.Missing != tables.Null && slices.ContainsFunc(spans, func(s keys.Span) bool {
		return s.Contains(tuple.MustPack(f.Zero()))
	})
}

// match is one contiguous part of an index or of the primary key.
type match struct {
	equal []byte    // the packed values of the leading fields
	next  keys.Span // the interval of the field after them
}

// path is an access path: the parts of an index that a query has to read. An Index without a name is the primary key.
type path struct {
	tables.Index
	matches []match
	fixed   int // the number of leading fields whose values each match gives, in match.equal
	score   int // a guess of how narrow the path is: 4 for each equality, 3 for each list, and 2 for an interval

	// The remaining fields are for ordered paths (order.go).
	ordered int  // by how many columns of operators.Top.Order the matches are sorted; 0: they are read completely
	reverse bool // the matches are read backward
	spare   int  // how many records besides the query's rows may be read in one match before the path fails
}

// path returns the parts of an index that can have selected records. It uses the leading fields that the condition
// limits to single values, and the intervals of at most one further field.
func (known intervals) path(x tables.Index) path {
	p := path{Index: x, matches: []match{{next: anything}}}
	for _, f := range x.Fields {
		spans, ok := known[f.Name]
		if !ok || len(p.matches)*len(spans) > operators.MaxNodes { // each list multiplies the number of matches
			break
		}

		var matches []match
		for _, m := range p.matches {
			for _, span := range spans {
				matches = append(matches, match{m.equal, span})
			}
		}
		p.matches = matches

		// After a field that is not limited to single values, the later fields cannot narrow the path.
		manyValues := func(s keys.Span) bool { return len(s.Start) == 0 || !s.Equal(only(s.Start)) }
		if slices.ContainsFunc(spans, manyValues) {
			p.score += 2
			break
		}

		// Each match has a single value for the field, which joins its leading values.
		for i, m := range matches {
			matches[i] = match{slices.Concat(m.equal, m.next.Start), anything}
		}
		p.fixed++
		p.score += max(3, 5-len(spans))
	}
	return p
}

func (p path) String() string {
	if p.Name == tables.Primary {
		return "the primary key"
	}
	return fmt.Sprintf("the index %q", p.Name)
}

// query returns the query that reads the match from an index.
func (m match) query(index string) tables.Query {
	q := tables.Query{Index: index}
	q.Equal, _ = tuple.Unpack(m.equal)

	// A bound lies just before its element or, with a suffix, just behind it. Without an element, it sets no limit.
	set := func(bound []byte, before, behind *any) {
		element, suffix := cutBound(bound)
		values, _ := tuple.Unpack(element)
		if len(values) == 0 {
			return
		}
		if len(suffix) > 0 {
			*behind = values[0]
		} else {
			*before = values[0]
		}
	}
	set(m.next.Start, &q.From, &q.After)
	set(m.next.End, &q.Before, &q.Through)
	return q
}
