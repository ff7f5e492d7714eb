package table

import (
	"bytes"
	"encoding/json"
	"strings"
)

// keepUnknown returns the JSON of an updated row, with the fields of the old row that T does not have. Otherwise an
// older program would erase the fields that a newer one has added.
func (t *Table[T]) keepUnknown(old, updated *row[T]) []byte {
	known, err := json.Marshal(&old.record)
	if err != nil {
		return updated.json
	}
	merged := mergeJSON(old.json, known, updated.json)
	if bytes.Equal(merged, updated.json) {
		return merged
	}
	// An UnmarshalJSON method may read fields that are never written, such as former names. They must not undo the update.
	if r, err := t.decode(merged); err == nil {
		if again, err := json.Marshal(&r.record); err == nil && bytes.Equal(again, updated.json) {
			return merged
		}
	}
	return updated.json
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
	for name, value := range s {
		if k[name] != nil && u[name] != nil {
			u[name] = mergeJSON(value, k[name], u[name])
		} else if !names[strings.ToLower(name)] {
			u[name] = value
		}
	}
	merged, _ := json.Marshal(u) // all members are valid JSON
	return merged
}

// objectOf returns nil for other kinds of values.
func objectOf(value []byte) (o object) {
	if json.Unmarshal(value, &o) != nil {
		return nil
	}
	return o
}

// hasField reports whether a JSON object has a field other than null. Like package json, it ignores case.
func hasField(value []byte, path string) bool {
	first, rest, nested := strings.Cut(path, ".")
	for name, member := range objectOf(value) {
		if strings.EqualFold(name, first) && string(member) != "null" && (!nested || hasField(member, rest)) {
			return true
		}
	}
	return false
}
