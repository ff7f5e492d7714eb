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

	// An UnmarshalJSON method may read fields that are never written, such as former names. Such a field must not undo
	// the update, so use the merged record only if the program reads it as it reads the updated one.
	if bytes.Equal(reading[T](merged), reading[T](updated)) {
		return merged
	}
	return updated
}

// reading returns what T sees of a record, or nil if it cannot decode the record.
func reading[T any](record []byte) (seen []byte) {
	if decoded := new(T); exactjson.Unmarshal(record, decoded) == nil {
		seen, _ = json.Marshal(decoded)
	}
	return seen
}

type object = map[string]json.RawMessage

// mergeJSON returns updated, extended by the parts of stored that the program does not see. known is what the program
// does see: the stored value after it has been decoded and encoded again.
func mergeJSON(stored, known, updated []byte) []byte {
	if bytes.Equal(stored, known) {
		return updated
	}

	storedMembers := ObjectOf(stored)
	knownMembers := ObjectOf(known)
	members := ObjectOf(updated) // becomes the result
	if storedMembers == nil || knownMembers == nil || members == nil {
		// The program reads null as its zero value, which it then writes.
		if string(stored) == "null" || !bytes.Equal(known, updated) {
			return updated
		}
		return mergeUnchanged(stored, known)
	}

	// Both sets have names in lower case, because package json ignores case when it matches fields.
	ofProgram := make(map[string]bool) // the program has a field with this name
	for _, o := range []object{knownMembers, members} {
		for name := range o {
			ofProgram[strings.ToLower(name)] = true
		}
	}
	kept := make(map[string]bool) // the program writes this member in a case that the stored value has too
	for name := range members {
		kept[strings.ToLower(name)] = storedMembers[name] != nil
	}

	variants := make(object) // members that differ only in case from one that the program reads
	for name, value := range storedMembers {
		switch {
		case knownMembers[name] != nil && members[name] != nil: // the member may have unknown parts
			members[name] = mergeJSON(value, knownMembers[name], members[name])
		case !ofProgram[strings.ToLower(name)]:
			members[name] = value
		case knownMembers[name] == nil && members[name] == nil && kept[strings.ToLower(name)]:
			variants[name] = value
		}
	}

	merged, _ := json.Marshal(members) // all members are valid JSON
	if len(variants) > 0 {
		// The variants go first, because package json takes the last match.
		first, _ := json.Marshal(variants)
		return slices.Concat(first[:len(first)-1], []byte(","), merged[1:])
	}
	return merged
}

// mergeUnchanged is mergeJSON for a value other than an object that the program has not changed. It keeps a number or a
// string as it is stored, because the program's type may lack some of its precision.
func mergeUnchanged(stored, known []byte) []byte {
	var elements, knownElements []json.RawMessage
	if json.Unmarshal(stored, &elements) != nil || json.Unmarshal(known, &knownElements) != nil {
		return stored
	}

	for i := range min(len(elements), len(knownElements)) {
		elements[i] = mergeJSON(elements[i], knownElements[i], knownElements[i])
	}
	merged, _ := json.Marshal(elements) // all elements are valid JSON
	return merged
}

// ObjectOf returns the members of a JSON object, or nil if the value is not an object.
func ObjectOf(value []byte) (o object) {
	_ = json.Unmarshal(value, &o)
	return o
}
