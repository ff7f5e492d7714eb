package app

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/internal/coder"
)

// Definition defines a table. It names fields by their JSON names, such as "id". An index on a slice has an entry for
// each element. A path into a field that holds JSON needs a type, as in "meta.city:string?".
//
// The fields of the table follow from its struct, and Locus refuses a write with another field or type:
//
//	string, bool, float64, float32   the type of that name
//	int, uint8 and so on             integer
//	time.Time                        time
//	[]byte                           bytes
//	a type with MarshalText          string
//	a slice of these                 an array
//	any other type                   json
//
// Pointers, slices, maps, interfaces and fields with omitempty or omitzero are optional, unless they are in Key or
// Required.
//
// If all fields of Key have types, as in "id:integer", the records can have any fields. The fields of indexes then
// need types too, as in "buyer:string?" or "tags[]:string".
type Definition struct {
	Key       []string `json:"key"`
	Partition string   `json:"partition"` // the name of the key's first field; if empty, the table stays in one range
	Indexes   []Index  `json:"indexes"`
	Required  []string `json:"required"` // the names of the fields that a write must not leave missing or null
	TTL       string   `json:"ttl"`      // the default time to live, such as "30d", or "per-record"
}

// Index defines a secondary index.
type Index struct {
	Name   string   `json:"name"`
	Fields []string `json:"fields"`
	Unique bool     `json:"unique"`
	Sparse bool     `json:"sparse"` // leaves out the records in which one of the fields is missing
}

// Table is a table with records of type T. Its writes also update its indexes, and return a *Refusal for a duplicate.
type Table[T any] struct {
	name, ttl string
	key       []string
}

// NewTable declares a table.
func NewTable[T any](name string, d Definition) Table[T] {
	fields := slices.Concat(d.Key, d.Required)
	for _, x := range d.Indexes {
		fields = append(fields, x.Fields...)
	}
	for _, field := range fields {
		path, _, _ := strings.Cut(field, ":")
		if !coder.HasField(reflect.TypeFor[T](), strings.TrimSuffix(path, "[]")) {
			panic("locus guest: table " + name + ": " +
				coder.TypeName[T]() + " has no field with the JSON name " + path)
		}
	}

	var columns []string
	if slices.ContainsFunc(d.Key, func(field string) bool { return !strings.Contains(field, ":") }) {
		columns = coder.Columns(reflect.TypeFor[T](), slices.Concat(d.Key, d.Required))
		if columns == nil {
			panic("locus guest: table " + name + ": the key needs types, as in \"id:integer\", because " +
				coder.TypeName[T]() + " is not a struct that is encoded by its fields")
		}
		d.Required = nil
	}

	declared["tables"] = append(declared["tables"], struct {
		Name   string   `json:"name"`
		Fields []string `json:"fields,omitempty"`
		Definition
	}{name, columns, d})
	return Table[T]{name: ":" + name, key: d.Key}
}

// WithTTL returns a handle whose writes give records a time to live.
func (t Table[T]) WithTTL(ttl time.Duration) Table[T] {
	t.ttl = ttl.String()
	return t
}

// Get returns the record with a primary key, or nil.
func (t Table[T]) Get(tx txn.Reader, key ...any) (*T, error) {
	return do[*T](operation{"op": "table.get", "table": t.name, "key": key})
}

// GetMany returns the record, or nil, for each primary key.
func (t Table[T]) GetMany(tx txn.Reader, keys ...[]any) ([]*T, error) {
	return t.GetManyBy(tx, "", keys...)
}

// GetBy returns the record with these values in a unique index, or nil.
func (t Table[T]) GetBy(tx txn.Reader, index string, values ...any) (*T, error) {
	return do[*T](operation{"op": "table.get", "table": t.name, "index": index, "key": values})
}

// GetManyBy returns what GetBy does for each list of values.
func (t Table[T]) GetManyBy(tx txn.Reader, index string, keys ...[]any) ([]*T, error) {
	keys = append([][]any{}, keys...)
	return do[[]*T](operation{"op": "table.get_many", "table": t.name, "index": index, "keys": keys})
}

// Insert adds a record whose primary key is not taken.
func (t Table[T]) Insert(tx txn.Tx, record T) error {
	return t.add("table.insert", &record)
}

// Put adds or replaces a record. It keeps the stored fields that T lacks, because they may belong to later code that
// was rolled back, or wait for a migration. In a migration of this table, it keeps those that the migration's own row
// type lacks, and so removes the old fields that the migration has read.
func (t Table[T]) Put(tx txn.Tx, record T) error {
	text, err := coder.JSON[*T]().Encode(&record)
	if err != nil {
		return err
	}

	// Take the primary key from the encoded record. The name of a key field may be a path with dots.
	var key []json.RawMessage
	for _, field := range t.key {
		value := text
		for name := range strings.SplitSeq(strings.Split(field, ":")[0], ".") {
			value = rawjson.ObjectOf(value)[name]
		}
		key = append(key, value)
	}

	// An error of the get is ignored, because the put reports it too.
	stored, _ := do[json.RawMessage](operation{"op": "table.get", "table": t.name, "key": key})
	kept, ok := text, false
	if migrating.table == t.name {
		kept, ok = migrating.keep(stored, text)
	}
	if !ok { // a row that is already converted may not fit the migration's row type
		kept, _ = keepUnread[T](stored, text)
	}
	return t.add("table.put", json.RawMessage(kept))
}

// keepUnread returns an updated record with the stored fields that the type Read lacks, and whether Read fits the stored
// record.
func keepUnread[Read any](stored, updated []byte) (_ []byte, fits bool) {
	old, err := coder.JSON[*Read]().Decode(stored)
	if err != nil || old == nil {
		return updated, false
	}
	return rawjson.KeepUnknown[Read](stored, old, updated), true
}

// add runs an insert or a put.
func (t Table[T]) add(op string, record any) error {
	migrating.copied = migrating.copied || migrating.table != t.name
	return exec(operation{"op": op, "table": t.name, "record": record, "ttl": t.ttl})
}

// ReplaceFields gives some fields exactly these values. It returns the new record, or a *Refusal if there is none.
func (t Table[T]) ReplaceFields(tx txn.Tx, fields map[string]any, key ...any) (T, error) {
	return do[T](operation{"op": "table.replace_fields", "table": t.name, "key": key, "set": fields, "ttl": t.ttl})
}

// Update is like ReplaceFields, but applies a JSON merge patch: maps and structs are merged, and nil removes a field.
func (t Table[T]) Update(tx txn.Tx, set map[string]any, key ...any) (T, error) {
	return do[T](operation{"op": "table.update", "table": t.name, "key": key, "set": set, "ttl": t.ttl})
}

// Delete removes a record, and reports whether there was one.
func (t Table[T]) Delete(tx txn.Tx, key ...any) (bool, error) {
	return do[bool](operation{"op": "table.delete", "table": t.name, "key": key})
}
