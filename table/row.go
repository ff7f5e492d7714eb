package table

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/locuskv/locus/tuple"
)

// row is a record as it is stored. Its key and its index entries are always derived from the decoded JSON.
type row[T any] struct {
	record T
	json   []byte
	key    []byte
}

func (r *row[T]) values(fields []field) tuple.Tuple {
	values := make(tuple.Tuple, len(fields))
	for i, f := range fields {
		values[i] = f.of(reflect.ValueOf(&r.record).Elem())
	}
	return values
}

// entry returns the key of the row's entry in an index, or nil if the row is nil or the index leaves it out.
func (r *row[T]) entry(x liveIndex) []byte {
	if r == nil {
		return nil
	}
	values := r.values(x.fields)
	for i, f := range x.fields {
		if x.Sparse && f.empty(values[i]) {
			return nil
		}
	}
	return slices.Concat(x.prefix(), tuple.MustPack(values...), r.key)
}

// checkSize checks that the row's key and index entries can be stored.
func (r *row[T]) checkSize(indexes []liveIndex) error {
	if len(r.key) > maxKeyBytes {
		return fmt.Errorf("the primary key has %d bytes, and the limit is %d", len(r.key), maxKeyBytes)
	}
	for _, x := range indexes {
		if n := len(r.entry(x)); n > maxKeyBytes {
			return fmt.Errorf("the entry of the index %q has %d bytes, and the limit is %d", x.Name, n, maxKeyBytes)
		}
	}
	return nil
}

// encode returns the row that a record is stored as.
func (t *Table[T]) encode(record T) (*row[T], error) {
	b, err := json.Marshal(&record)
	if err != nil {
		return nil, t.errorf(ErrInvalid, "%w", err)
	}
	r, err := t.decode(b)
	if err != nil {
		return nil, t.errorf(ErrInvalid, "the record could not be read back: %w", err)
	}
	given := reflect.ValueOf(&record).Elem()
	for i, stored := range r.values(t.key) {
		// Otherwise records with different keys could overwrite each other.
		if f := t.key[i]; !sameElement(f.of(given), stored) {
			return nil, t.errorf(ErrInvalid, "JSON changes the key field %q from %#v to %#v", f.name, f.of(given), stored)
		}
	}
	for _, x := range t.indexes {
		for i, stored := range r.values(x.fields) {
			if f := x.fields[i]; f.empty(stored) && !f.empty(f.of(given)) {
				return nil, t.errorf(ErrInvalid, "JSON drops the field %q of the index %q", f.name, x.Name)
			}
		}
	}
	return r, nil
}

func (t *Table[T]) decode(value []byte) (*row[T], error) {
	if !bytes.HasPrefix(bytes.TrimSpace(value), []byte("{")) {
		return nil, errors.New("the value is not a JSON object")
	}
	r := &row[T]{json: value}
	if err := json.Unmarshal(value, &r.record); err != nil {
		return nil, err
	}
	r.key = tuple.MustPack(r.values(t.key)...)
	return r, nil
}

// decodeAt decodes the value that was read at a key. It fails with ErrNotFound or a *RecordError.
func (t *Table[T]) decodeAt(key, value []byte) (*row[T], error) {
	if value == nil {
		return nil, t.errorf(ErrNotFound, "%s", formatKey(key))
	}
	r, err := t.decode(value)
	if err == nil && !bytes.Equal(r.key, key) {
		err = fmt.Errorf("its primary key is %s", formatKey(r.key))
	}
	if err != nil {
		return nil, &RecordError{t.name, key, err}
	}
	return r, nil
}
