package tables

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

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
		changes := object{}
		members := object{}
		changes.read(fields.JSON)
		members.read(old.JSON)
		for name, value := range changes {
			members[old.spec.spelling(nil, name, members, changes)] = value
		}
		return t.NewRow(members.appendTo(nil))
	})
}

// maxPatchDepth bounds the work of mergePatch, which decodes a nested object again at each level.
const maxPatchDepth = 32

// object has the members of a JSON object by their names.
type object map[string]json.RawMessage

// mergePatch applies a compact patch to the value at a path in a record. Numbers keep their text.
func (s *Spec) mergePatch(target, patch json.RawMessage, path []string) (json.RawMessage, error) {
	if patch[0] != '{' {
		return patch, nil
	}
	if len(path) == maxPatchDepth {
		return nil, fmt.Errorf(`the field "set" has more than %d levels of objects`, maxPatchDepth)
	}

	changes := object{}
	members := object{}
	changes.read(patch)
	members.read(target) // a target that is not an object has no members, so the patch replaces it
	for name, change := range changes {
		name = s.spelling(path, name, members, changes)
		merged, err := s.mergePatch(members[name], change, append(path, name))
		if err != nil {
			return nil, err
		}
		members[name] = merged
		if string(change) == "null" {
			delete(members, name)
		}
	}
	return members.appendTo(make([]byte, 0, len(target)+len(patch))), nil
}

// read adds the members of a valid JSON value, if that is an object.
func (o object) read(value []byte) {
	if bytes.HasPrefix(bytes.TrimSpace(value), []byte("{")) {
		for name, member := range rawjson.Members(value) {
			o[string(name)] = member
		}
	}
}

// hasFolded reports whether the object has a member with the name, if case is ignored.
func (o object) hasFolded(name string) bool {
	for member := range o {
		if strings.EqualFold(member, name) {
			return true
		}
	}
	return false
}

func (o object) names() []string {
	names := slices.AppendSeq(make([]string, 0, len(o)), maps.Keys(o))
	slices.Sort(names)
	return names
}

// appendTo appends the object's JSON, with its members sorted by name.
func (o object) appendTo(b []byte) []byte {
	b = append(b, '{')
	for _, name := range o.names() {
		b = append(rawjson.AppendQuoted(b, name), ':')
		b = append(append(b, o[name]...), ',')
	}
	return append(bytes.TrimSuffix(b, []byte(",")), '}')
}

// spelling returns the name of the member that a name in a patch refers to. That is usually the name itself. But if the
// name matches one declared field, and the record has that field in another case that the patch does not use, it is the
// record's spelling. members and changes are the objects at path in the record and in the patch.
func (s *Spec) spelling(path []string, name string, members, changes object) string {
	if members[name] != nil {
		return name
	}
	// This shortcut is only for small objects, because a search for each name of a patch takes quadratic time.
	if len(members) <= 32 && !members.hasFolded(name) {
		return name
	}

	// Find how the definition spells the name at this path.
	var declared []string
	for _, field := range s.Names() {
		parts := strings.Split(field, ".")
		if len(parts) > len(path) && slices.EqualFunc(parts[:len(path)+1], append(path, name), strings.EqualFold) {
			declared = append(declared, parts[len(path)])
		}
	}
	declared = slices.Compact(declared)

	// Among the record's spellings, prefer the declared one.
	if len(declared) == 1 {
		for _, member := range append(declared, members.names()...) {
			if strings.EqualFold(member, name) && members[member] != nil && changes[member] == nil {
				return member
			}
		}
	}
	return name
}
