package tables

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/text/duration"
)

// MaxIndexes keeps a write within the 64 ranges of a transaction.
const MaxIndexes = 16

// Spec is a table's definition as users write and see it.
type Spec struct {
	Schema Schema `json:"fields,omitempty"`
	// Unchecked is set by Describe while stored records may break the schema, which writes obey already.
	Unchecked bool `json:"unchecked,omitempty"`

	Key     []Field `json:"key"`
	Indexes []Index `json:"indexes,omitempty"`
	// TTL is the time to live that each write gives a record by default, or PerRecord. Empty: records cannot expire.
	TTL string `json:"ttl,omitempty"`
	// Protected says that the keyspaces accept only writes of this package, and that the indexes were sound when that
	// began. Create stores it as given, so its caller must protect the keyspaces first.
	Protected bool `json:"protected"`
	// Opaque names the fields that a Go program decodes in its own way. Only programs that have them can write.
	Opaque []string `json:"opaque,omitempty"`
	// Required names the fields that a write must not leave missing or null.
	Required []string `json:"required,omitempty"`
	// Colocated says that a table such as "tickets:seats" has no partitions. Its records and all its indexes are then in the
	// reserved partition of the keyspace.
	Colocated bool `json:"colocated,omitempty"`
	// Moving is set by Describe while Partition is unfinished. The table can then only be read.
	Moving   bool   `json:"moving,omitempty"`
	boundary []byte // as in area
}

// Fields returns the fields of the key and of all indexes, each once.
func (s Spec) Fields() []Field {
	fields := slices.Clone(s.Key)
	for _, x := range s.Indexes {
		for _, f := range x.Fields {
			if !slices.Contains(fields, f) {
				fields = append(fields, f)
			}
		}
	}
	return fields
}

// TypedFields is Fields, followed by the other fields whose types the schema declares.
func (s Spec) TypedFields() []Field {
	fields := s.Fields()
	for _, f := range s.Schema.Fields() {
		if !slices.ContainsFunc(fields, func(g Field) bool { return g.Name == f.Name }) {
			fields = append(fields, f)
		}
	}
	return fields
}

// PerRecord is the TTL of a table whose records expire only if their writer says so.
const PerRecord = "per-record"

// Index describes a secondary index.
type Index struct {
	Name   string  `json:"name"`
	Fields []Field `json:"fields"`
	Unique bool    `json:"unique,omitempty"`
	// Sparse leaves out a record if any of the fields is null, or is not optional and has its zero value.
	Sparse bool `json:"sparse,omitempty"`
	// State and Local are set by Describe, and ignored elsewhere.
	State IndexState `json:"state,omitempty"`
	Local bool       `json:"local,omitempty"`
}

// IndexState is the stage that a stored index has reached.
type IndexState string

// The states of an index.
const (
	Building IndexState = "building" // writers maintain it, but the backfill is not complete
	Ready    IndexState = "ready"    // it can be read
	Dropping IndexState = "dropping" // writers ignore it, and its entries are being deleted
)

// Field is a field of a record that is part of the primary key or of an index. Its text is "name:type".
type Field struct {
	Name    string // the JSON names on the way to it, joined by dots
	Type    string // one of fieldTypes
	Missing Missing
	// Array means that the field is an array of Type, written "name[]:type". An index has an entry for each distinct element
	// other than null. Missing is Zero.
	Array bool
}

// Missing says what a field is if a record lacks it or has null.
type Missing uint8

const (
	Zero         Missing = iota // the zero value of its type
	Null                        // null; the type is followed by "?", and in Go the field is a pointer
	NullByParent                // null if an enclosing object is missing, and otherwise zero; the type is followed by "??"
)

// fieldTypes are part of the stored definition.
var fieldTypes = []string{"string", "integer", "float64", "float32", "bool", "time", "uuid", "bytes"}

func (f Field) String() string {
	if f.Array {
		return f.Name + "[]:" + f.Type
	}
	return f.Name + ":" + f.Type + "??"[:f.Missing]
}

