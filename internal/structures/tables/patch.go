package tables

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/txn"
)

// Patch updates a record with a JSON merge patch (RFC 7386). It matches the names of declared fields as lookup does,
// so the patch {"email":null} removes the member "Email" if that is what an index has read.
func (t *Table) Patch(tx txn.Tx, key []any, patch *Row) (*Row, error) {
	return t.Update(tx, key, func(old *Row) (*Row, error) {
		merged, err := old.spec.mergePatch(old.JSON, patch.JSON, nil)
		if err != nil {
			return nil, t.Errorf(ErrInvalid, "%w", err)
		}
		return t.NewRow(merged)
	})
}

// ReplaceFields updates a record by setting each member of fields to exactly its value there. Unlike Patch, it does not
// merge nested objects, and it stores a null instead of removing the member. It matches names as Patch does.
func (t *Table) ReplaceFields(tx txn.Tx, key []any, fields *Row) (*Row, error) {
	return t.Update(tx, key, func(old *Row) (*Row, error) {
		members := readObject(old.JSON)
		changes := readObject(fields.JSON)
		result := members
		for _, change := range changes {
			result = append(result, member{old.spec.spelling(nil, change.name, members, changes), change.value})
		}
		return t.NewRow(result.sorted().appendTo(nil))
	})
}

// maxPatchDepth bounds the work of mergePatch, which decodes a nested object again at each level.
const maxPatchDepth = 32

// mergePatch applies a compact patch to the value at a path in a record. It returns nil if the patch removes the value.
// Numbers keep their text.
func (s *Spec) mergePatch(target, patch []byte, path [][]byte) ([]byte, error) {
	switch {
	case string(patch) == "null":
		return nil, nil
	case patch[0] != '{':
		return patch, nil
	case len(path) == maxPatchDepth:
		return nil, fmt.Errorf(`the field "set" has more than %d levels of objects`, maxPatchDepth)
	}

	members := readObject(target) // a target that is not an object has no members, so the patch replaces it
	changes := readObject(patch)
	result := members
	for _, change := range changes {
		name := s.spelling(path, change.name, members, changes)
		merged, err := s.mergePatch(members.get(name), change.value, append(path, name))
		if err != nil {
			return nil, err
		}
		result = append(result, member{name, merged})
	}
	return result.sorted().appendTo(make([]byte, 0, len(target)+len(patch))), nil
}

// spelling returns the name of the member that a name in a patch refers to. That is usually the name itself. But if the
// name matches one declared field, and the record has that field in another case that the patch does not use, it is the
// record's spelling. members and changes are the objects at path in the record and in the patch.
func (s *Spec) spelling(path [][]byte, name []byte, members, changes object) []byte {
	if members.get(name) != nil {
		return name
	}
	// This shortcut is only for small objects, because a search for each name of a patch takes quadratic time.
	alike := func(m member) bool { return bytes.EqualFold(m.name, name) }
	if len(members) <= 32 && !slices.ContainsFunc(members, alike) {
		return name
	}

	// Find how the definition spells the name at this path.
	var declared [][]byte
	for _, field := range s.Names() {
		parts := bytes.Split([]byte(field), []byte("."))
		if len(parts) > len(path) && slices.EqualFunc(parts[:len(path)+1], append(path, name), bytes.EqualFold) {
			declared = append(declared, parts[len(path)])
		}
	}
	declared = slices.CompactFunc(declared, bytes.Equal)
	if len(declared) != 1 {
		return name
	}

	// Among the record's spellings, prefer the declared one.
	for _, m := range append(object{{declared[0], members.get(declared[0])}}, members...) {
		if m.value != nil && alike(m) && changes.get(m.name) == nil {
			return m.name
		}
	}
	return name
}

// member is a member of a JSON object, with its name decoded. A nil value stands for its removal.
type member struct{ name, value []byte }

// object has the members of a JSON object.
type object []member

// usualMembers is room for the members of most records and patches.
const usualMembers = 8

// readObject returns the sorted members of a valid JSON value, if that is an object.
func readObject(value []byte) object {
	if !bytes.HasPrefix(bytes.TrimSpace(value), []byte("{")) {
		return nil
	}
	o := make(object, 0, usualMembers)
	for name, value := range rawjson.Members(value) {
		o = append(o, member{name, value})
	}
	return o.sorted()
}

// sorted orders the members by name in place, and keeps only the last one with each name.
func (o object) sorted() object {
	slices.Reverse(o) // CompactFunc keeps the first
	slices.SortStableFunc(o, func(a, b member) int { return bytes.Compare(a.name, b.name) })
	return slices.CompactFunc(o, func(a, b member) bool { return bytes.Equal(a.name, b.name) })
}

// get returns the value of a member of a sorted object, or nil.
func (o object) get(name []byte) []byte {
	i, found := slices.BinarySearchFunc(o, name, func(m member, name []byte) int { return bytes.Compare(m.name, name) })
	if !found {
		return nil
	}
	return o[i].value
}

// appendTo appends the object's JSON.
func (o object) appendTo(b []byte) []byte {
	b = append(b, '{')
	for _, m := range o {
		if m.value != nil {
			b = append(rawjson.AppendQuoted(b, string(m.name)), ':')
			b = append(append(b, m.value...), ',')
		}
	}
	return append(bytes.TrimSuffix(b, []byte(",")), '}')
}
