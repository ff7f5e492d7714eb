package tables

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/txn"
)

// Schema lists all fields that the records of a table can have. A table without one accepts any JSON object.
type Schema []Column

// Column is a field of a schema. Its text is "name:type", followed by "[]" for an array and by "?" if it is optional.
type Column struct {
	Name     string
	Type     string // one of fieldTypes, or AnyJSON
	Array    bool
	Optional bool // the field may be missing or null
}

// AnyJSON is the type of a column that takes any value, including null.
const AnyJSON = "json"

const (
	// maxColumns bounds a schema, which is part of the definition that each operation reads.
	maxColumns = 256
	// usualColumns is the size of a schema up to which Check needs no allocation.
	usualColumns = 64
)

func (c Column) String() string {
	text := c.Name + ":" + c.Type
	if c.Array {
		text += "[]"
	}
	if c.Optional {
		text += "?"
	}
	return text
}

// MarshalText implements encoding.TextMarshaler.
func (c Column) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *Column) UnmarshalText(text []byte) error {
	colon := bytes.LastIndexByte(text, ':')
	if colon <= 0 || bytes.ContainsRune(text, '.') {
		return fmt.Errorf("the field %q must have a name without dots and a type, as in price:integer", text)
	}

	c.Name = string(text[:colon])
	c.Type, c.Optional = strings.CutSuffix(string(text[colon+1:]), "?")
	c.Type, c.Array = strings.CutSuffix(c.Type, "[]")
	if c.Type != AnyJSON && !slices.Contains(fieldTypes, c.Type) {
		return fmt.Errorf("the field %q has the unknown type %q; the types are %s and %s",
			c.Name, c.Type, strings.Join(fieldTypes, ", "), AnyJSON)
	}
	return nil
}

// field returns the column as a key or an index has it.
func (c Column) field() Field {
	f := Field{Name: c.Name, Type: c.Type, Array: c.Array}
	if c.Optional && !c.Array {
		f.Missing = Null
	}
	return f
}

// Column returns the column with a name, or nil.
func (s Schema) Column(name string) *Column {
	for i := range s {
		if s[i].Name == name {
			return &s[i]
		}
	}
	return nil
}

// Fields returns the columns whose values have a type.
func (s Schema) Fields() (fields []Field) {
	for _, c := range s {
		if c.Type != AnyJSON {
			fields = append(fields, c.field())
		}
	}
	return fields
}

// With returns s followed by the columns that only other has, which are optional in the result.
func (s Schema) With(other Schema) Schema {
	s = slices.Clone(s)
	for _, c := range other {
		if s.Column(c.Name) == nil {
			c.Optional = true
			s = append(s, c)
		}
	}
	return s
}

// Union returns a schema that accepts the records of both schemas. It has the order of s.With(other).
func (s Schema) Union(other Schema) Schema {
	if s == nil || other == nil {
		return nil
	}
	union := s.With(other)
	for i, c := range s {
		alike := other.Column(c.Name)
		union[i].Optional = c.Optional || alike == nil || alike.Optional
		if alike != nil && (alike.Type != c.Type || alike.Array != c.Array) {
			union[i].Type = AnyJSON
			union[i].Array = false
		}
	}
	return union
}

// typed returns the fields of a key or an index with the types of their columns.
func (s Schema) typed(fields []Field) []Field {
	fields = slices.Clone(fields)
	for i, f := range fields {
		if c := s.Column(f.Name); c != nil && f.Type == "" && c.Type != AnyJSON {
			fields[i] = c.field()
		}
	}
	return fields
}

// validateFor checks a declared schema, and that the key and the indexes of its table agree with it.
func (s Schema) validateFor(spec Spec) error {
	if len(s) > maxColumns {
		return fmt.Errorf("%d fields are declared, and the limit is %d", len(s), maxColumns)
	}
	for i, c := range s {
		if slices.ContainsFunc(s[:i], func(d Column) bool { return strings.EqualFold(d.Name, c.Name) }) {
			return fmt.Errorf("the field %q is declared twice, if case is ignored", c.Name)
		}
	}

	for i, f := range spec.Fields() {
		name, _, nested := strings.Cut(f.Name, ".")
		switch c := s.Column(name); {
		case c == nil:
			return fmt.Errorf("the key or an index has the field %q, which is not among the fields", name)
		case i < len(spec.Key) && c.Optional:
			return fmt.Errorf("the field %q is part of the key, so it cannot be optional", name)
		case c.Type == AnyJSON && f.Type == "":
			return fmt.Errorf("the key or an index needs a type for the JSON in %q, as in %q", name, f.Name+":string")
		case c.Type != AnyJSON && (nested || c.Type != f.Type || c.Array != f.Array):
			return fmt.Errorf("the field %q is declared both as %s and as %s", name, c, f)
		}
	}
	return nil
}