// MarshalText implements encoding.TextMarshaler.
func (f Field) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. A name without a type is valid only in an index; see WithKeyTypes.
func (f *Field) UnmarshalText(text []byte) error {
	colon := bytes.LastIndexByte(text, ':')
	if colon < 0 {
		*f = Field{Name: string(text)}
		return nil
	}
	f.Name = string(text[:colon])
	f.Type = string(text[colon+1:])
	f.Missing = Zero
	for ; f.Missing < NullByParent && strings.HasSuffix(f.Type, "?"); f.Missing++ {
		f.Type = f.Type[:len(f.Type)-1]
	}
	if f.Name, f.Array = strings.CutSuffix(f.Name, "[]"); f.Array {
		f.Missing = Zero // every array is optional
	}
	switch {
	case !slices.Contains(fieldTypes, f.Type):
		return fmt.Errorf("the field %q has the unknown type %q; the types are %s", f.Name, f.Type, strings.Join(fieldTypes, ", "))
	case strings.Contains(f.Name, ",") || slices.Contains(strings.Split(f.Name, "."), ""):
		return fmt.Errorf("the field name %q has a comma or an empty part", f.Name)
	}
	return nil
}

// ParseSpec decodes the JSON of a new table's definition, in which protection is the default.
func ParseSpec(text []byte) (Spec, error) {
	s, decoder := Spec{Protected: true}, json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&s); err != nil {
		return s, fmt.Errorf("%w: the definition: %w", ErrInvalid, err)
	}
	if decoder.More() {
		return s, fmt.Errorf("%w: the definition is followed by more text", ErrInvalid)
	}
	return s.WithTypes()
}

