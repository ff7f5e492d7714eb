package tables

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/locuskv/locus/txn"
)

// unread is the placeholder for a selected row whose record was not read, because the walk needs only its key.
var unread = new(Row)

// walk scans the plan's span and calls visit for each position, until visit returns false. A position is the stored key
// of an index entry, or of the record itself if the plan uses the primary key. visit gets a nil row for a position that
// the query does not select (see selected). The caller expects to need about batch positions.
func (p plan) walk(r txn.Reader, batch int, visit func(position []byte, row *Row) bool) error {
	p.span.Limit = batch
	if !p.span.KeysOnly {
		p.span.Limit = min(batch, p.recordBatch())
	}

	step := p.recordBatch() // the number of records to fetch at a time
	if isGuest(r) {
		step = firstFetch
	}

	for {
		found, rest, more, err := p.page(r)
		if err != nil {
			return err
		}
		p.span = rest

		for len(found) > 0 {
			positions := found[:min(step, len(found))]
			found = found[len(positions):]

			// Only a scan of the primary key with values has returned the records themselves.
			records := positions
			if p.by != nil || p.span.KeysOnly {
				if records, err = p.recordsAt(r, positions); err != nil {
					return err
				}
			}

			largest := 1
			for i, record := range records {
				largest = max(largest, len(record.Value))
				row, err := p.selected(positions[i].Key, record)
				if err != nil {
					return err
				}
				if !visit(positions[i].Key, row) {
					return nil
				}
				// Each position that is not selected makes the next page one longer. In a long run of such positions,
				// the pages thus double until they reach smallBatch.
				if row == nil && p.span.Limit < smallBatch {
					p.span.Limit++
				}
			}
			if isGuest(r) {
				step = min(pageBytes/largest, smallBatch)
			}
		}
		if !more {
			return nil
		}
	}
}

// recordsAt returns the record for each position, as it was when the scan began. The Value of a record is nil if the
// record does not exist, or if the plan does not need it.
func (p *plan) recordsAt(r txn.Reader, positions []txn.Record) ([]txn.Record, error) {
	records := make([]txn.Record, len(positions))
	for i, at := range positions {
		switch {
		case p.keySuffices(at.Key): // fetch skips a record without a key
		case p.by == nil:
			records[i].Key = at.Key
		default:
			records[i].Key = p.recordKey(p.by, at.Key)
		}
	}

	if err := p.fetch(r, records); err != nil {
		return nil, err
	}
	p.undo(p.keyspace, records)
	return records, nil
}

// keySuffices reports whether the plan selects a position without reading its record.
func (p *plan) keySuffices(position []byte) bool {
	return p.span.KeysOnly && !p.amongZeros(position)
}

// amongZeros reports whether the query has a bound on a field, and the position has zero in that field. A missing field
// is also indexed as zero, but lies within no bounds, so only the record shows whether the query selects it.
func (p *plan) amongZeros(position []byte) bool {
	return p.zeros != nil && bytes.HasPrefix(p.area().logical(position), p.zeros)
}

// page reads the next page of the plan's span, like area.page. It returns the page as it was when the scan began,
// without the effect of the transaction's later writes.
func (p *plan) page(r txn.Reader) (found []txn.Record, rest txn.Span, more bool, err error) {
	a := p.area()
	if found, rest, more, err = a.page(r, p.span, patienceOf(r)); err != nil {
		return nil, rest, false, err
	}

	// The page covers the span up to where the rest begins. The rest can lie beyond the span, because area.page skips
	// the keys of other areas.
	covered := p.span
	if more && covered.Reverse && bytes.Compare(rest.End, covered.Start) > 0 {
		covered.Start = rest.End
	} else if more && !covered.Reverse && bytes.Compare(rest.Start, covered.End) < 0 {
		covered.End = rest.Start
	}

	// Add the keys that have been written since the scan began, because the page lacks those that were deleted.
	scanned := len(found)
	for _, key := range p.began.Written(a.keyspace, covered.Start, covered.End) {
		if a.contains(key) {
			found = append(found, txn.Record{Key: key})
		}
	}
	if len(found) == scanned {
		return found, rest, more, nil
	}

	// Restore the order of the scan, with each key once.
	slices.SortFunc(found, func(a, b txn.Record) int { return bytes.Compare(a.Key, b.Key) })
	found = slices.CompactFunc(found, func(a, b txn.Record) bool { return bytes.Equal(a.Key, b.Key) })
	if covered.Reverse {
		slices.Reverse(found)
	}

	// Restore the old values, and drop the keys that did not exist when the scan began.
	p.undo(a.keyspace, found)
	found = slices.DeleteFunc(found, func(r txn.Record) bool { return r.Value == nil })
	return found, rest, more, nil
}

// undo gives records the values that they had when the scan began.
func (p *plan) undo(keyspace string, records []txn.Record) {
	for i := range records {
		if value, written := p.began.Value(keyspace, records[i].Key); written {
			records[i].Value = value
		}
	}
}

// selected decodes the record at a position. It returns nil if the query does not select the record there, and unread
// if the position alone shows that it does.
func (p *plan) selected(position []byte, record txn.Record) (*Row, error) {
	if p.keySuffices(position) {
		return unread, nil
	}
	if record.Value == nil {
		return nil, nil
	}
	row, err := p.decodeAt(record.Key, record.Value)
	if err != nil {
		return nil, err
	}

	// Skip an index entry that disagrees with its record. A handle that cannot read all indexed fields cannot tell.
	canVerifyEntry := p.by != nil && p.opaqueField(p.by.Fields) == ""
	if canVerifyEntry && !p.belongsAt(row, p.by, position) {
		return nil, nil
	}
	// A record without the bounded field is within no bounds, although it is indexed as zero.
	if p.amongZeros(position) && p.lacks(row, p.bounded) {
		return nil, nil
	}
	// A record with several entries in an index on an array is selected only at the first that the query reaches.
	if p.repeats && p.metEarlier(row, position) {
		return nil, nil
	}

	for _, f := range p.fixedAtZero {
		if p.lacks(row, f) {
			row.Warning = fmt.Sprintf(
				"records without a value for %q are selected too, because they are indexed as zero; "+
					"the type %s? keeps them apart", f.Name, f.Type)
		}
	}
	return row, nil
}

// lacks reports whether a record has no value in a field, which usually means that the field is missing or null.
func (s scope) lacks(r *Row, f Field) bool {
	at, _ := lookup(bytes.TrimSpace(r.JSON), f.Name)
	switch {
	case slices.Contains(s.Opaque, f.Name):
		// A Go program decodes the field in its own way, so the JSON does not tell.
		return false
	case s.codec(f) != nil:
		// For a Go program, a missing field has the value zero, which omitempty leaves out. A null is a value only for
		// bytes, because that is how the program writes a nil []byte.
		return at.null && f.Type != "bytes"
	}
	return at.raw == nil
}
