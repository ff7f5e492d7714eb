package tables

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/locuskv/locus/tuple"
)

// MaxElements bounds the distinct elements of an indexed array. Checking a record takes time in proportion to their square.
const MaxElements = 256

// ArrayWarning is for whoever creates an index on an array.
const ArrayWarning = "while the table has an index on an array, Go programs, Go modules and locus commands that were built with " +
	"a release without such indexes refuse it; rebuild them, or drop the index"

// admitter is the transaction of a client, which can find out the cluster's version.
type admitter interface {
	AdmitArrayIndex(table, warning string, log bool) error
	AdmitAppsFormat(table string) error
}

// ArrayField returns the position of the field whose elements the index has, or -1. Such an index lacks the records
// without elements.
func (x Index) ArrayField() int {
	return slices.IndexFunc(x.Fields, func(f Field) bool { return f.Array })
}

// elements returns the distinct elements of an array field, packed and sorted. It leaves out nulls and, for a sparse index,
// zeros. Go programs also read them from the JSON, so an array has no Codec and is never opaque.
func (f Field) elements(object []byte, sparse bool) (packed [][]byte, _ error) {
	at, err := lookup(bytes.TrimSpace(object), f.Name)
	if err != nil || at.raw == nil {
		return nil, err
	}
	all, err := unmarshal[[]json.RawMessage](at.raw)
	if err != nil {
		return nil, fmt.Errorf("the field %q must be an array, but is %s", f.Name, clip(at.raw))
	}
	for _, raw := range all {
		if string(raw) == "null" {
			continue
		}
		v, err := f.decode(raw)
		if err != nil {
			return nil, fmt.Errorf("each element of %w", err)
		}
		if !sparse || !f.empty(v) {
			packed = append(packed, tuple.MustPack(v))
		}
	}
	slices.SortFunc(packed, bytes.Compare)
	if packed = slices.CompactFunc(packed, bytes.Equal); len(packed) > MaxElements {
		return nil, fmt.Errorf("the array %q has %d distinct elements, and the limit is %d", f.Name, len(packed), MaxElements)
	}
	return packed, nil
}

// indexValues returns the packed values of each entry that a row has in an index, in ascending order.
func (t *Table) indexValues(r *Row, x *Index) ([][]byte, error) {
	array := x.ArrayField()
	scalars := x.Fields
	if array >= 0 {
		scalars = slices.Concat(x.Fields[:array], x.Fields[array+1:])
	}
	packed, omitted, err := t.pack(r, scalars, x.Sparse)
	values := [][]byte{packed}
	if array >= 0 && err == nil {
		before, after, _ := tuple.Cut(packed, array)
		values, err = x.Fields[array].elements(r.JSON, x.Sparse)
		for i, element := range values {
			values[i] = slices.Concat(before, element, after)
		}
	}
	if err != nil || omitted {
		return nil, err
	}
	return values, nil
}

// metEarlier reports whether a query reaches another entry of a row before this one. That depends only on the row, so a
// cursor need not remember the rows of earlier pages. REQUIRES: p.repeats.
func (p plan) metEarlier(row *Row, entry []byte) bool {
	array := p.by.ArrayField()
	before, rest, _ := tuple.Cut(p.area().logical(entry), array)
	_, after, _ := tuple.Cut(rest, 1)
	start := p.whole.Start
	end := entry
	if p.whole.Reverse {
		start = slices.Concat(entry, []byte{0})
		end = p.whole.End
	}
	elements, _ := p.by.Fields[array].elements(row.JSON, p.by.Sparse)
	return slices.ContainsFunc(elements, func(element []byte) bool {
		other := p.area().place(slices.Concat(before, element, after))
		return bytes.Compare(start, other) <= 0 && bytes.Compare(other, end) < 0
	})
}

// rewrite returns a compact record in which change has replaced raw, which is the part of the record that has the field's
// value. In an array field, change replaces each element.
func (f Field) rewrite(record, raw []byte, change func([]byte) []byte) []byte {
	changed := raw
	if !f.Array {
		changed = change(raw)
	} else if all, err := unmarshal[[]json.RawMessage](raw); err == nil {
		elements := make([][]byte, len(all))
		for i, element := range all {
			elements[i] = change(element)
		}
		changed = fmt.Appendf(nil, "[%s]", bytes.Join(elements, []byte(",")))
	}
	if bytes.Equal(changed, raw) {
		return record
	}
	start := cap(record) - cap(raw)
	return slices.Concat(record[:start], changed, record[start+len(raw):])
}
