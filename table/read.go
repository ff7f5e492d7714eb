package table

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"iter"
	"reflect"
	"slices"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

const (
	defaultPageSize = 100
	maxPageSize     = 5000 // with their entries, half of what a transaction may read
)

// Query selects records in the order of the primary key or of an index. Records with equal values in an index are
// ordered by primary key. The zero value selects the whole table.
//
// Values are converted to the types of their fields. If that is impossible, the query fails with ErrInvalid.
type Query struct {
	// Index is the name of an index. The default is the primary key.
	Index string
	// Equal has the values of the first fields.
	Equal []any
	// From (inclusive) or After (exclusive) is the lower bound of the field that follows those in Equal, and Through
	// (inclusive) or Before (exclusive) is its upper bound. Nil, or a nil pointer, means no bound.
	From, After, Through, Before any
	// Reverse begins with the highest values.
	Reverse bool
	// Limit is the maximum number of records. For List the default is 100 and the maximum 5,000; for Scan there is none.
	Limit int
	// Cursor is the Next of an earlier page of the same query. Only Limit may differ.
	Cursor string
}

// Page is a part of the result of a query.
type Page[T any] struct {
	Records []T
	// Next is the cursor of the next page, or empty if this is the last. It is safe in URLs, but is not encrypted.
	Next string
}

// Get returns the record with a primary key, or ErrNotFound.
func (t *Table[T]) Get(r txn.Reader, key ...any) (record T, err error) {
	k, err := t.packKey(key)
	if err != nil {
		return record, err
	}
	value, found, err := r.Get(t.name, k)
	if err == nil && !found {
		_, err = t.load(r) // the cause may be that the table has another primary key
	}
	if err != nil {
		return record, err
	}
	stored, err := t.decodeAt(k, value)
	if err != nil {
		return record, err
	}
	return stored.record, nil
}

// GetBy returns the record that has the given values in a unique index, or ErrNotFound.
func (t *Table[T]) GetBy(r txn.Reader, index string, values ...any) (record T, err error) {
	x, err := t.declared(index)
	if err != nil {
		return record, err
	}
	if !x.Unique || len(values) != len(x.fields) {
		return record, t.errorf(ErrInvalid, "GetBy needs a unique index and a value for each field; %q is %s", index, x.shape())
	}
	for record, err := range t.Scan(r, Query{Index: index, Equal: values, Limit: 1}) {
		return record, err
	}
	return record, t.errorf(ErrNotFound, "%v in the index %q", values, index)
}

// List returns a page of the records that a query selects. Pages can be read in different transactions.
func (t *Table[T]) List(r txn.Reader, q Query) (Page[T], error) {
	if q.Limit = cmp.Or(q.Limit, defaultPageSize); q.Limit > maxPageSize {
		return Page[T]{}, t.errorf(ErrInvalid, "a page has at most %d records", maxPageSize)
	}
	p, err := t.plan(r, q)
	if err != nil {
		return Page[T]{}, err
	}
	var page Page[T]
	var last []byte
	err = t.walk(r, p, q.Limit+1, func(position []byte, record T) bool {
		if len(page.Records) == q.Limit {
			page.Next = base64.RawURLEncoding.EncodeToString(slices.Concat(p.digest, last))
			return false
		}
		page.Records, last = append(page.Records, record), position
		return true
	})
	if err != nil {
		return Page[T]{}, err
	}
	return page, nil
}

// Scan yields the records that a query selects. An error ends the sequence. It reads in batches, so a record that the
// loop's body moves further along the index can be yielded again.
func (t *Table[T]) Scan(r txn.Reader, q Query) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		p, err := t.plan(r, q)
		if err == nil {
			n := 0
			err = t.walk(r, p, min(cmp.Or(q.Limit, defaultPageSize), maxPageSize), func(_ []byte, record T) bool {
				n++
				return yield(record, nil) && n != q.Limit
			})
		}
		if err != nil {
			yield(*new(T), err)
		}
	}
}

// plan is the span that a query reads.
type plan struct {
	keyspace string
	index    liveIndex // the zero value for the primary key
	span     txn.Span
	digest   []byte // identifies the query in its cursors
}

func (t *Table[T]) plan(r txn.Reader, q Query) (p plan, err error) {
	d, err := t.load(r)
	if err != nil {
		return p, err
	}
	var prefix []byte
	fields := t.key
	if p.keyspace = t.name; q.Index != Primary {
		if p.index, err = t.live(d, q.Index); err != nil {
			return p, err
		}
		if p.index.state != Ready {
			return p, t.errorf(ErrIndexNotReady, "the backfill of the index %q is not complete", q.Index)
		}
		p.keyspace, prefix, fields = t.indexKeyspace(), p.index.prefix(), p.index.fields
	}
	if prefix, err = t.appendValues(prefix, p.index.index, q.Equal); err != nil {
		return p, err
	}
	if p.span, err = spanOf(prefix, fields[len(q.Equal):], q); err != nil {
		return p, t.errorf(ErrInvalid, "%w", err)
	}
	digest := sha256.Sum256(tuple.MustPack(p.keyspace, p.span.Start, p.span.End, q.Reverse))
	if p.digest = digest[:8]; q.Cursor == "" {
		return p, nil
	}
	cursor, err := base64.RawURLEncoding.DecodeString(q.Cursor)
	last, ok := bytes.CutPrefix(cursor, p.digest)
	if err != nil || !ok || len(last) == 0 || bytes.Compare(last, p.span.Start) < 0 || bytes.Compare(last, p.span.End) >= 0 {
		return p, t.errorf(ErrInvalid, "the cursor does not belong to this query")
	}
	p.span = beyond(p.span, last)
	return p, nil
}

