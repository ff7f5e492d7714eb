package tables

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/txn"
)

// Keys, indexes and required fields ignore case when they match a member of a record to a declared field, as
// encoding/json does. JavaScript code does not ignore case, so the tables of an app store such a member under the
// declared name. Other tables keep the name as it was written, because their programs may read it by that name.

// miscased is a member of a record whose name has another case than in the definition.
type miscased struct {
	written, declared string
	value             []byte // part of the record
}

// Names returns the names of all fields that the definition mentions. It may repeat some.
func (s Spec) Names() []string {
	names := s.constrainedNames()
	for _, c := range s.Schema {
		names = append(names, c.Name)
	}
	return names
}

// constrainedNames is Names without the fields that only the schema mentions.
func (s Spec) constrainedNames() []string {
	names := slices.Clone(s.Required)
	for _, f := range s.Fields() {
		names = append(names, f.Name)
	}
	return names
}

// Respell renames the members of a valid JSON object that differ only in case from the given names. changed maps each
// declared name to the spelling that it has replaced. Respell skips a field that the record has in several cases. It
// does not modify record.
func Respell(record []byte, names []string) (_ []byte, changed map[string]string) {
	for _, name := range names {
		for { // each pass corrects one part of a name such as address.city
			at, _ := lookup(record, name)
			if at.miscased == nil || at.ambiguous {
				break
			}
			record = at.miscased.rename(record)
			if changed == nil {
				changed = map[string]string{}
			}
			changed[at.miscased.declared] = at.miscased.written
		}
	}
	return record, changed
}

// rename returns a copy of the record in which the member has its declared name.
func (m *miscased) rename(record []byte) []byte {
	// Search backward from the member's value for the quotes around its name.
	valueOffset := cap(record) - cap(m.value)
	closing := bytes.LastIndexByte(record[:valueOffset], '"')
	opening := bytes.LastIndexByte(record[:closing], '"')
	for record[opening-1] == '\\' { // the quote is part of the name
		opening = bytes.LastIndexByte(record[:opening], '"')
	}
	return slices.Concat(record[:opening], rawjson.AppendQuoted(nil, m.declared), record[closing+1:])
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
	respelled, changed := Respell(r.JSON, w.names)
	if changed == nil {
		return nil
	}

	ofApp, err := w.BelongsToApp(w.tx, w.spec)
	if ofApp {
		r.JSON = respelled
	}
	return err
}
