package tables

import (
	"bytes"
	"cmp"
	"strings"
	"unicode"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/txn"
)

// Keys, indexes and required fields ignore case when they match a member of a record to a declared field, as
// encoding/json does. JavaScript code does not ignore case, so the tables of an app store such a member under the
// declared name. Other tables keep the name as it was written, because their programs may read it by that name.

// Names has the names of a definition's fields at one level of a record, each under its folded form.
type Names map[string]*declared

// declared is a field, or an object on the way to one.
type declared struct {
	name      string
	ambiguous bool  // the definition also has the name in another case
	inner     Names // of the fields within it
}

// fold returns the same text for names that differ only in case.
func fold(name string) string {
	return strings.Map(func(c rune) rune { return unicode.ToLower(unicode.ToUpper(c)) }, name)
}

// Names returns the names of all fields that the definition mentions.
func (s Spec) Names() Names {
	names := Names{}
	for _, name := range s.Required {
		names.add(name)
	}
	for _, f := range s.Fields() {
		names.add(f.Name)
	}
	for _, c := range s.Schema {
		names.add(c.Name)
	}
	return names
}

// add adds a name such as address.city.
func (n Names) add(name string) {
	for _, part := range strings.SplitN(name, ".", maxPatchDepth+1) {
		d := cmp.Or(n[fold(part)], &declared{name: part, inner: Names{}})
		d.ambiguous = d.ambiguous || d.name != part
		n[fold(part)] = d
		n = d.inner
	}
}

// find returns the field that a member's name matches, or nil.
func (n Names) find(name []byte) *declared {
	// fold also merges the Turkish forms of the letter i, which encoding/json does not.
	if d := n[fold(string(name))]; d != nil && strings.EqualFold(d.name, string(name)) {
		return d
	}
	return nil
}

// Respell renames the members of a valid JSON value that differ only in case from the given names. It skips a field that
// the record or the definition has in several cases, and does not modify record. Unless replaced is nil, Respell adds
// each declared name to it, with the spelling that it has replaced.
func Respell(record []byte, names Names, replaced map[string]string) []byte {
	if len(names) == 0 {
		return record
	}

	members := membersOf(record)
	matches := map[*declared]int{}
	for _, m := range members {
		matches[names.find(m.name)]++
	}

	changed := false
	for i, m := range members {
		d := names.find(m.name)
		if d == nil || matches[d] > 1 {
			continue
		}

		members[i].value = Respell(m.value, d.inner, replaced)
		miscased := d.name != string(m.name) && !d.ambiguous
		changed = changed || miscased || !bytes.Equal(members[i].value, m.value)
		if miscased {
			members[i].name = []byte(d.name)
			if replaced != nil {
				replaced[d.name] = string(m.name)
			}
		}
	}

	if !changed {
		return record
	}
	return members.appendTo(nil)
}

// Verbatim returns a handle that stores names as they are written. An app's own code uses it, because code that writes
// a field in another case than the definition also reads the field in that case.
func (t Table) Verbatim() *Table {
	t.verbatim = true
	return &t
}

// BelongsToApp reports whether the table, whose definition is s, is part of an app.
func (t *Table) BelongsToApp(r txn.Reader, s Spec) (bool, error) {
	if !t.Partitioned() || s.Colocated {
		return s.Colocated, nil
	}
	_, marked, err := r.Get(t.keyspace, []byte(appfmt.Mark))
	return marked, err
}

// respell gives a row the declared names if the table belongs to an app.
func (w *writer) respell(r *Row) error {
	if !w.Partitioned() || w.verbatim {
		return nil
	}
	respelled := Respell(r.JSON, w.constrained, nil)
	if bytes.Equal(respelled, r.JSON) {
		return nil
	}

	ofApp, err := w.BelongsToApp(w.tx, w.spec)
	if ofApp {
		r.JSON = respelled
	}
	return err
}
