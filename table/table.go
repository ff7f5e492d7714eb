package table

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Primary stands for the primary key where the name of an index is expected.
const Primary = ""

const (
	maxIndexes  = 16   // so that a write stays within the 64 ranges of a transaction
	maxKeyBytes = 4096 // the longest key that Locus stores
	indexSuffix = "-indexes"
)

// Index declares a secondary index.
type Index struct {
	Name string
	// Fields are the JSON names of the indexed fields, in sort order. A nested field is written "address.city".
	Fields []string
	// Unique refuses two records with the same values. Nil counts as a value, unless the index is sparse.
	Unique bool
	// Sparse leaves out a record if any of the fields is nil, or is not a pointer and has its zero value.
	Sparse bool
}

// Table is a program's definition of a table with records of the struct type T. It holds no connection or cache, and is
// safe for concurrent use.
type Table[T any] struct {
	name    string
	key     []field
	indexes []*index
}

// index is a declared index with its fields resolved.
type index struct {
	Index
	fields []field
}

// Define describes a table, given its name and the JSON names of the fields of its primary key. Keys and indexes can
// have fields of the types that package tuple supports, and pointers to them.
func Define[T any](name string, key []string, indexes ...Index) (*Table[T], error) {
	t := &Table[T]{name: name}
	switch record := reflect.TypeFor[T](); {
	case name == "" || strings.HasSuffix(name, indexSuffix):
		return nil, fmt.Errorf("%w: the table name %q is empty or ends with %q", ErrInvalid, name, indexSuffix)
	case record.Kind() != reflect.Struct:
		return nil, t.errorf(ErrInvalid, "the record type %v is not a struct", record)
	case len(indexes) > maxIndexes:
		return nil, t.errorf(ErrInvalid, "%d indexes are declared, and the limit is %d", len(indexes), maxIndexes)
	}
	var err error
	if t.key, err = resolveFields(reflect.TypeFor[T](), key); err != nil {
		return nil, t.errorf(ErrInvalid, "primary key: %w", err)
	}
	for _, declared := range indexes {
		if _, err := t.declared(declared.Name); err == nil || declared.Name == Primary {
			return nil, t.errorf(ErrInvalid, "the index name %q is empty or used twice", declared.Name)
		}
		fields, err := resolveFields(reflect.TypeFor[T](), declared.Fields)
		if err != nil {
			return nil, t.errorf(ErrInvalid, "index %q: %w", declared.Name, err)
		}
		t.indexes = append(t.indexes, &index{declared, fields})
	}
	return t, nil
}

// MustDefine is like Define, but panics on an error. It is meant for package-level variables.
func MustDefine[T any](name string, key []string, indexes ...Index) *Table[T] {
	t, err := Define[T](name, key, indexes...)
	if err != nil {
		panic(err)
	}
	return t
}

// Keyspaces returns the keyspace of the records and that of the indexes. A procedure must declare both.
func (t *Table[T]) Keyspaces() []string { return []string{t.name, t.indexKeyspace()} }

func (t *Table[T]) indexKeyspace() string { return t.name + indexSuffix }

func resolveFields(record reflect.Type, names []string) (fields []field, err error) {
	if len(names) == 0 {
		return nil, errors.New("no fields are given")
	}
	fields = make([]field, len(names))
	for i, name := range names {
		if fields[i], err = resolveField(record, name); err != nil {
			return nil, err
		}
	}
	return fields, nil
}

func (t *Table[T]) declared(name string) (*index, error) {
	i := slices.IndexFunc(t.indexes, func(x *index) bool { return x.Name == name })
	if i < 0 {
		return nil, t.errorf(ErrInvalid, "this program declares no index %q", name)
	}
	return t.indexes[i], nil
}
