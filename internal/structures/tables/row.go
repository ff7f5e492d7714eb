package tables

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/tuple"
)

// Row is a record. Its key and its index entries are always derived from its JSON.
type Row struct {
	JSON   []byte
	Record any // the result of Mapping.Decode for the JSON; nil if the handle has no mapping
	// Warning is set if a query for a zero value has selected the row although it lacks the field.
	Warning string
	key     []byte      // the packed primary key
	readAs  *definition // the definition under which the row was read
}

// Key returns the primary key of a row that was read.
func (r *Row) Key() tuple.Tuple { return unpacked(r.key) }

// Compare compares a field of a row that was read with a JSON value, as an index would. ok is false unless the table
// declares the field, and both values have its type.
func (r *Row) Compare(name string, value []byte) (order int, ok bool) {
	fields := r.readAs.spec.TypedFields()
	i := slices.IndexFunc(fields, func(f Field) bool { return f.Name == name && !f.Array })
	at, err := lookup(bytes.TrimSpace(r.JSON), name)
	if i < 0 || err != nil || at.raw == nil {
		return 0, false
	}
	a, errA := fields[i].decode(at.raw)
	b, errB := fields[i].decode(value)
	return bytes.Compare(tuple.MustPack(a), tuple.MustPack(b)), errA == nil && errB == nil
}

// scope is a table with the definition that applies to one operation.
type scope struct {
	*Table
	*definition
	// writing is set in the write of a user, who may lack the permission to read other partitions.
	writing bool
}

// usualKeyBytes is room for most keys, so that they are built without growing, and on the stack if they are temporary.
const usualKeyBytes = 64

// pack appends the packed values of fields of a row, and reports whether a sparse index leaves them out.
func (t *Table) pack(b []byte, r *Row, fields []Field, sparse bool) (_ []byte, omitted bool, err error) {
	for _, f := range fields {
		start := len(b)
		if c := t.codec(f); c != nil && r.Record != nil {
			b, err = tuple.Append(b, c.Of(r.Record))
		} else {
			b, err = f.appendIn(b, r.JSON)
		}
		if err != nil {
			return nil, false, err
		}
		omitted = omitted || sparse && f.empty(b[start:])
	}
	return b, omitted, nil
}

// packKey returns the packed values of the fields of a row's primary key.
func (t *Table) packKey(r *Row, key []Field) ([]byte, error) {
	packed, _, err := t.pack(make([]byte, 0, usualKeyBytes), r, key, false)
	return packed, err
}

// rowEntries returns the keys of a row's entries in an index, in ascending order. There is one, unless the index is
// sparse or has an array. Its error says why the row cannot be in the index.
func (t *Table) rowEntries(r *Row, x *index) ([][]byte, error) {
	entries, err := t.indexValues(r, &x.Index)
	if err != nil && x.State == Building {
		return nil, fmt.Errorf("%w (unfinished index %q)", err, x.Name)
	} else if err != nil {
		return nil, fmt.Errorf("%w (index %q)", err, x.Name)
	}

	for i, values := range entries {
		entries[i] = x.entries.place(append(values, r.key...))
		if n := len(entries[i]); n > maxKeyBytes {
			return nil, fmt.Errorf("the entry of the index %q has %d bytes, and the limit is %d", x.Name, n, maxKeyBytes)
		}
	}
	return entries, nil
}

// belongsAt reports whether an entry is among the storedEntries of a row. A list asks this for each of its rows, so it
// builds no entry unless the index has an array.
func (t *Table) belongsAt(r *Row, x *index, entry []byte) bool {
	if r == nil || x.ArrayField() >= 0 {
		return hasEntry(t.storedEntries(r, x), entry)
	}
	values, omitted, err := t.pack(make([]byte, 0, usualKeyBytes), r, x.Fields, x.Sparse)
	return err == nil && !omitted && x.entries.holds(entry, append(values, r.key...))
}

