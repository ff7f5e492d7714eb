package tables

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/locuskv/locus/txn"
)

// Patch is Update with a JSON merge patch (RFC 7386). The fields of the key and of the indexes are matched as in lookup,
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

// maxPatchDepth bounds the work of mergePatch, which decodes a nested object again at each level.
const maxPatchDepth = 32

type object = map[string]json.RawMessage

// mergePatch applies a compact patch to the value at a path in a record. Numbers keep their text.
func (s *Spec) mergePatch(target, patch json.RawMessage, path []string) (json.RawMessage, error) {
	var changes, members object
	if patch[0] != '{' {
		return patch, nil
	}
	if json.Unmarshal(patch, &changes) != nil || len(path) == maxPatchDepth {
		return nil, fmt.Errorf(`the field "set" has more than %d levels of objects`, maxPatchDepth)
	}
	if json.Unmarshal(target, &members) != nil || members == nil { // the patch replaces what is not an object
		members = make(object)
	}
	for name, change := range changes {
		if members[name] == nil {
			name = s.spelling(path, name, members, changes)
		}
		merged, err := s.mergePatch(members[name], change, append(path, name))
		if err != nil {
			return nil, err
		}
		if members[name] = merged; string(change) == "null" {
			delete(members, name)
		}
	}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false) // the escapes would change the text of the record
	err := encoder.Encode(members)
	return b.Bytes(), err
}

// spelling returns the member that a name in a patch stands for. That is the name itself, unless it matches one declared
// field, which the record spells in another case that the patch does not use.
func (s *Spec) spelling(path []string, name string, members, changes object) string {
	var declared []string
	for _, f := range s.Fields() {
		parts := strings.Split(f.Name, ".")
		if len(parts) > len(path) && slices.EqualFunc(parts[:len(path)+1], append(path, name), strings.EqualFold) {
			declared = append(declared, parts[len(path)])
		}
	}
	if declared = slices.Compact(declared); len(declared) == 1 {
		for _, member := range append(declared, slices.Sorted(maps.Keys(members))...) {
			if strings.EqualFold(member, name) && members[member] != nil && changes[member] == nil {
				return member
			}
		}
	}
	return name
}