// Check returns an error that names the first field in which a valid JSON object breaks the schema. It overlooks what
// the object has in common with old, which may be nil, so that a record from before the schema can still be changed.
func (s Schema) Check(record, old []byte) error {
	if s == nil {
		return nil
	}

	present := append(make([]bool, 0, usualColumns), make([]bool, len(s))...)
	var before object // old is read only if a member breaks the schema
	oldValue := func(name []byte) []byte {
		if before == nil {
			before = readObject(old)
		}
		return before.get(name)
	}

	i := -1
	for name, value := range rawjson.Members(record) {
		// Most records have their fields in the order of the schema.
		i++
		if i >= len(s) || s[i].Name != string(name) {
			i = slices.IndexFunc(s, func(c Column) bool { return c.Name == string(name) })
		}

		var err error
		if i < 0 {
			err = fmt.Errorf("the field %q is not declared", clip(name))
		} else {
			present[i] = true
			err = s[i].check(value)
		}
		if err != nil && !bytes.Equal(value, oldValue(name)) {
			return err
		}
	}

	for i, c := range s {
		if present[i] || c.Optional {
			continue
		}
		if old == nil || oldValue([]byte(c.Name)) != nil {
			return fmt.Errorf("the field %q is missing", c.Name)
		}
	}
	return nil
}

// check returns an error unless a valid JSON value has the type of the column.
func (c *Column) check(value []byte) error {
	switch {
	case c.Optional && value[0] == 'n':
		return nil
	case !c.Array:
		return c.checkScalar(value)
	case value[0] != '[':
		return fmt.Errorf("the field %q must be an array, but is %s", c.Name, clip(value))
	}

	for _, element := range rawjson.Elements(value) {
		if err := c.checkScalar(element); err != nil {
			return fmt.Errorf("each element of %w", err)
		}
	}
	return nil
}

// checkScalar is Field.decode without the result. It does not allocate for the common types.
func (c *Column) checkScalar(value []byte) error {
	const shortNumber = 18 // a number of this length without an exponent fits into 64 bits
	plainNumber := len(value) <= shortNumber && strings.IndexByte("-0123456789", value[0]) >= 0

	valid := false
	switch c.Type {
	case AnyJSON:
		valid = true
	case "string":
		valid = value[0] == '"'
	case "bool":
		valid = value[0] == 't' || value[0] == 'f'
	case "integer":
		valid = plainNumber && !bytes.ContainsAny(value, ".eE")
	case "float64":
		valid = plainNumber && !bytes.ContainsAny(value, "eE")
	}
	if valid {
		return nil
	}

	// The decoder of encoding/json takes null for any type, and an array of numbers for bytes.
	if value[0] == 'n' || value[0] == '[' {
		return c.field().mistyped(value)
	}
	_, err := c.field().decode(value)
	return err
}

// checkSchema returns an error unless r can replace old, which may be nil. It first corrects what other languages
// write in their own way: 7.0 for an integer, and the case of a name.
func (w *writer) checkSchema(old, r *Row) error {
	var before []byte
	if old != nil {
		before = old.JSON
	}
	if w.Schema.Check(r.JSON, before) == nil {
		return nil
	}

	if !w.verbatim {
		r.JSON = Respell(r.JSON, w.names, nil)
	}
	r.JSON = w.Schema.withoutFractions(r.JSON)
	return w.schemaError(r, before)
}

// withoutFractions applies Field.withoutFraction to all fields of a record.
func (s Schema) withoutFractions(record []byte) []byte {
	fields := make(map[string]Field, len(s))
	for _, c := range s {
		fields[c.Name] = c.field()
	}

	members := membersOf(record)
	for i, m := range members {
		if f := fields[string(m.name)]; f.Type == "integer" {
			members[i].value = f.rewrite(m.value, m.value, f.withoutFraction)
		}
	}
	return members.appendTo(nil)
}

func (s scope) schemaError(r *Row, before []byte) error {
	if err := s.Schema.Check(r.JSON, before); err != nil {
		return s.Errorf(ErrInvalid, "the record %s: %w", FormatKey(r.key), err)
	}
	return nil
}

// SetSchema makes all later writes obey a schema, which may be nil. unchecked becomes Spec.Unchecked.
//
// To tighten a schema, set it as unchecked, then read all records, and then set it as checked (rule T60). The caller
// must exclude other changes of the schema meanwhile.
func (t *Table) SetSchema(ctx context.Context, run Runner, schema Schema, unchecked bool) error {
	return t.redefine(ctx, run, func(s *stored) {
		s.Schema = schema
		s.SchemaUnchecked = unchecked && schema != nil
	})
}

// Fence returns once all transactions that have used the table so far have committed, or can no longer commit.
func (t *Table) Fence(ctx context.Context, run Runner) error {
	return t.redefine(ctx, run, func(s *stored) { s.LastID++ })
}

// redefine changes the stored definition and its copies.
func (t *Table) redefine(ctx context.Context, run Runner, change func(*stored)) error {
	err := run.Transact(ctx, func(tx txn.Tx) error {
		d, err := t.load(tx)
		if err != nil {
			return err
		}
		next := d.edit()
		change(next)
		return t.store(tx, next)
	})
	if err != nil {
		return err
	}
	return t.refreshCopies(ctx, run)
}