// spanOf applies the bounds of a query to the first of the fields that follow prefix.
func spanOf(prefix []byte, rest []field, q Query) (txn.Span, error) {
	all := []byte{0xff} // sorts after all elements
	s := txn.Span{Start: prefix, End: slices.Concat(prefix, all), Reverse: q.Reverse}
	if q.Limit < 0 {
		return s, errors.New("the limit is negative")
	}
	given := func(bound any) bool { return reflect.Indirect(reflect.ValueOf(bound)).IsValid() }
	if given(q.From) && given(q.After) || given(q.Through) && given(q.Before) {
		return s, errors.New("a query has at most one lower and one upper bound")
	}
	for _, b := range []struct {
		value  any
		key    *[]byte
		suffix []byte
	}{{q.From, &s.Start, nil}, {q.After, &s.Start, all}, {q.Through, &s.End, all}, {q.Before, &s.End, nil}} {
		if !given(b.value) {
			continue
		}
		if len(rest) == 0 {
			return s, errors.New("the query has a bound, but Equal leaves no field for it")
		}
		v, err := rest[0].convert(b.value)
		if err != nil {
			return s, err
		}
		*b.key = slices.Concat(prefix, tuple.MustPack(v), b.suffix)
	}
	return s, nil
}

func (t *Table[T]) packKey(key []any) ([]byte, error) {
	if len(key) != len(t.key) {
		return nil, t.errorf(ErrInvalid, "the primary key is %s, but %d values are given", shapeOf(t.key), len(key))
	}
	return t.appendValues(nil, nil, key)
}

// appendValues appends lookup values for the first fields of an index, or of the primary key if x is nil.
func (t *Table[T]) appendValues(b []byte, x *index, values []any) ([]byte, error) {
	fields := t.key
	if x != nil {
		fields = x.fields
	}
	if len(values) > len(fields) {
		return nil, t.errorf(ErrInvalid, "%d values are given for %s", len(values), shapeOf(fields))
	}
	for i, value := range values {
		f := fields[i]
		given, err := f.convert(value)
		if err != nil {
			return nil, t.errorf(ErrInvalid, "%w", err)
		}
		stored, err := f.stored(given)
		switch {
		case err != nil:
			return nil, t.errorf(ErrInvalid, "%w", err)
		case x == nil && !sameElement(given, stored):
			return nil, t.errorf(ErrInvalid, "JSON changes the key field %q from %#v to %#v", f.name, given, stored)
		case x != nil && x.Sparse && f.empty(stored):
			return nil, t.errorf(ErrInvalid, "the sparse index %q leaves out records whose field %q is %#v", x.Name, f.name, stored)
		}
		b = append(b, tuple.MustPack(stored)...)
	}
	if len(b) > maxKeyBytes {
		return nil, t.errorf(ErrInvalid, "the values have %d bytes, and the limit is %d", len(b), maxKeyBytes)
	}
	return b, nil
}

// walk calls visit with each record of a plan and its key in the plan's span, until visit returns false. It skips index
// entries that disagree with their records.
func (t *Table[T]) walk(r txn.Reader, p plan, batch int, visit func(position []byte, record T) bool) error {
	for p.span.Limit = batch; ; {
		found, err := collect(r, p.keyspace, p.span)
		if err != nil {
			return err
		}
		records := found
		if p.index.index != nil {
			if records, err = t.follow(r, found, func([]byte) liveIndex { return p.index }); err != nil {
				return err
			}
		}
		for i, record := range records {
			if record.Value == nil {
				continue
			}
			stored, err := t.decodeAt(record.Key, record.Value)
			if err != nil {
				return err
			}
			current := p.index.index == nil || bytes.Equal(stored.entry(p.index), found[i].Key)
			if current && !visit(found[i].Key, stored.record) {
				return nil
			}
		}
		if len(found) < batch {
			return nil
		}
		p.span = beyond(p.span, found[batch-1].Key)
	}
}

// follow reads the record that each entry refers to. Its value is nil if it is missing, or if indexOf returns the zero
// value for the entry.
func (t *Table[T]) follow(r txn.Reader, entries []txn.Record, indexOf func(entry []byte) liveIndex) ([]txn.Record, error) {
	records := make([]txn.Record, len(entries))
	var keys []txn.Key
	for i, e := range entries {
		if x := indexOf(e.Key); x.index != nil {
			if records[i].Key = x.recordKey(e.Key); records[i].Key != nil {
				keys = append(keys, txn.Key{Keyspace: t.name, Key: records[i].Key})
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
