package tables

import (
	"cmp"
	"errors"
	"iter"

	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
)

const (
	defaultPageSize = 100
	// MaxPageSize bounds the records of a page. With their index entries, they are half of what a transaction may read.
	MaxPageSize = 5000
	// A handle without a mapping may be serving a request on a node, whose memory must be bounded. It therefore reads
	// smallBatch records at a time, and ends a page once that exceeds pageBytes.
	smallBatch = 128
	pageBytes  = 4 << 20
	// firstFetch is how many records a guest fetches through an index before it knows their size.
	firstFetch = 32
)

// guest is the transaction of a function that pays for each byte that it reads. It must not read far beyond the end of
// a page, even if that takes more accesses.
type guest interface{ PaysForBytes() }

func isGuest(r txn.Reader) bool {
	_, ok := r.(guest)
	return ok
}

// recordBatch returns the most records that are read at a time. List reads one more record than it returns, to find out
// whether another page follows.
func (t *Table) recordBatch() int {
	if t.mapping == nil {
		return smallBatch
	}
	return MaxPageSize + 1
}

// Get returns the record with a primary key, or ErrNotFound.
func (t *Table) Get(r txn.Reader, key []any) (*Row, error) {
	// A mapping declares the primary key, so the record can be looked up before the definition is read. If the record
	// is there, the definition is not needed.
	var notFound error
	guess, _ := t.Guess()
	if t.mapping != nil && !guess.Colocated {
		row, err := t.assuming(guess).get(r, key)
		if !errors.Is(err, ErrNotFound) {
			return row, err
		}
		notFound = err
	}

	d, _, err := t.loadNear(r, func(s Spec) []byte { return t.partitionOfKey(s, key) })
	if err != nil {
		return nil, err
	}
	if notFound != nil && !d.Colocated { // the lookup above has assumed the right layout
		return nil, notFound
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

	// Stop at the first entry whose record is selected.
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
// Within one transaction, later pages do not see the writes that it has made since the first page.
func (t *Table) List(r txn.Reader, q Query) (rows []*Row, next string, _ error) {
	return t.list(r, q, func(row *Row) bool { return row != nil })
}

// Step is like List, for a pass over a table in many transactions. The records that it reads but does not select also
// count toward the limit, which bounds the reads of each transaction. A page can thus be empty without being the last.
func (t *Table) Step(r txn.Reader, q Query) (rows []*Row, next string, _ error) {
	return t.list(r, q, func(*Row) bool { return true })
}

// list implements List and Step. counts reports whether a row counts toward the limit. It gets nil for a position that
// the query does not select.
func (t *Table) list(r txn.Reader, q Query, counts func(*Row) bool) (rows []*Row, next string, _ error) {
	q.Limit = cmp.Or(q.Limit, defaultPageSize)
	if q.Limit > MaxPageSize {
		return nil, "", t.Errorf(ErrInvalid, "a page has at most %d records", MaxPageSize)
	}
	p, err := t.plan(r, q)
	if err != nil {
		return nil, "", err
	}
	p.began = undolog.Of(r).Begin(q.Cursor)

	rows = make([]*Row, 0, min(q.Limit, usualRecords))
	var last []byte // the last position that has counted
	var count, size int
	err = p.walk(r, q.Limit+1, func(position []byte, row *Row) bool {
		if !counts(row) {
			return true
		}

		// If the page is full, this position shows that another page follows.
		tooLarge := t.mapping == nil && size > pageBytes
		if count == q.Limit || tooLarge {
			next = p.cursorAfter(last)
			return false
		}

		count++
		last = position
		if row != nil {
			rows = append(rows, row)
			size += len(row.JSON)
		}
		return true
	})
	if err != nil {
		return nil, "", err
	}
	return rows, next, nil
}

// Scan yields the records that a query selects. An error ends the sequence. The scan does not see the writes that the
// caller's loop makes. If a program's own wrapper of the transaction hides the undo log, the scan can see them, but
// still yields no record twice.
func (t *Table) Scan(r txn.Reader, q Query) iter.Seq2[*Row, error] {
	return func(yield func(*Row, error) bool) {
		p, err := t.plan(r, q)
		if err != nil {
			yield(nil, err)
			return
		}
		p.began = undolog.Of(r).Begin(q.Cursor)

		// Without an undo log, a write can move a record ahead of the scan, so a scan in a transaction remembers the
		// keys that it has yielded. The transaction's limit on reads bounds their number.
		_, writable := r.(txn.Tx)
		seen := make(map[string]bool)

		count := 0
		batch := min(cmp.Or(q.Limit, defaultPageSize), MaxPageSize)
		err = p.walk(r, batch, func(_ []byte, row *Row) bool {
			if row == nil || seen[string(row.key)] {
				return true
			}
			count++
			if writable {
				seen[string(row.key)] = true
			}
			return yield(row, nil) && count != q.Limit // a Limit of 0 is never reached
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// Keys yields the stored keys of the records that a query selects, and ignores its Limit. With an index, it reads only
// the entries. A key may then belong to a record that is missing or does not match, and an index on an array yields a
// key once for each matching element.
func (t *Table) Keys(r txn.Reader, q Query) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		p, err := t.plan(r, q)
		if err != nil {
			yield(nil, err)
			return
		}

		p.span.Limit = 1024
		for more := true; more; {
			var found []txn.Record
			if found, p.span, more, err = p.area().page(r, p.span, patienceOf(r)); err != nil {
				yield(nil, err)
				return
			}
			for _, record := range found {
				if p.by != nil {
					record.Key = p.recordKey(p.by, record.Key) // nil if the entry is malformed
				}
				if record.Key != nil && !yield(record.Key, nil) {
					return
				}
			}
		}
	}
}

// Spans calls visit with spans that together contain all keys that the pages of a query can read.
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
	// An entry of an index that is not local can refer to any record of the table.
	if err == nil && p.by != nil && !p.by.Local {
		err = visit(t.keyspace, p.records().rest(nil, 0))
	}
	return err
}

// fetch sets the Value of each record that has a Key, with one batched read. The Value of a missing record is nil.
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
