package rawjson

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/text/exactjson"
)

// KeepUnknown returns an updated record, with the fields of the stored one that T does not have. Otherwise an
// older program would erase the fields that a newer one has added. decoded is the *T of the stored record.
func KeepUnknown[T any](stored []byte, decoded any, updated []byte) []byte {
	known, err := json.Marshal(decoded)
	if err != nil {
		return updated
	}
	merged := mergeJSON(stored, known, updated)
	if bytes.Equal(merged, updated) {
		return merged
	}
	// An UnmarshalJSON method may read fields that are never written, such as former names. They must not undo the update.
	if record := new(T); exactjson.Unmarshal(merged, record) == nil {
		if again, err := json.Marshal(record); err == nil && bytes.Equal(again, updated) {
			return merged
		}
	}
	return updated
}

type object = map[string]json.RawMessage

// mergeJSON returns updated, with what a program does not see of stored. known is what it does see.
func mergeJSON(stored, known, updated []byte) []byte {
	if bytes.Equal(stored, known) {
		return updated
	}
	s := ObjectOf(stored)
	k := ObjectOf(known)
	u := ObjectOf(updated)
	if s == nil || k == nil || u == nil {
		// The program reads null as its zero value, which it then writes.
		if string(stored) == "null" || !bytes.Equal(known, updated) {
			return updated
		}
		return mergeUnchanged(stored, known)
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

// mergeUnchanged is mergeJSON for a value other than an object that the program has not changed. It keeps a number or a
// string as it is stored, because the program's type may lack some of its precision.
func mergeUnchanged(stored, known []byte) []byte {
	var s, k []json.RawMessage
	if json.Unmarshal(stored, &s) != nil || json.Unmarshal(known, &k) != nil {
		return stored
	}
	for i := range min(len(s), len(k)) {
		s[i] = mergeJSON(s[i], k[i], k[i])
	}
	merged, _ := json.Marshal(s) // all elements are valid JSON
	return merged
}

// ObjectOf returns nil for other kinds of values.
func ObjectOf(value []byte) (o object) {
	_ = json.Unmarshal(value, &o)
	return o
}