// storedEntries returns the entries that a stored row should have, and none if the row is nil or cannot be in the index.
func (t *Table) storedEntries(r *Row, x *index) [][]byte {
	if r == nil {
		return nil
	}
	entries, _ := t.rowEntries(r, x)
	return entries
}

func hasEntry(sorted [][]byte, entry []byte) bool {
	_, found := slices.BinarySearchFunc(sorted, entry, bytes.Compare)
	return found
}

// entriesOf returns a row's entries in each index, after checking that the row and its entries can be stored.
func (s scope) entriesOf(r *Row, indexes []*index) (entries [][][]byte, err error) {
	if err := checkKeyLen(s.records().place(r.key)); err != nil {
		return nil, err
	}
	entries = make([][][]byte, len(indexes))
	for i, x := range indexes {
		if entries[i], err = s.rowEntries(r, x); err != nil {
			return nil, err
		}
	}
	return entries, nil
}

func checkKeyLen(key []byte) error {
	if len(key) > maxKeyBytes {
		return fmt.Errorf("the primary key has %d bytes, and the limit is %d", len(key), maxKeyBytes)
	}
	return nil
}

// recordKey returns the stored key of the record that an entry refers to, or nil if the entry is malformed.
func (s scope) recordKey(x *index, entry []byte) []byte {
	if _, key, _ := tuple.Cut(x.entries.logical(entry), len(x.Fields)); len(key) > 0 {
		return s.records().place(key)
	}
	return nil
}

// opaqueField returns one of the fields that this handle cannot read, or "".
func (s scope) opaqueField(fields []Field) string {
	for _, f := range fields {
		if slices.Contains(s.Opaque, f.Name) && !f.Array && s.codec(f) == nil {
			return f.Name
		}
	}
	return ""
}

// checkWritable returns an error unless the table accepts writes, and this handle can derive the key and all entries of a record.
func (s scope) checkWritable() error {
	if s.Moving {
		return s.Errorf(ErrMismatch, "%w", ErrMoving)
	}
	name := s.opaqueField(s.spec.Key)
	for i := 0; name == "" && i < len(s.live); i++ {
		name = s.opaqueField(s.live[i].Fields)
	}
	if name != "" {
		return s.Errorf(ErrMismatch, "a Go program decodes the indexed field %q in its own way, so only programs with that field can write", name)
	}
	return nil
}

var errNotObject = errors.New("the value is not a JSON object")

