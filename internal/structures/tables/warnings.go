package tables

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/locuskv/locus/txn"
)

// Warnings returns a message for each sign that one of the indexes leaves out records that its author expects in it: a
// sparse index that omits zeros, or a field that no record has. It reads records in small snapshots until it has seen
// every field of the indexes. It adds ArrayWarning if an index has an array.
func (t *Table) Warnings(ctx context.Context, run Runner, key []Field, indexes ...Index) (warnings []string, _ error) {
	var unseen []Field
	for _, x := range indexes {
		for _, f := range x.WithKeyTypes(key).Fields {
			// The field of the partition gets no warning, because it cannot be declared as optional.
			omitsZeros := x.Sparse && !f.Array && f.Missing != Null
			if omitsZeros && !(t.Partitioned() && f == key[0]) {
				warnings = append(warnings, fmt.Sprintf(
					"the sparse index %q also leaves out records whose field %q has the zero value of "+
						"its type, such as 0, false or \"\"; to leave out only missing values, declare it as %s",
					x.Name, f.Name, Field{Name: f.Name, Type: f.Type, Missing: Null}))
			}
			if f.Array && !slices.Contains(warnings, ArrayWarning) {
				warnings = append(warnings, ArrayWarning)
			}
			if !slices.Contains(unseen, f) {
				unseen = append(unseen, f)
			}
		}
	}

	// Search the table for the fields.
	empty := true
	start := []byte{} // nil at the end of the table
	for start != nil && len(unseen) > 0 {
		var records []txn.Record
		err := run.View(ctx, func(r txn.Reader) error {
			d, err := t.load(r)
			if err == nil {
				records, start, err = d.records().from(r, start, surveyBatch)
			}
			return err
		})
		if err != nil {
			return nil, err
		}

		for _, record := range records {
			if _, err := t.decodeJSON(record.Value); err == nil {
				empty = false
				unseen = slices.DeleteFunc(unseen, func(f Field) bool {
					at, _ := lookup(bytes.TrimSpace(record.Value), f.Name)
					return at.raw != nil || at.null
				})
			}
		}
	}

	if empty { // a table without valid records says nothing about the fields
		return warnings, nil
	}
	for _, f := range unseen {
		warnings = append(warnings, fmt.Sprintf("no record has the indexed field %q", f.Name))
	}
	return warnings, nil
}
