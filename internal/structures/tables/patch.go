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
		merged, err := mergePatch(old.JSON, patch.JSON, old.readAs.names, 0)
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
		result := append(members, old.readAs.names.changesTo(members, fields.JSON)...)
		return t.NewRow(result.sorted().appendTo(nil))
	})
}

// maxPatchDepth bounds the work of mergePatch, which decodes a nested object again at each level.
const maxPatchDepth = 32

// mergePatch applies a compact patch to a value at some depth in a record, where the definition has the given names. It
// returns nil if the patch removes the value. Numbers keep their text.
func mergePatch(target, patch []byte, names Names, depth int) ([]byte, error) {
	switch {
	case string(patch) == "null":
		return nil, nil
	case patch[0] != '{':
		return patch, nil
	case depth == maxPatchDepth:
		return nil, fmt.Errorf(`the field "set" has more than %d levels of objects`, maxPatchDepth)
	}

	members := readObject(target) // a target that is not an object has no members, so the patch replaces it
	changes := names.changesTo(members, patch)
	for i, change := range changes {
		var inner Names
		if d := names.find(change.name); d != nil {
			inner = d.inner
		}
		merged, err := mergePatch(members.get(change.name), change.value, inner, depth+1)
		if err != nil {
			return nil, err
		}
		changes[i].value = merged
	}
	return append(members, changes...).sorted().appendTo(make([]byte, 0, len(target)+len(patch))), nil
}

// changesTo returns the members of a patch for an object, each under the name of the member that it refers to. That is
// usually its own name. But if the name matches one declared field, and the object has that field only in other cases,
// it is a spelling of the object that the patch does not use. Among those, the declared one is preferred.
func (n Names) changesTo(members object, patch []byte) object {
	changes := readObject(patch)
	spellings := map[*declared][]byte{}
	for _, m := range members {
		d := n.find(m.name)
		if d == nil || d.ambiguous || changes.get(m.name) != nil {
			continue
		}
		if spellings[d] == nil || d.name == string(m.name) {
			spellings[d] = m.name
		}
	}

	for i, change := range changes {
		if name := spellings[n.find(change.name)]; name != nil && members.get(change.name) == nil {
			changes[i].name = name
		}
	}
	return changes
}

// member is a member of a JSON object, with its name decoded. A nil value stands for its removal.
type member struct{ name, value []byte }

// object has the members of a JSON object.
type object []member

// usualMembers is room for the members of most records and patches.
const usualMembers = 8

// readObject returns the sorted members of a valid JSON value, if that is an object.
func readObject(value []byte) object { return membersOf(value).sorted() }

// membersOf is readObject in the order of the text, and with all repetitions.
func membersOf(value []byte) object {
	if !bytes.HasPrefix(bytes.TrimSpace(value), []byte("{")) {
		return nil
	}
	o := make(object, 0, usualMembers)
	for name, value := range rawjson.Members(value) {
		o = append(o, member{name, value})
	}
	return o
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
