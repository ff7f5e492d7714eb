package columns

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"strconv"
	"strings"
)

// Field identifies something that can be read from a record. Fields are comparable, and equal fields have equal
// columns, so a Field can be the key of a cache.
type Field struct {
	source    source
	delimiter byte   // of a key part
	format    byte   // of a binary field: the first letter of its type
	bigEndian bool   // of a binary field
	verbatim  bool   // of a JSON field
	folded    bool   // of a JSON field
	at, size  int    // the number of a key part, or the offset and length of a binary field
	path      string // of a JSON field: its names, each preceded by its length
}

type source uint8

const (
	fromKey source = iota
	fromValue
	fromKeyPart
	fromBinary
	fromJSON
)

// Path returns a field of a JSON object. The names lead from the outermost object to the field and are case-sensitive.
// A name that consists of digits also selects an element of an array. REQUIRES: there is at least one name.
func Path(names ...string) Field {
	var path []byte
	for _, name := range names {
		path = append(binary.AppendUvarint(path, uint64(len(name))), name...)
	}
	return Field{source: fromJSON, path: string(path)}
}

// Verbatim is Path for the JSON text of a field. Booleans, numbers and strings then also have the kind JSON.
func Verbatim(names ...string) Field {
	f := Path(names...)
	f.verbatim = true
	return f
}

// Folded is Path for a field of a table. Where an object has no member with the exact name, it takes the last one whose
// name differs only in case.
func Folded(names ...string) Field {
	f := Path(names...)
	f.folded = true
	return f
}

// Exact returns the Path of a Folded field, and any other field as it is.
func (f Field) Exact() Field {
	f.folded = false
	return f
}

// WholeKey returns the field that is a record's key, as a String.
func WholeKey() Field { return Field{source: fromKey} }

// WholeValue returns the field that is a record's value, as a String.
func WholeValue() Field { return Field{source: fromValue} }

// KeyPart returns the n-th part of the key, counted from 0. It is Missing in a key with fewer parts.
func KeyPart(n int, delimiter byte) Field {
	return Field{source: fromKeyPart, at: n, delimiter: delimiter}
}

// MaxOffset bounds the offset and the length of a binary field. Values have at most 512 KiB.
const MaxOffset = 512 << 10

var binarySizes = map[string]int{
	"i8": 1, "u8": 1, "i16": 2, "u16": 2, "i32": 4, "u32": 4, "i64": 8, "u64": 8, "f32": 4, "f64": 8, "bool": 1,
}

// Binary returns a field at an offset of the value. Its type is bool, a string of fixed length such as s12, or a number
// such as i16, which is little-endian unless it has the suffix be. REQUIRES: 0 <= offset <= MaxOffset.
func Binary(typ string, offset int) (Field, error) {
	if digits, ok := strings.CutPrefix(typ, "s"); ok {
		n, err := strconv.Atoi(digits)
		if err != nil || n < 1 || n > MaxOffset {
			return Field{}, fmt.Errorf("the type %q is not s followed by a length, for example s3", typ)
		}
		return Field{source: fromBinary, format: 's', at: offset, size: n}, nil
	}
	name, big := strings.CutSuffix(typ, "be")
	size, ok := binarySizes[name]
	if !ok || big && size == 1 {
		return Field{}, fmt.Errorf("the type %q is not one of i8 u8 i16 u16 i32 u32 i64 u64 f32 f64 "+
			"(or these with the suffix be), bool, and s with a length", typ)
	}
	return Field{source: fromBinary, format: name[0], bigEndian: big, at: offset, size: size}, nil
}

// OfKey returns the text of a KeyPart in a key, or nil if it is missing.
func (f *Field) OfKey(key []byte) []byte {
	_, part, _ := f.readPart(key)
	return part
}

// names returns the arguments of Path.
func (f *Field) names() (names []string) {
	for rest := []byte(f.path); len(rest) > 0; {
		size, n := binary.Uvarint(rest)
		names, rest = append(names, string(rest[n:][:size])), rest[n:][size:]
	}
	return names
}

// read sets v to the value of a field that is not part of a JSON object.
func (f *Field) read(v *Value, key, value []byte) {
	switch f.source {
	case fromKey:
		v.Kind, v.Text = String, key
	case fromValue:
		v.Kind, v.Text = String, value
	case fromKeyPart:
		v.Kind, v.Text, _ = f.readPart(key)
	default:
		v.Kind, v.Word, v.Text = f.readBinary(value)
	}
}

// readPart also returns the key up to the delimiter after the part, if there is one.
func (f *Field) readPart(key []byte) (_ Kind, part, prefix []byte) {
	begin, skip := 0, f.at
	for i, c := range key {
		if c == f.delimiter {
			if skip == 0 {
				return String, key[begin:i], key[:i+1]
			}
			begin, skip = i+1, skip-1
		}
	}
	if skip > 0 {
		return Missing, nil, nil
	}
	return String, key[begin:], nil
}

func (f *Field) readBinary(value []byte) (kind Kind, word int64, text []byte) {
	if len(value) < f.at+f.size {
		return TooShort, 0, nil
	}
	b := value[f.at : f.at+f.size]
	if f.format == 's' {
		return String, 0, bytes.TrimRight(b, "\x00")
	}
	var x uint64
	switch len(b) {
	case 1:
		x = uint64(b[0])
	case 2:
		x = uint64(binary.LittleEndian.Uint16(b))
	case 4:
		x = uint64(binary.LittleEndian.Uint32(b))
	default:
		x = binary.LittleEndian.Uint64(b)
	}
	unused := (64 - 8*f.size) & 63
	if f.bigEndian {
		x = bits.ReverseBytes64(x) >> unused
	}
	switch f.format {
	case 'i':
		return Int, int64(x) << unused >> unused, nil
	case 'u':
		if x > math.MaxInt64 {
			return BigInt, 0, strconv.AppendUint(nil, x, 10)
		}
		return Int, int64(x), nil
	case 'b':
		return Bool, int64(min(x, 1)), nil
	}
	number := math.Float64frombits(x)
	if f.size == 4 {
		number = float64(math.Float32frombits(uint32(x)))
	}
	if math.IsNaN(number) || math.IsInf(number, 0) {
		return BadNumber, 0, nil
	}
	return Float, int64(math.Float64bits(number)), nil
}
