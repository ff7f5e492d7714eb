package parquetfile

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/tidwall/gjson"
)

// column is the type of an exported column, with the conversion of the JSON values that the survey has found for it.
type column struct {
	node  parquet.Node
	value func(jsonValue) parquet.Value
}

var (
	booleanColumn = column{parquet.Leaf(parquet.BooleanType), func(v jsonValue) parquet.Value { return parquet.BooleanValue(v.Bool()) }}
	stringColumn  = column{parquet.String(), func(v jsonValue) parquet.Value { return parquet.ByteArrayValue([]byte(v.Str)) }}
	jsonColumn    = column{parquet.JSON(), func(v jsonValue) parquet.Value { return parquet.ByteArrayValue(withoutLoneSurrogates(v.Raw)) }}
	int64Column   = column{parquet.Int(64), func(v jsonValue) parquet.Value {
		n, _ := strconv.ParseInt(v.Raw, 10, 64) // the survey has checked the range
		return parquet.Int64Value(n)
	}}
	doubleColumn = column{parquet.Leaf(parquet.DoubleType), func(v jsonValue) parquet.Value {
		if v.Type == gjson.String {
			v.Num, _ = strconv.ParseFloat(v.Str, 64) // NaN or an infinity
		}
		return parquet.DoubleValue(v.Num)
	}}
)

// escape matches an escape in JSON. Its group is half of a surrogate pair without the other half.
var escape = regexp.MustCompile(`(?i)\\(?:ud[89ab]..\\ud[c-f]..|(ud[89a-f]..)|.)`)

// withoutLoneSurrogates replaces escapes that are not characters, because DuckDB refuses a whole file for one of them.
func withoutLoneSurrogates(text string) []byte {
	out := []byte(text)
	if strings.Contains(text, `\ud`) || strings.Contains(text, `\uD`) {
		for _, match := range escape.FindAllStringSubmatchIndex(text, -1) {
			if match[2] >= 0 {
				copy(out[match[2]:], "ufffd")
			}
		}
	}
	return out
}

// node chooses the type of a shape, and returns it as an optional node of a schema. Its columns get the numbers from
// first on.
func (s *shape) node(first int) parquet.Node {
	if s.kinds == isObject && len(s.fields) == 0 { // Parquet has no struct without fields
		s.collapse()
	}
	if n := s.countFields(); s.kinds == isArray && n > 1 && s.most > maxListValues/n {
		s.collapse()
	}
	s.first, s.end = first, first
	switch s.kinds {
	case isObject:
		g := new(group)
		s.addFieldsTo(g)
		return parquet.Optional(g)
	case isArray:
		list := parquet.List(s.element.node(first))
		s.end = s.element.end
		return parquet.Optional(list)
	}
	s.column, s.end = s.leaf(), first+1
	return parquet.Optional(s.column.node)
}

// addFieldsTo adds the nodes of the fields to a group. Their columns get the numbers from s.end on.
func (s *shape) addFieldsTo(g *group) {
	for _, f := range s.fields {
		g.add(f.name, f.node(s.end))
		s.end = f.end
	}
}

func (s *shape) leaf() column {
	switch s.kinds {
	case isBoolean:
		return booleanColumn
	case 0, isString, isNonFinite, isString | isNonFinite:
		return stringColumn
	case isNumber:
		if c, ok := s.numbers.column(); ok {
			return c
		}
	case isNumber | isNonFinite:
		if !s.numbers.notDouble {
			return doubleColumn
		}
	}
	return jsonColumn
}

// group is a group whose fields stay in the order in which they were added. A parquet.Group sorts them by name.
type group struct {
	parquet.Group
	fields []parquet.Field
}

func (g *group) add(name string, n parquet.Node) {
	if g.Group == nil {
		g.Group = parquet.Group{}
	}
	g.Group[name] = n
	g.fields = append(g.fields, parquet.Group{name: n}.Fields()[0])
}

// Fields implements parquet.Node.
func (g *group) Fields() []parquet.Field { return g.fields }
