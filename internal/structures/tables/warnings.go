package tables

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/locuskv/locus/txn"
)

// Warnings describes those of the indexes that probably leave out records which their author expects in them. It reads records
// until it has seen every field of the indexes, in small snapshots. It adds ArrayWarning if that applies.
func (t *Table) Warnings(ctx context.Context, run Runner, key []Field, indexes ...Index) (warnings []string, _ error) {
	var unseen []Field
	for _, x := range indexes {
		for _, f := range x.WithKeyTypes(key).Fields {
			if x.Sparse && !f.Array && f.Missing != Null && !(t.Partitioned() && f == key[0]) {
				warnings = append(warnings, fmt.Sprintf("the sparse index %q also leaves out records whose field %q has the zero value of "+
					"its type, such as 0, false or \"\"; to leave out only missing values, declare it as %s", x.Name, f.Name, Field{Name: f.Name, Type: f.Type, Missing: Null}))
			}
			if f.Array && !slices.Contains(warnings, ArrayWarning) {
				warnings = append(warnings, ArrayWarning)
			}
			if !slices.Contains(unseen, f) {
				unseen = append(unseen, f)
			}
		}
	}
	empty := true
	for start := []byte{}; start != nil && len(unseen) > 0; {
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
	for i := 0; i < len(unseen) && !empty; i++ {
		warnings = append(warnings, fmt.Sprintf("no record has the indexed field %q", unseen[i].Name))
	}
	return warnings, nil
}