// WithTypes returns a declaration in which the fields of the key and the indexes have their types, from the schema or
// else from the key. It fails if they disagree with the schema.
func (s Spec) WithTypes() (Spec, error) {
	s.Key = s.Schema.typed(s.Key)
	s.Indexes = slices.Clone(s.Indexes)
	for i, x := range s.Indexes {
		typed := s.Schema.typed(x.Fields)
		for j, f := range typed {
			// An index treats each field as optional, so that it remains valid when the schema changes that.
			if f != x.Fields[j] && !f.Array && !slices.Contains(s.Key, f) {
				typed[j].Missing = Null
			}
		}
		x.Fields = typed
		s.Indexes[i] = x.WithKeyTypes(s.Key)
	}

	if s.Schema == nil {
		return s, nil
	}
	if err := s.Schema.validateFor(s); err != nil {
		return s, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return s, nil
}

// WithKeyTypes returns the index with the types that a primary key gives to its fields without one.
func (x Index) WithKeyTypes(key []Field) Index {
	x.Fields = slices.Clone(x.Fields)
	for i, f := range x.Fields {
		if k := slices.IndexFunc(key, func(k Field) bool { return k.Name == f.Name }); k >= 0 && f.Type == "" {
			x.Fields[i] = key[k]
		}
	}
	return x
}

// Validate returns an error that wraps ErrInvalid unless the table can have a definition.
func (t *Table) Validate(s Spec) error {
	if err := s.validate(t.Partitioned()); err != nil {
		return t.Errorf(ErrInvalid, "%w", err)
	}
	return nil
}

// ValidateNew refuses new fields that a query would take for elements of an array, such as tags[0]. Existing tables and Go
// structs can have members with such names.
func (t *Table) ValidateNew(fields []Field) error {
	for _, f := range fields {
		_, subscript, _ := strings.Cut(f.Name, "[")
		if t.mapping == nil && strings.HasPrefix(strings.TrimLeft(subscript, "0123456789-*"), "]") {
			return t.Errorf(ErrInvalid, "the field %q is an element of an array, which a key or an index cannot have; "+
				"copy it to a field of its own, or index all elements of an array of scalars, as in tags[]:string", f.Name)
		}
	}
	return nil
}

func (s Spec) validate(partitioned bool) error {
	switch {
	case len(s.Key) == 0:
		return errors.New("primary key: no fields are given")
	case Index{Fields: s.Key}.ArrayField() >= 0:
		return errors.New("primary key: an array cannot be part of a key, but only of an index")
	case len(s.Indexes) > MaxIndexes:
		return fmt.Errorf("%d indexes are declared, and the limit is %d", len(s.Indexes), MaxIndexes)
	case partitioned && s.Key[0].Missing != Zero:
		return fmt.Errorf("the field %q is the partition, and cannot be optional, even while the table is colocated", s.Key[0].Name)
	case !s.Protected && (partitioned || s.TTL != ""):
		return errors.New("a table with partitions or a time to live must be protected")
	case s.Colocated && !partitioned:
		return errors.New("only a table with a name such as APP:TABLE can be colocated")
	}
	for _, name := range s.Required {
		if strings.ContainsAny(name, ":,[") || slices.Contains(strings.Split(name, "."), "") {
			return fmt.Errorf("required: %q is not the name of a field, such as price or address.city", name)
		}
	}
	for i, x := range s.Indexes {
		if x.Name == Primary || findIndex(s.Indexes[:i], x.Name) != nil {
			return fmt.Errorf("the index name %q is empty or used twice", x.Name)
		}
		if len(x.Fields) == 0 {
			return fmt.Errorf("index %q: no fields are given", x.Name)
		}
		if rest := (Index{Fields: x.Fields[x.ArrayField()+1:]}); rest.ArrayField() >= 0 {
			return fmt.Errorf("index %q: at most one field can be an array", x.Name)
		}
	}
	fields := s.Fields()
	for i, f := range fields {
		if f.Type == "" {
			return fmt.Errorf("the field %q needs a type, as in %q; the types are %s", f.Name, cmp.Or(f.Name, "id")+":string", strings.Join(fieldTypes, ", "))
		}
		for _, g := range fields[:i] {
			if f.Name == g.Name && (f.Type != g.Type || f.Array != g.Array || partitioned && g == s.Key[0] && f != g) {
				return fmt.Errorf("the field %q is declared both as %s and as %s", f.Name, g, f)
			}
		}
	}
	_, err := parseTTL(s.TTL)
	return err
}

// parseTTL returns the default time to live that a Spec.TTL stands for, or 0 if there is none.
func parseTTL(text string) (time.Duration, error) {
	if text == "" || text == PerRecord {
		return 0, nil
	}
	d, err := duration.Parse(text)
	if err != nil || d < time.Millisecond {
		return 0, fmt.Errorf("the ttl %q is neither %q nor a duration of at least a millisecond, such as 90s or 7d", text, PerRecord)
	}
	return d, nil
}

// Shape describes everything that determines the entries of an index. It is stored, so it must not change.
func (x *Index) Shape() string {
	s := shapeOf(x.Fields)
	if x.Unique {
		s += " unique"
	}
	if x.Sparse {
		s += " sparse"
	}
	return s
}

// Resembles reports whether two indexes differ at most in their names, and in how they list missing fields.
func (x *Index) Resembles(y Index) bool {
	alike := func(f, g Field) bool {
		f.Missing = g.Missing
		return f == g
	}
	return x.Unique == y.Unique && x.Sparse == y.Sparse && slices.EqualFunc(x.Fields, y.Fields, alike)
}

var missingShapes = [...]string{Zero: "", Null: " pointer", NullByParent: " nullable"}

// arrayShape follows the type of an array's elements. Releases that cannot maintain such an index take it for an unknown type,
// and refuse the table. They would take a mark on the name for a part of the name.
const arrayShape = " array"

func shapeOf(fields []Field) string {
	parts := make([]string, len(fields))
	for i, f := range fields {
		parts[i] = f.Name + " " + f.Type + missingShapes[f.Missing]
		if f.Array {
			parts[i] += arrayShape
		}
	}
	return "(" + strings.Join(parts, ", ") + ")"
}

// parseShape is the inverse of Index.Shape. Names can contain spaces and parentheses, but no commas.
func parseShape(shape string) (x Index, ok bool) {
	rest := shape
	rest, x.Sparse = strings.CutSuffix(rest, " sparse")
	rest, x.Unique = strings.CutSuffix(rest, " unique")
	for part := range strings.SplitSeq(strings.TrimSuffix(strings.TrimPrefix(rest, "("), ")"), ", ") {
		var f Field
		part, f.Array = strings.CutSuffix(part, arrayShape)
		for _, m := range []Missing{Null, NullByParent} {
			if before, found := strings.CutSuffix(part, missingShapes[m]); found {
				part, f.Missing = before, m
			}
		}
		space := strings.LastIndexByte(part, ' ')
		if f.Name, f.Type = part[:max(space, 0)], part[space+1:]; !slices.Contains(fieldTypes, f.Type) {
			return x, false
		}
		x.Fields = append(x.Fields, f)
	}
	return x, x.Shape() == shape
}
