package operators

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// record is the record that expressions are evaluated on, with scratch space for the evaluation.
type record struct {
	key, value []byte
	partners   []partner // one for each join of a pipeline
	// mistyped says that an operation had an operand of the wrong type, and returned null.
	mistyped      bool
	firstMismatch typeMismatch // the first such operand
	scratch       []byte
	times         timeReader
	// patternWork adds up the bytes that regular expressions are given, times their instructions. Above patternLimit, unless
	// that is 0, they are not run.
	patternWork, patternLimit int64
}

// mismatch records that an operation had an operand of the wrong type, and returns null.
func (r *record) mismatch(v value, at *site) value {
	if !r.mistyped {
		r.mistyped, r.firstMismatch = true, typeMismatch{v, at}
	}
	return null
}

// eval returns the value of an expression for a record. It keeps no state outside of the record.
type eval func(r *record) value

// intEval is a fast path for values that are integers. It returns false if eval must be used instead.
type intEval func(r *record) (int64, bool)

// schema defines the names that expressions can use besides JSON fields: the names of key parts, and the fields of a
// binary layout.
type schema struct {
	delimiter byte
	parts     map[string]int
	layout    map[string]eval
	intEvals  map[string]intEval
	runs      map[string]readRun
	kinds     map[string]kind
	fixed     bool    // values have a binary layout, and no JSON fields
	joins     []*join // whose names expressions can use

	namedFields []namedField    // JSON fields that the expressions name
	ambiguous   []ambiguousName // uses of the names key and value
	remarks     []string        // hints that don't depend on the data
}

// defaultDelimiter separates the parts of keys, unless a query names another byte.
const defaultDelimiter = '/'

