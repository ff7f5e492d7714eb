package shape

import (
	"context"
	"slices"
	"strconv"
	"strings"
)

// RowAggregate is an Aggregate whose records arrive as structs.
type RowAggregate[In, Row, Acc, Out any] struct {
	Init   func(In) (Acc, error)
	Add    func(context.Context, Acc, []Row) (Acc, error)
	Merge  func(a, b Acc) (Acc, error)
	Result func(Acc) (Out, error)
}

// Column is a field of JSON records that a range or map function declares. A function with columns receives column
// batches instead of packed batches (docs/reference/abi.md).
type Column struct {
	Type ColumnType
	// Path has the names of the enclosing objects and of the field. It is empty for TypeKey.
	Path []string
}

// MaxColumns limits the columns of a function, and MaxColumnDepth the names in a path.
const (
	MaxColumns     = 64
	MaxColumnDepth = 16
)

// ColumnType says which JSON values a column accepts. Manifests contain the names of types, never their numbers.
type ColumnType uint8

// The types of columns. The integer types are in order of size.
const (
	TypeI8 ColumnType = iota
	TypeI16
	TypeI32
	TypeI64
	TypeU8
	TypeU16
	TypeU32
	TypeU64
	TypeF32
	TypeF64
	TypeBool
	TypeObject // only says whether the field is an object
	TypeString
	TypeJSON // any value, as JSON text
	TypeKey  // the key of the record
)

var columnTypeNames = [...]string{
	"i8", "i16", "i32", "i64", "u8", "u16", "u32", "u64", "f32", "f64", "bool", "object", "string", "json", "key",
}

func (t ColumnType) String() string { return columnTypeNames[t] }

// HasDictionary reports whether the values of a column are codes of strings.
func (t ColumnType) HasDictionary() bool { return t >= TypeString }

// The layout of a column batch. All of these fields have 4 bytes, and offsets count from the beginning of the batch.
const (
	BatchHeaderLen  = 8  // the number of rows, and the number of columns
	ColumnHeaderLen = 16 // one for each column, with the following fields

	StatesAt     = 0  // the offset of one state byte for each row
	ValuesAt     = 4  // the offset of 8 bytes for each row, or of a 4-byte code
	DictionaryAt = 8  // the offset of the entries' offsets, which are followed by the end of the last entry
	EntriesAt    = 12 // the number of entries
)

// The states of a row in a column.
const (
	StateNull     = 0 // missing or null
	StatePresent  = 1
	StateMismatch = 2 // of another type, or out of range
)

// WithColumns returns the options, followed by one that declares columns.
func WithColumns(options []Option, columns []Column) []Option {
	return append(slices.Clip(options), func(o *Options) { o.Columns = columns })
}

// appendColumns appends the manifest lines that declare columns.
func appendColumns(dst []byte, columns []Column) []byte {
	for _, c := range columns {
		dst = append(append(dst, "column "...), c.Type.String()...)
		separator := byte(' ')
		for _, name := range c.Path {
			dst = append(append(dst, separator), strings.ReplaceAll(string(appendEscaped(nil, name)), ".", "%2E")...)
			separator = '.'
		}
		dst = append(dst, '\n')
	}
	return dst
}

// column parses a line that declares a column of the function e, and returns what is wrong with it, or "".
func (e *Entry) column(words []string) string {
	switch {
	case e.Kind != KindRange && e.Kind != KindMap:
		return e.Name + " is " + e.Kind.String() + "; only range and map functions have columns"
	case len(e.Columns) == MaxColumns:
		return e.Name + " has more than 64 columns"
	case len(words) == 2 && words[1] == TypeKey.String():
		e.Columns = append(e.Columns, Column{Type: TypeKey})
		return ""
	case len(words) != 3 || words[1] == TypeKey.String():
		return `a line is neither "column TYPE PATH" nor "column key"`
	}
	t := slices.Index(columnTypeNames[:], words[1])
	if t < 0 {
		return "the column type " + strconv.Quote(words[1]) + " is not one of " + strings.Join(columnTypeNames[:], ", ")
	}
	path := strings.Split(words[2], ".")
	for i := range path {
		var ok bool
		if path[i], ok = unescape(path[i]); !ok || path[i] == "" || i == MaxColumnDepth {
			return "the path " + strconv.Quote(words[2]) + " is not 1 to 16 percent-encoded names, separated by dots"
		}
	}
	e.Columns = append(e.Columns, Column{ColumnType(t), path})
	return ""
}

// Undecodable begins a line with which a function reports a value that it cannot decode. The line becomes a warning.
const Undecodable = "locus: undecodable field: "
