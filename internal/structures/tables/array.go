package tables

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/tuple"
)

// MaxElements bounds the distinct elements of an indexed array, because the time to check a record is quadratic in
// them.
const MaxElements = 256

// ArrayWarning is shown to a user who creates an index on an array.
const ArrayWarning = "while the table has an index on an array, Go programs, Go modules and locus commands that " +
	"were built with a release without such indexes refuse it; rebuild them, or drop the index"

// admitter is implemented by the transaction of a client. Its methods refuse a feature that the cluster's version does
// not support.
type admitter interface {
	AdmitArrayIndex(table, warning string, log bool) error
	AdmitFormat(table string, hasSchema bool) error
}

// ArrayField returns the position of the array among the fields of the index, or -1 if there is none. An index on an
// array has no entry for a record without elements.
func (x Index) ArrayField() int {
	return slices.IndexFunc(x.Fields, func(f Field) bool { return f.Array })
}

// elements returns the distinct elements of an array field, packed and sorted. It leaves out nulls and, for a sparse
// index, zeros. Go programs also read them from the JSON, so an array has no Codec and is never opaque.
func (f Field) elements(object []byte, sparse bool) (packed [][]byte, _ error) {
	at, err := lookup(bytes.TrimSpace(object), f.Name)
	if err != nil || at.raw == nil {
		return nil, err
	}
	if at.raw[0] != '[' {
		return nil, fmt.Errorf("the field %q must be an array, but is %s", f.Name, clip(at.raw))
	}

	for raw := range rawjson.Values(at.raw) {
		if string(raw) == "null" {
			continue
		}
		element, err := f.appendElement(nil, raw)
		if err != nil {
			return nil, fmt.Errorf("each element of %w", err)
		}
		if !sparse || !f.empty(element) {
			packed = append(packed, element)
		}
	}

	slices.SortFunc(packed, bytes.Compare)
	packed = slices.CompactFunc(packed, bytes.Equal)
	if len(packed) > MaxElements {
		return nil, fmt.Errorf("the array %q has %d distinct elements, and the limit is %d",
			f.Name, len(packed), MaxElements)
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
	packed, omitted, err := t.pack(make([]byte, 0, usualKeyBytes), r, scalars, x.Sparse)
	if err != nil {
		return nil, err
	}

	// An array has an entry for each element, which goes between the scalars at the array's position.
	values := [][]byte{packed}
	if array >= 0 {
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

// metEarlier reports whether the query reaches another entry of the row before this entry. The answer follows from the
// row and the query, so a cursor need not remember the rows of earlier pages.
//
// REQUIRES: p.repeats is set.
func (p *plan) metEarlier(row *Row, entry []byte) bool {
	// The entries of a row differ only in the array's element, which lies between before and after.
	array := p.by.ArrayField()
	before, rest, _ := tuple.Cut(p.area().logical(entry), array)
	_, after, _ := tuple.Cut(rest, 1)

	// The query passes [start, end) before it reaches the entry.
	start, end := p.whole.Start, entry
	if p.whole.Reverse {
		start, end = slices.Concat(entry, []byte{0}), p.whole.End
	}

	elements, _ := p.by.Fields[array].elements(row.JSON, p.by.Sparse)
	return slices.ContainsFunc(elements, func(element []byte) bool {
		other := p.area().place(slices.Concat(before, element, after))
		return bytes.Compare(start, other) <= 0 && bytes.Compare(other, end) < 0
	})
}

// rewrite returns a compact record in which the field's value raw is replaced by change(raw). In an array field, change
// is applied to each element.
//
// REQUIRES: raw is a subslice of record, as lookup returns it.
func (f Field) rewrite(record, raw []byte, change func([]byte) []byte) []byte {
	changed := raw
	if !f.Array {
		changed = change(raw)
	} else if bytes.HasPrefix(raw, []byte("[")) {
		changed = []byte("[")
		for element := range rawjson.Values(raw) {
			changed = append(append(changed, change(element)...), ',')
		}
		changed = append(bytes.TrimSuffix(changed, []byte(",")), ']')
	}
	if bytes.Equal(changed, raw) {
		return record
	}

	start := cap(record) - cap(raw) // the offset of raw in record
	return slices.Concat(record[:start], changed, record[start+len(raw):])
}