// newSchema parses the names of the key parts, in the form that import writes (origin/date:10/seq), and the layout.
func newSchema(q *Query) (*schema, error) {
	s := &schema{delimiter: defaultDelimiter, parts: map[string]int{}}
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

// maxOffset bounds the offsets in a layout. Values have at most 512 KiB.
const maxOffset = 512 << 10

// addLayout parses the fields of a layout: name:type@offset, separated by commas.
func (s *schema) addLayout(layout string) error {
	if layout == "" {
		return nil
	}
	s.fixed, s.layout, s.kinds = true, map[string]eval{}, map[string]kind{}
	s.intEvals, s.runs = map[string]intEval{}, map[string]readRun{}
	for word := range strings.SplitSeq(layout, ",") {
		name, rest, ok1 := strings.Cut(strings.TrimSpace(word), ":")
		typ, at, ok2 := strings.Cut(rest, "@")
		offset, err := strconv.Atoi(at)
		if !ok1 || !ok2 || err != nil || !isName(name) {
			return fmt.Errorf("layout %q: %q is not name:type@offset, for example delay:i16@0", layout, word)
		}
		if offset < 0 || offset > maxOffset {
			return fmt.Errorf("layout %q: the offset %d of %s is not between 0 and %d", layout, offset, name, maxOffset)
		}
		_, part := s.parts[name]
		if _, twice := s.layout[name]; twice || part || name == keyName || name == valueName {
			return fmt.Errorf("layout %q: the name %s is taken", layout, name)
		}
		f, k, err := fieldOf(typ, offset)
		if err != nil {
			return fmt.Errorf("layout %q: %s: %w", layout, name, err)
		}
		s.layout[name], s.kinds[name], s.intEvals[name] = f, k, layoutIntEval(typ, offset)
		s.runs[name] = runAt(typ, offset)
	}
	return nil
}

// binaryTypes are the numeric types of layouts. They are little endian, or big endian with the suffix "be".
var binaryTypes = map[string]struct {
	size int
	kind kind
	of   func(raw uint64) value
}{
	"i8":   {1, kindInt, func(x uint64) value { return integer(int64(int8(x))) }},
	"u8":   {1, kindInt, func(x uint64) value { return integer(int64(x)) }},
	"i16":  {2, kindInt, func(x uint64) value { return integer(int64(int16(x))) }},
	"u16":  {2, kindInt, func(x uint64) value { return integer(int64(x)) }},
	"i32":  {4, kindInt, func(x uint64) value { return integer(int64(int32(x))) }},
	"u32":  {4, kindInt, func(x uint64) value { return integer(int64(x)) }},
	"i64":  {8, kindInt, func(x uint64) value { return integer(int64(x)) }},
	"u64":  {8, kindInt, unsigned},
	"f32":  {4, kindFloat, func(x uint64) value { return number(float64(math.Float32frombits(uint32(x)))) }},
	"f64":  {8, kindFloat, func(x uint64) value { return number(math.Float64frombits(x)) }},
	"bool": {1, kindBool, func(x uint64) value { return boolean(x != 0) }},
}

// unsigned returns x as an integer, also above 2^63-1.
func unsigned(x uint64) value {
	if x > math.MaxInt64 {
		return large(strconv.AppendUint(nil, x, 10))
	}
	return integer(int64(x))
}

// fieldOf compiles a field at an offset of the value: a number, or a text of fixed length ("s12").
func fieldOf(typ string, offset int) (eval, kind, error) {
	if digits, ok := strings.CutPrefix(typ, "s"); ok {
		n, err := strconv.Atoi(digits)
		if err != nil || n < 1 || n > maxOffset {
			return nil, 0, fmt.Errorf("the type %q is not s followed by a length, for example s3", typ)
		}
		return func(r *record) value {
			if len(r.value) < offset+n {
				return r.mismatch(null, tooShort)
			}
			return textOf(bytes.TrimRight(r.value[offset:offset+n], "\x00"))
		}, kindText, nil
	}
	name, big := strings.CutSuffix(typ, "be")
	t, ok := binaryTypes[name]
	if !ok || big && t.size == 1 {
		return nil, 0, fmt.Errorf("the type %q is not one of i8 u8 i16 u16 i32 u32 i64 u64 f32 f64 (or these with the suffix be), bool, and s with a length", typ)
	}
	return func(r *record) value {
		if len(r.value) < offset+t.size {
			return r.mismatch(null, tooShort)
		}
		v := t.of(loadRaw(r.value[offset:offset+t.size], big))
		if v.kind == kindNull {
			return r.mismatch(null, noNumber) // NaN or an infinity
		}
		return v
	}, t.kind, nil
}

// layoutIntEval returns the fast path for a field of a common integer type, or nil for other types. It returns false
// for a value that is too short.
func layoutIntEval(typ string, offset int) intEval {
	switch typ {
	case "i16":
		return func(r *record) (int64, bool) {
			if len(r.value) < offset+2 {
				return 0, false
			}
			return int64(int16(binary.LittleEndian.Uint16(r.value[offset:]))), true
		}
	case "i32":
		return func(r *record) (int64, bool) {
			if len(r.value) < offset+4 {
				return 0, false
			}
			return int64(int32(binary.LittleEndian.Uint32(r.value[offset:]))), true
		}
	case "u32":
		return func(r *record) (int64, bool) {
			if len(r.value) < offset+4 {
				return 0, false
			}
			return int64(binary.LittleEndian.Uint32(r.value[offset:])), true
		}
	case "i64":
		return func(r *record) (int64, bool) {
			if len(r.value) < offset+8 {
				return 0, false
			}
			return int64(binary.LittleEndian.Uint64(r.value[offset:])), true
		}
	}
	return nil
}

func loadRaw(b []byte, big bool) (x uint64) {
	for i := range b {
		if big {
			x = x<<8 | uint64(b[i])
		} else {
			x |= uint64(b[i]) << (8 * i)
		}
	}
	return x
}

// partOf compiles the n-th part of the key, counted from 0. It is null if the key has fewer parts.
func partOf(n int, delimiter byte) eval {
	if n == 0 {
		return func(r *record) value {
			if i := bytes.IndexByte(r.key, delimiter); i >= 0 {
				return textOf(r.key[:i])
			}
			return textOf(r.key)
		}
	}
	return func(r *record) value {
		rest := r.key
		for range n {
			i := bytes.IndexByte(rest, delimiter)
			if i < 0 {
				return null
			}
			rest = rest[i+1:]
		}
		if i := bytes.IndexByte(rest, delimiter); i >= 0 {
			rest = rest[:i]
		}
		return textOf(rest)
	}
}
