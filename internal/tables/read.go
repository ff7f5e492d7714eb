package tables

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"iter"
	"slices"

	"github.com/locuskv/locus/txn"
)

const (
	defaultPageSize = 100
	// MaxPageSize records, with their entries, are half of what a transaction may read.
	MaxPageSize = 5000
	// Without a view, a page may be for a node to hold. It is then read in small batches, and ends after pageBytes.
	smallBatch = 128
	pageBytes  = 4 << 20
)

// Get returns the record with a primary key, or ErrNotFound.
func (t *Table) Get(r txn.Reader, key []any) (*Row, error) {
	load := func() (*definition, error) {
		d, _, err := t.loadNear(r, func(s Spec) []byte { return t.partitionOfKey(s, key) })
		return d, err
	}
	d, err := &definition{spec: t.Declared()}, error(nil) // a view needs the stored one only to explain a missing record
	if t.view == nil {
		if d, err = load(); err != nil {
			return nil, err
		}
	}
	at, err := t.KeyOf(d.spec, key)
	if err != nil {
		return nil, err
	}
	value, found, err := r.Get(t.keyspace, at)
	if err == nil && !found && t.view != nil {
		_, err = load()
	}
	if err != nil {
		return nil, err
	}
	return scope{Table: t, definition: d}.decodeAt(at, value)
}

// GetBy returns the record that has the given values in a unique index, or in the primary key, or ErrNotFound.
func (t *Table) GetBy(r txn.Reader, index string, values []any) (found *Row, _ error) {
	if index == Primary {
		return t.Get(r, values)
	}
	p, err := t.plan(r, Query{Index: index, Equal: values})
	if err != nil {
		return nil, err
	}
	if x := p.order(); !x.Unique || len(values) != len(x.Fields) {
		return nil, t.Errorf(ErrInvalid, "a lookup needs a unique index and a value for each field; %q is %s", index, x.Shape())
	}
	err = p.walk(r, 1, func(_ []byte, row *Row) bool {
		found = row
		return false
	})
	if err == nil && found == nil {
		err = t.Errorf(ErrNotFound, "%s in the index %q", FormatKey(p.equal), index)
	}
	return found, err
}

// List returns a page of the records that a query selects, and the cursor of the next page unless this is the last.
func (t *Table) List(r txn.Reader, q Query) (rows []*Row, next string, _ error) {
	if q.Limit = cmp.Or(q.Limit, defaultPageSize); q.Limit > MaxPageSize {
		return nil, "", t.Errorf(ErrInvalid, "a page has at most %d records", MaxPageSize)
	}
	p, err := t.plan(r, q)
	if err != nil {
		return nil, "", err
	}
	var last []byte
	size := 0
	err = p.walk(r, q.Limit+1, func(position []byte, row *Row) bool {
		if len(rows) == q.Limit || t.view == nil && size > pageBytes {
			next = base64.RawURLEncoding.EncodeToString(slices.Concat(p.digest, last))
			return false
		}
		rows, last, size = append(rows, row), position, size+len(row.JSON)
		return true
	})
	if err != nil {
		return nil, "", err
	}
	return rows, next, nil
}

// Scan yields the records that a query selects. An error ends the sequence. It reads in batches, so a record that the
// loop's body moves further along the index can be yielded again.
func (t *Table) Scan(r txn.Reader, q Query) iter.Seq2[*Row, error] {
	return func(yield func(*Row, error) bool) {
		p, err := t.plan(r, q)
		if err == nil {
			n := 0
			err = p.walk(r, min(cmp.Or(q.Limit, defaultPageSize), MaxPageSize), func(_ []byte, row *Row) bool {
				n++
				return yield(row, nil) && n != q.Limit
			})
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// Keys yields the stored keys of the records that a query selects, and ignores its Limit. With an index it reads only
// the entries, so a key may have no record, or one that does not match.
func (t *Table) Keys(r txn.Reader, q Query) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		p, err := t.plan(r, q)
		for more := err == nil; more; {
			var found []txn.Record
			p.span.Limit = 1024
			found, p.span, more, err = p.area().page(r, p.span)
			for _, record := range found {
				if p.by != nil {
					record.Key = t.recordKey(p.by, record.Key)
				}
				if record.Key != nil && !yield(record.Key, nil) {
					return
				}
			}
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// walk calls visit with each record of a plan and its key in the plan's span, until visit returns false. It skips index
// entries that disagree with their records.
func (p plan) walk(r txn.Reader, batch int, visit func(position []byte, row *Row) bool) error {
	if p.span.Limit = batch; p.view == nil {
		p.span.Limit = min(batch, smallBatch)
	}
	trusted := p.by == nil || p.opaqueField(p.by.Fields) != ""
	for more := true; more; {
		var found []txn.Record
		var err error
		if found, p.span, more, err = p.area().page(r, p.span); err != nil {
			return err
		}
		records := found
		if p.by != nil {
			if records, err = p.follow(r, found, func([]byte) *index { return p.by }); err != nil {
				return err
			}
		}
		for i, record := range records {
			if record.Value == nil {
				continue
			}
			row, err := p.decodeAt(record.Key, record.Value)
			if err != nil {
				return err
			}
			if (trusted || bytes.Equal(p.storedEntry(row, p.by), found[i].Key)) && !visit(found[i].Key, row) {
				return nil
			}
		}
	}
	return nil
}

// follow reads the record that each entry refers to. Its value is nil if it is missing, or if indexOf returns nil for
// the entry.
func (t *Table) follow(r txn.Reader, entries []txn.Record, indexOf func(entry []byte) *index) ([]txn.Record, error) {
	records := make([]txn.Record, len(entries))
	var keys []txn.Key
	for i, e := range entries {
		if x := indexOf(e.Key); x != nil {
			if records[i].Key = t.recordKey(x, e.Key); records[i].Key != nil {
				keys = append(keys, txn.Key{Keyspace: t.keyspace, Key: records[i].Key})
			}
		}
	}
	if len(keys) == 0 {
		return records, nil
	}
	values, err := r.GetMany(keys...)
	if err != nil {
		return nil, err
	}
	for i := range records {
		if records[i].Key != nil {
			records[i].Value, values = values[0], values[1:]
		}
	}
	return records, nil
}
