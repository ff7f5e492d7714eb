package table

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/structures/tables"
)

// keepUnknown returns the JSON of an updated row, with the fields of the old row that T does not have. Otherwise an
// older program would erase the fields that a newer one has added.
func keepUnknown[T any](old, updated *tables.Row) []byte {
	known, err := json.Marshal(old.Record)
	if err != nil {
		return updated.JSON
	}
	merged := mergeJSON(old.JSON, known, updated.JSON)
	if bytes.Equal(merged, updated.JSON) {
		return merged
	}
	// An UnmarshalJSON method may read fields that are never written, such as former names. They must not undo the update.
	if record, err := decode[T](merged); err == nil {
		if again, err := json.Marshal(record); err == nil && bytes.Equal(again, updated.JSON) {
			return merged
		}
	}
	return updated.JSON
}

type object map[string]json.RawMessage

// mergeJSON applies the difference between known and updated to stored, of which known is the part that a program sees.
func mergeJSON(stored, known, updated []byte) []byte {
	if bytes.Equal(stored, known) {
		return updated
	}
	if bytes.Equal(known, updated) {
		return stored
	}
	s, k, u := objectOf(stored), objectOf(known), objectOf(updated)
	if s == nil || k == nil || u == nil {
		return updated
	}
	names := make(map[string]bool) // in lower case, because package json ignores case when it matches fields
	for _, o := range []object{k, u} {
		for name := range o {
			names[strings.ToLower(name)] = true
		}
	}
	kept := make(map[string]bool)
	for name := range u {
		kept[strings.ToLower(name)] = s[name] != nil
	}
	variants := make(object) // members that differ only in case from one that the program reads
	for name, value := range s {
		if k[name] != nil && u[name] != nil {
			u[name] = mergeJSON(value, k[name], u[name])
		} else if !names[strings.ToLower(name)] {
			u[name] = value
		} else if k[name] == nil && u[name] == nil && kept[strings.ToLower(name)] {
			variants[name] = value
		}
	}
	merged, _ := json.Marshal(u) // all members are valid JSON
	if len(variants) > 0 {       // they go first, because package json takes the last match
		first, _ := json.Marshal(variants)
		return slices.Concat(first[:len(first)-1], []byte(","), merged[1:])
	}
	return merged
}

// objectOf returns nil for other kinds of values.
func objectOf(value []byte) (o object) {
	if json.Unmarshal(value, &o) != nil {
		return nil
	}
	return o
}
