package tables

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/locuskv/locus/txn"
)

// unread stands for a selected row in a walk that reads only keys.
var unread = new(Row)

// walk calls visit with each key in the span of a plan and its record, until visit returns false. The row is nil if the
// query does not select it, or if the key is an index entry that disagrees with its record.
func (p plan) walk(r txn.Reader, batch int, visit func(position []byte, row *Row) bool) error {
	p.span.Limit = batch
	if !p.span.KeysOnly {
		p.span.Limit = min(batch, p.recordBatch())
	}
	for more := true; more; {
		var found []txn.Record
		var err error
		if found, p.span, more, err = p.page(r); err != nil {
			return err
		}
		for positions := range slices.Chunk(found, p.recordBatch()) {
			records := positions
			if p.by != nil || p.span.KeysOnly {
				if records, err = p.recordsAt(r, positions); err != nil {
					return err
				}
			}
			for i, record := range records {
				row, err := p.selected(positions[i].Key, record)
				if err != nil || !visit(positions[i].Key, row) {
					return err
				}
				if row == nil && p.span.Limit < smallBatch {
					p.span.Limit++ // the batches double in a run of such keys
				}
			}
		}
	}
	return nil
}

// recordsAt reads the records that keys in the plan's area stand for, as far as the plan needs them.
func (p plan) recordsAt(r txn.Reader, positions []txn.Record) ([]txn.Record, error) {
	records := make([]txn.Record, len(positions))
	for i, at := range positions {
		switch {
		case p.span.KeysOnly && !p.amongZeros(at.Key):
		case p.by == nil:
			records[i].Key = at.Key
		default:
			records[i].Key = p.recordKey(p.by, at.Key)
		}
	}
	err := p.fetch(r, records)
	p.undo(p.keyspace, records)
	return records, err
}

func (p plan) amongZeros(position []byte) bool {
	return p.zeros != nil && bytes.HasPrefix(p.area().logical(position), p.zeros)
}

// page is area.page for the span of the plan, without the writes that the transaction has made since the scan began.
func (p plan) page(r txn.Reader) (found []txn.Record, rest txn.Span, more bool, err error) {
	a := p.area()
	read := p.span
	if found, rest, more, err = a.page(r, read); err != nil {
		return nil, rest, false, err
	}
	if more && read.Reverse && bytes.Compare(rest.End, read.Start) > 0 {
		read.Start = rest.End
	} else if more && !read.Reverse && bytes.Compare(rest.Start, read.End) < 0 {
		read.End = rest.Start
	}
	present := len(found)
	for key := range p.began.Written(a.keyspace, read.Start, read.End) {
		if a.contains(key) {
			found = append(found, txn.Record{Key: key})
		}
	}
	if len(found) == present {
		return found, rest, more, nil
	}
	slices.SortFunc(found, func(a, b txn.Record) int { return bytes.Compare(a.Key, b.Key) })
	found = slices.CompactFunc(found, func(a, b txn.Record) bool { return bytes.Equal(a.Key, b.Key) })
	if read.Reverse {
		slices.Reverse(found)
	}
	p.undo(a.keyspace, found)
	return slices.DeleteFunc(found, func(r txn.Record) bool { return r.Value == nil }), rest, more, nil
}

// undo gives records the values that they had when the scan began.
func (p plan) undo(keyspace string, records []txn.Record) {
	for i := range records {
		if value, written := p.began.Value(keyspace, records[i].Key); written {
			records[i].Value = value
		}
	}
}

// selected returns the row of the record that a key in the plan's span stands for, or nil if the query leaves it out.
func (p plan) selected(position []byte, record txn.Record) (*Row, error) {
	if p.span.KeysOnly && !p.amongZeros(position) {
		return unread, nil
	}
	if record.Value == nil {
		return nil, nil
	}
	row, err := p.decodeAt(record.Key, record.Value)
	if err != nil {
		return nil, err
	}
	if p.by != nil && p.opaqueField(p.by.Fields) == "" && !hasEntry(p.storedEntries(row, p.by), position) {
		return nil, nil
	}
	if p.amongZeros(position) && p.lacks(row, p.bounded) || p.repeats && p.metEarlier(row, position) {
		return nil, nil
	}
	for _, f := range p.fixedAtZero {
		if p.lacks(row, f) {
			row.Warning = fmt.Sprintf("records without a value for %q are selected too, because they are indexed as zero; "+
				"the type %s? keeps them apart", f.Name, f.Type)
		}
	}
	return row, nil
}

// lacks reports whether a record has no value in a field. For a Go program, a missing field is zero, because it omits zero
// values with omitempty. It also writes an empty []byte as null.
func (s scope) lacks(r *Row, f Field) bool {
	at, _ := lookup(bytes.TrimSpace(r.JSON), f.Name)
	switch {
	case slices.Contains(s.Opaque, f.Name):
		return false
	case s.codec(f) != nil:
		return at.null && f.Type != "bytes"
	}
	return at.raw == nil
}
