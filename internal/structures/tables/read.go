package tables

import (
	"cmp"
	"encoding/base64"
	"errors"
	"iter"
	"slices"

	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
)

const (
	defaultPageSize = 100
	// MaxPageSize records, with their entries, are half of what a transaction may read.
	MaxPageSize = 5000
	// Without a mapping, a page may be for a node to hold. It is then read in small batches, and ends after pageBytes.
	smallBatch = 128
	pageBytes  = 4 << 20
)

// recordBatch returns the most records that are read at a time. A page reads one more than it returns.
func (t *Table) recordBatch() int {
	if t.mapping == nil {
		return smallBatch
	}
	return MaxPageSize + 1
}

// Get returns the record with a primary key, or ErrNotFound.
func (t *Table) Get(r txn.Reader, key []any) (*Row, error) {
	var missing error
	if guess, _ := t.Guess(); t.mapping != nil && !guess.Colocated { // a mapping needs no definition for a record that it finds
		row, err := t.assuming(guess).get(r, key)
		if !errors.Is(err, ErrNotFound) {
			return row, err
		}
		missing = err
	}
	d, _, err := t.loadNear(r, func(s Spec) []byte { return t.partitionOfKey(s, key) })
	if err != nil || missing != nil && !d.Colocated {
		return nil, cmp.Or(err, missing)
	}
	return scope{Table: t, definition: d}.get(r, key)
}

func (s scope) get(r txn.Reader, key []any) (*Row, error) {
	at, err := s.keyOf(key)
	if err != nil {
		return nil, err
	}
	value, _, err := r.Get(s.keyspace, at)
	if err != nil {
		return nil, err
	}
	return s.decodeAt(at, value)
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
	if err := p.checkLookup(values); err != nil {
		return nil, err
	}
	err = p.walk(r, 1, func(_ []byte, row *Row) bool {
		found = row
		return row == nil
	})
	if err == nil && found == nil {
		err = t.Errorf(ErrNotFound, "%s in the index %q", FormatKey(p.equal), index)
	}
	return found, err
}

// List returns a page of the records that a query selects, and the cursor of the next page unless this is the last.
// In the same transaction, the cursor continues without the writes that were made after the first page.
func (t *Table) List(r txn.Reader, q Query) (rows []*Row, next string, _ error) {
	return t.list(r, q, func(row *Row) bool { return row != nil })
}

// Step is List for a pass in many transactions. The records that it reads but leaves out count toward the limit, so a page
// that is not the last can be empty.
func (t *Table) Step(r txn.Reader, q Query) (rows []*Row, next string, _ error) {
	return t.list(r, q, func(*Row) bool { return true })
}

func (t *Table) list(r txn.Reader, q Query, counts func(*Row) bool) (rows []*Row, next string, _ error) {
	if q.Limit = cmp.Or(q.Limit, defaultPageSize); q.Limit > MaxPageSize {
		return nil, "", t.Errorf(ErrInvalid, "a page has at most %d records", MaxPageSize)
	}
	p, err := t.plan(r, q)
	if err != nil {
		return nil, "", err
	}
	p.began = undolog.Of(r).Begin(q.Cursor)
	var last []byte
	count := 0
	size := 0
	err = p.walk(r, q.Limit+1, func(position []byte, row *Row) bool {
		if !counts(row) {
			return true
		}
		if count == q.Limit || t.mapping == nil && size > pageBytes {
			next = p.began.Bind(base64.RawURLEncoding.EncodeToString(slices.Concat(p.digest, p.cursorArea().place(p.area().logical(last)))))
			return false
		}
		count = count + 1
		last = position
		if row != nil {
			rows = append(rows, row)
			size = size + len(row.JSON)
		}
		return true
	})
	if err != nil {
		return nil, "", err
	}
	return rows, next, nil
}

// Scan yields the records that a query selects. An error ends the sequence. The scan does not see the writes of its
// loop. If a program's own wrapper of the transaction hides the undo log, the scan still yields no record twice.
func (t *Table) Scan(r txn.Reader, q Query) iter.Seq2[*Row, error] {
	return func(yield func(*Row, error) bool) {
		p, err := t.plan(r, q)
		if err == nil {
			p.began = undolog.Of(r).Begin(q.Cursor)
			_, writable := r.(txn.Tx)
			// a transaction's limit on reads bounds seen
			n := 0
			seen := make(map[string]bool)
			err = p.walk(r, min(cmp.Or(q.Limit, defaultPageSize), MaxPageSize), func(_ []byte, row *Row) bool {
				if row == nil || seen[string(row.key)] {
					return true
				}
				n++
				if writable {
					seen[string(row.key)] = true
				}
				return yield(row, nil) && n != q.Limit
			})
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// Keys yields the stored keys of the records that a query selects, and ignores its Limit. With an index it reads only
// the entries, so a key may have no record, or one that does not match, and is repeated for each element of an array.
func (t *Table) Keys(r txn.Reader, q Query) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		p, err := t.plan(r, q)
		for more := err == nil; more; {
			var found []txn.Record
			p.span.Limit = 1024
			found, p.span, more, err = p.area().page(r, p.span)
			for _, record := range found {
				if p.by != nil {
					record.Key = p.recordKey(p.by, record.Key)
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

// Spans calls visit with spans that contain all keys which the pages of a query can read.
func (t *Table) Spans(r txn.Reader, q Query, visit func(keyspace string, s txn.Span) error) error {
	q.Offset = 0
	p, err := t.plan(r, q)
	if err != nil {
		return err
	}
	keyspace, key := t.definitionKey()
	err = visit(keyspace, txn.Prefix(key))
	if err == nil {
		err = visit(p.area().keyspace, p.span)
	}
	if err == nil && p.by != nil && !p.by.Local {
		err = visit(t.keyspace, p.records().rest(nil, 0))
	}
	return err
}

// fetch reads the values of those records that have a key, in one batch. A missing record has the value nil.
func (t *Table) fetch(r txn.Reader, records []txn.Record) error {
	keys := make([]txn.Key, 0, len(records))
	for _, record := range records {
		if record.Key != nil {
			keys = append(keys, txn.Key{Keyspace: t.keyspace, Key: record.Key})
		}
	}
	if len(keys) == 0 {
		return nil
	}
	values, err := r.GetMany(keys...)
	if err != nil {
		return err
	}
	for i := range records {
		if records[i].Key != nil {
			records[i].Value = values[0]
			values = values[1:]
		}
	}
	return nil
}
