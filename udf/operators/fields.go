package operators

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/locuskv/locus/internal/record/columns"
)

// schema defines the names that expressions can use besides JSON fields: the names of key parts, and the fields of a
// binary layout.
type schema struct {
	inputs
	delimiter byte
	parts     map[string]int
	layout    map[string]layoutField
	declared  map[columns.Field]declared // has each field of the table, as columns.Folded
	fixed     bool                       // values have a binary layout, and no JSON fields
	joins     []*join                    // whose names expressions can use
	floats    bool                       // decimal constants are computed as floats, as nodes below cluster version 11 do
	row       *rowScope                  // set while a derived expression is compiled
	refuses   bool                       // a remark makes the expression invalid, so harmless ones are left out
	usage

	namedFields []namedField    // JSON fields that the expressions name
	ambiguous   []ambiguousName // uses of the names key and value
	remarks     []string        // hints that don't depend on the data
}

// defaultDelimiter separates the parts of keys, unless a query names another byte.
const defaultDelimiter = '/'

// typedSchema returns the schema of JSON records with Query.Types.
func typedSchema(types map[string]string) *schema {
	s := &schema{delimiter: defaultDelimiter, parts: map[string]int{}, declared: map[columns.Field]declared{}}
	for name, t := range types {
		if t == "string" || t == "bool" {
			t = ""
		}
		s.declared[columns.Folded(strings.Split(name, ".")...)] = declared(t)
	}
	return s
}

// newSchema parses the names of the key parts, in the form that import writes (origin/date:10/seq), and the layout.
func newSchema(q *Query) (*schema, error) {
	if err := checkLengths(slices.Concat(q.GroupBy, q.Aggregates, q.Select, []string{q.By})...); err != nil {
		return nil, err
	}

	s := typedSchema(q.Types)
	s.floats = !q.ExactDecimals
	if q.Delimiter != "" {
		if len(q.Delimiter) != 1 {
			return nil, fmt.Errorf("delimiter %q is not one byte", q.Delimiter)
		}
		s.delimiter = q.Delimiter[0]
	}
	if q.Key != "" {
		for i, name := range partNames(q.Key, s.delimiter) {
			if name == "" {
				return nil, fmt.Errorf("key %q: a part has no name", q.Key)
			}
			if _, twice := s.parts[name]; twice {
				return nil, fmt.Errorf("key %q: the name %s is taken", q.Key, name)
			}
			if name == keyName || name == valueName {
				continue // these names mean the record's own; the part can be written as key[1]
			}
			s.parts[name] = i
		}
	}
	return s, s.addLayout(q.Layout)
}

// partNames returns the names in a key template. A name in double quotes may have any characters, as import takes it:
// "km/h"/seq. A double quote within it is doubled.
func partNames(template string, delimiter byte) (names []string) {
	for rest, more := template, true; more; {
		name := ""
		if m := quotedPart.FindStringSubmatch(rest); m != nil {
			name, rest = strings.ReplaceAll(m[1], `""`, `"`), rest[len(m[0]):]
		}
		var word string
		word, rest, more = strings.Cut(rest, string(delimiter))
		word, _, _ = strings.Cut(strings.TrimSpace(word), ":")
		names = append(names, name+word)
	}
	return names
}

var quotedPart = regexp.MustCompile(`^\s*"((?:[^"]|"")+)"`)

func isName(s string) bool {
	for i, c := range s {
		if c != '_' && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (i == 0 || c < '0' || c > '9') {
			return false
		}
	}
	return s != ""
}

// layoutField is a field of a binary layout.
type layoutField struct {
	field columns.Field
	types types
}

// addLayout parses the fields of a layout: name:type@offset, separated by commas.
func (s *schema) addLayout(layout string) error {
	if layout == "" {
		return nil
	}
	s.fixed, s.layout = true, map[string]layoutField{}
	for word := range strings.SplitSeq(layout, ",") {
		name, rest, ok1 := strings.Cut(strings.TrimSpace(word), ":")
		typ, at, ok2 := strings.Cut(rest, "@")
		offset, err := strconv.Atoi(at)
		if !ok1 || !ok2 || err != nil || !isName(name) {
			return fmt.Errorf("layout %q: %q is not name:type@offset, for example delay:i16@0", layout, word)
		}
		if offset < 0 || offset > columns.MaxOffset {
			return fmt.Errorf("layout %q: the offset %d of %s is not between 0 and %d", layout, offset, name, columns.MaxOffset)
		}
		_, part := s.parts[name]
		if _, twice := s.layout[name]; twice || part || name == keyName || name == valueName {
			return fmt.Errorf("layout %q: the name %s is taken", layout, name)
		}
		f, err := columns.Binary(typ, offset)
		if err != nil {
			return fmt.Errorf("layout %q: %s: %w", layout, name, err)
		}
		t := tNumber
		if typ == "bool" {
			t = tBool
		} else if typ[0] == 's' {
			t = tText
		}
		s.layout[name] = layoutField{f, t}
	}
	return nil
}