// decodeJSON returns a row without its key.
func (t *Table) decodeJSON(value []byte) (r *Row, err error) {
	if !bytes.HasPrefix(bytes.TrimSpace(value), []byte("{")) {
		return nil, errNotObject
	}
	r = &Row{JSON: value}
	if t.mapping != nil {
		r.Record, err = t.mapping.Decode(value)
	} else if !rawjson.Valid(value) {
		err = errNotObject
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// Decode returns a new Row.Record for the JSON of a row.
func (t *Table) Decode(value []byte) (any, error) { return t.mapping.Decode(value) }

// Encode returns the row that a Go program's record is stored as. record has the type of Row.Record.
func (t *Table) Encode(record any) (*Row, error) {
	b, err := exactjson.Marshal(record)
	if err != nil {
		return nil, t.Errorf(ErrInvalid, "%w", err)
	}
	r, err := t.decodeJSON(b)
	if err != nil {
		return nil, t.Errorf(ErrInvalid, "the record could not be read back: %w", err)
	}
	for _, f := range t.mapping.Spec.Key {
		// Otherwise records with different keys could overwrite each other.
		if given, stored := t.codec(f).Of(record), t.codec(f).Of(r.Record); !sameElement(given, stored) {
			return nil, t.Errorf(ErrInvalid, "JSON changes the key field %q from %#v to %#v", f.Name, given, stored)
		}
	}
	for _, x := range t.mapping.Spec.Indexes {
		for _, f := range x.Fields {
			c := t.codec(f)
			if c != nil && f.empty(tuple.MustPack(c.Of(r.Record))) && !f.empty(tuple.MustPack(c.Of(record))) {
				return nil, t.Errorf(ErrInvalid, "JSON drops the field %q of the index %q", f.Name, x.Name)
			}
		}
	}
	return r, nil
}

// NewRow returns the row for a record that is given as JSON, which it copies. A handle with a mapping uses Encode
// instead.
func (t *Table) NewRow(record []byte) (*Row, error) {
	text := bytes.NewBuffer(make([]byte, 0, len(record)))
	if _, compact := rawjson.Check(record); compact {
		text.Write(record)
	} else if err := json.Compact(text, record); err != nil {
		return nil, t.Errorf(ErrInvalid, "the record is not valid JSON: %w", err)
	}

	switch {
	case text.Bytes()[0] != '{':
		return nil, t.Errorf(ErrInvalid, "the record is not a JSON object")
	case !utf8.Valid(record):
		return nil, t.Errorf(ErrInvalid, "the record is not valid UTF-8")
	}
	return &Row{JSON: text.Bytes()}, nil
}

// checkGiven checks a record for a handle without a mapping, and refuses one that would get unexpected keys.
// It rewrites a record where encoding/json would otherwise read other values than the indexes, or none.
func (s scope) checkGiven(r *Row) error {
	check := func(fields []Field, required bool) error {
		for _, f := range fields {
			at, _ := lookup(r.JSON, f.Name) // entriesOf reports the errors
			if required && at.raw == nil && f.Missing == Zero {
				return fmt.Errorf("the record lacks the key field %q", f.Name)
			}
			if f.Type == "integer" {
				r.JSON = f.rewrite(r.JSON, at.raw, f.withoutFraction)
			}
			if at.ambiguous {
				settled := f.settle(r.JSON)
				if settled == nil {
					return fmt.Errorf("the record has the field %q twice, if case is ignored", f.Name)
				}
				r.JSON = settled
			}
		}
		return nil
	}
	err := check(s.spec.Key, true)
	for i := 0; err == nil && i < len(s.live); i++ {
		err = check(s.live[i].Fields, false)
	}
	return err
}

// decode returns the row of a stored value, wherever that is stored.
func (s scope) decode(value []byte) (*Row, error) {
	r, err := s.decodeJSON(value)
	if err == nil {
		r.readAs = s.definition
		r.key, err = s.packKey(r, s.spec.Key)
	}
	return r, err
}

// decodeAt decodes the value that was read at a stored key. It fails with ErrNotFound or a *RecordError.
func (s scope) decodeAt(key, value []byte) (*Row, error) {
	logical := s.records().logical(key)
	if value == nil {
		return nil, &notFoundError{s.name, logical}
	}
	r, err := s.decodeJSON(value)
	if err == nil {
		err = s.checkKey(r, logical)
	}
	if err != nil {
		return nil, &RecordError{s.name, key, err}
	}

	r.readAs = s.definition
	r.key = logical
	return r, nil
}

// checkKey returns an error if the fields of a row have another primary key. A handle that cannot read all of them
// cannot tell.
func (s scope) checkKey(r *Row, key []byte) error {
	if s.opaqueField(s.spec.Key) != "" {
		return nil
	}
	own, _, err := s.pack(make([]byte, 0, usualKeyBytes), r, s.spec.Key, false)
	if err == nil && !bytes.Equal(own, key) {
		err = fmt.Errorf("its primary key is %s", FormatKey(bytes.Clone(own))) // the copy lets own stay on the stack
	}
	return err
}

// rowAt is decodeAt for callers that treat a bad record like a missing one. If a record is valid, but the writer's
// Mapping.Decode refuses it, its index entries are valid too. The writer then gets the row without a Record.
func (s scope) rowAt(key, value []byte) *Row {
	if value == nil {
		return nil
	}
	r, err := s.decodeAt(key, value)
	if err != nil && s.writing && s.mapping != nil {
		s.Table = s.WithMapping(nil)
		return s.rowAt(key, value)
	}
	return r
}

// unpacked decodes a key that this package has packed.
func unpacked(key []byte) tuple.Tuple {
	elements, _ := tuple.Unpack(key)
	return elements
}
