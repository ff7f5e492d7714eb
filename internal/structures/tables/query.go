package tables

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// Query is table.Query, which has the documentation. Without a view, a value is anything that encodes as the JSON of
// its field, or the text of a number or a bool.
type Query struct {
	Index                        string
	Equal                        []any
	From, After, Through, Before any
	Reverse                      bool
	Limit                        int
	Cursor                       string
	Offset                       int
}

// Small reports whether a page of the query usually takes one scan.
func (q Query) Small() bool { return q.Limit < smallBatch && q.Offset == 0 }

// plan is the span that a query reads.
type plan struct {
	scope
	by     *index // nil for the primary key
	equal  []byte // the packed values of Query.Equal
	span   txn.Span
	whole  txn.Span // the span before a cursor or an offset has shortened it
	digest []byte   // identifies the query in its cursors
	began  undolog.Mark
	// bounded is the field that has a bound, and zeros is the logical prefix of the keys in which that field is zero. Records
	// without the field are among them, but are within no bounds. zeros is nil if the query has no bound.
	bounded Field
	zeros   []byte
	// fixedAtZero has the fields whose value in Query.Equal is zero, which also selects the records without them.
	fixedAtZero []Field
	repeats     bool // a record can have several entries in the span
}

func (p plan) area() area {
	if p.by == nil {
		return p.records()
	}
	return p.by.entries
}

func (p plan) order() *Index {
	if p.by == nil {
		return &Index{Fields: p.spec.Key}
	}
	return &p.by.Index
}

func (t *Table) plan(r txn.Reader, q Query) (plan, error) {
	p, err := t.open(r, q.Index, q.Equal)
	if err != nil {
		return p, err
	}
	if err := p.narrow(q); err != nil {
		return p, t.Errorf(ErrInvalid, "%w", err)
	}
	if q.Offset > 0 && q.Cursor == "" { // a cursor is already past the offset
		_, err = p.skip(r, q.Offset)
	}
	return p, err
}

// open returns a plan without a span, for reading the keys of an index that begin with any of some lists of values.
func (t *Table) open(r txn.Reader, index string, prefixes ...[]any) (p plan, err error) {
	p.Table = t
	p.definition, _, err = t.loadNear(r, func(s Spec) (partition []byte) {
		// A copy may not know yet that an index is ready.
		if x := findIndex(s.Indexes, index); index != Primary && (x == nil || x.State == Building || !t.isLocal(s.Key, x)) {
			return nil
		}
		for i, values := range prefixes {
			previous := partition
			if partition = t.partitionOfKey(s, values); i > 0 && !bytes.Equal(partition, previous) {
				return nil
			}
		}
		return partition
	})
	if err != nil {
		return p, err
	}
	if index != Primary {
		if p.by, err = p.liveIndex(index); err != nil {
			return p, err
		}
		if p.by.State != Ready {
			return p, t.Errorf(ErrIndexNotReady, "the backfill of the index %q is not complete", index)
		}
	}
	return p, nil
}

// liveIndex returns an index that is building or ready.
func (s scope) liveIndex(name string) (*index, error) {
	x, declared := s.index(name), findIndex(s.Declared().Indexes, name)
	switch {
	case x != nil && x.State != Dropping:
		return x, s.match(x, declared)
	case x != nil || declared != nil:
		return nil, s.Errorf(ErrIndexNotReady, "the index %q has not been added, or has been dropped", name)
	}
	names := make([]string, len(s.live))
	for i, x := range s.live {
		names[i] = x.Name
	}
	return nil, s.Errorf(ErrInvalid, "it has no index %q; its indexes are %q", name, names)
}

// narrow sets the span and the digest.
func (p *plan) narrow(q Query) error {
	given := func(bound any) bool { return reflect.Indirect(reflect.ValueOf(bound)).IsValid() }
	lower, upper := given(q.From) || given(q.After), given(q.Through) || given(q.Before)
	equal, err := p.packValues(p.order(), q.Equal)
	switch {
	case err != nil:
		return err
	case q.Limit < 0:
		return errors.New("the limit is negative")
	case q.Offset < 0:
		return errors.New("the offset is negative")
	case given(q.From) && given(q.After) || given(q.Through) && given(q.Before):
		return errors.New("a query has at most one lower and one upper bound")
	case (lower || upper) && len(q.Equal) == len(p.order().Fields):
		return errors.New("the query has a bound, but its list of equal values leaves no field for it")
	}
	for i, value := range unpacked(equal) {
		if f := p.order().Fields[i]; p.view == nil && f.Missing != Null && sameElement(value, f.Zero()) {
			p.fixedAtZero = append(p.fixedAtZero, f)
		}
	}
	a := p.area()
	if p.equal = equal; lower || upper {
		p.bounded = p.order().Fields[len(q.Equal)]
		p.zeros = slices.Concat(equal, tuple.MustPack(p.bounded.Zero()))
	}
	at := func(suffix []byte, element ...any) []byte {
		return slices.Concat(a.place(slices.Concat(equal, tuple.MustPack(element...))), suffix)
	}
	p.span = txn.Span{Start: at(nil), End: at(afterAll), Reverse: q.Reverse}
	for _, b := range []struct {
		value  any
		key    *[]byte
		suffix []byte
	}{{q.From, &p.span.Start, nil}, {q.After, &p.span.Start, afterAll}, {q.Through, &p.span.End, afterAll}, {q.Before, &p.span.End, nil}} {
		if given(b.value) {
			v, err := p.convert(p.bounded, b.value)
			if err != nil {
				return err
			}
			*b.key = at(b.suffix, v)
		}
	}
	p.whole, p.repeats = p.span, p.order().ArrayField() >= len(q.Equal)
	if err := p.resume(q.Cursor); err != nil {
		return err
	}
	if afterNull := at(afterAll, nil); upper && bytes.Compare(p.span.Start, afterNull) < 0 {
		p.span.Start = afterNull // null sorts first, but is not less than a value
	}
	return nil
}

// resume sets the digest, and leaves out what precedes a cursor.
func (p *plan) resume(text string) error {
	digest := sha256.Sum256(tuple.MustPack(p.area().keyspace, p.span.Start, p.span.End, p.span.Reverse))
	if p.digest = digest[:8]; text == "" {
		return nil
	}
	text, _, _ = strings.Cut(text, undolog.Separator)
	cursor, err := base64.RawURLEncoding.DecodeString(text)
	last, ok := bytes.CutPrefix(cursor, p.digest)
	if err != nil || !ok || len(last) == 0 || !p.area().contains(last) || bytes.Compare(last, p.span.Start) < 0 || bytes.Compare(last, p.span.End) >= 0 {
		return errors.New("the cursor does not belong to this query")
	}
	p.span = p.area().beyond(p.span, last)
	return nil
}

// KeyOf returns where the record with a primary key is stored, if s is the table's definition.
func (t *Table) KeyOf(s Spec, key []any) ([]byte, error) {
	if len(key) != len(s.Key) {
		return nil, t.Errorf(ErrInvalid, "the primary key is %s, but %d values are given", shapeOf(s.Key), len(key))
	}
	packed, err := t.packValues(&Index{Fields: s.Key}, key)
	if err != nil {
		return nil, t.Errorf(ErrInvalid, "%w", err)
	}
	return t.placeKey(packed)
}

// KeyOfRow is KeyOf for the primary key in a row.
func (t *Table) KeyOfRow(s Spec, r *Row) ([]byte, error) {
	if t.view == nil {
		if err := (scope{Table: t, definition: &definition{spec: s}}).checkGiven(r); err != nil {
			return nil, t.Errorf(ErrInvalid, "%w", err)
		}
	}
	packed, _, err := t.pack(r, s.Key, false)
	if err != nil {
		return nil, t.Errorf(ErrInvalid, "%w", err)
	}
	return t.placeKey(packed)
}

func (t *Table) placeKey(packed []byte) ([]byte, error) {
	key := t.records().place(packed)
	if err := checkKeyLen(key); err != nil {
		return nil, t.Errorf(ErrInvalid, "%w", err)
	}
	return key, nil
}

// partitionOfKey returns the packed partition of the first values of a key, or nil.
func (t *Table) partitionOfKey(s Spec, values []any) []byte {
	partition, _ := t.packValues(&Index{Fields: s.Key}, values[:min(len(values), 1)])
	return partition
}

// packValues packs the values of a lookup for the first fields of an index, or of the primary key if x has no name.
func (t *Table) packValues(x *Index, values []any) (packed []byte, _ error) {
	if len(values) > len(x.Fields) {
		return nil, fmt.Errorf("%d values are given for %s", len(values), shapeOf(x.Fields))
	}
	for i, value := range values {
		f := x.Fields[i]
		given, err := t.convert(f, value)
		stored := given
		if c := t.codec(f); c != nil && err == nil {
			stored, err = c.Stored(given)
		}
		switch {
		case err != nil:
			return nil, err
		case x.Name == Primary && !sameElement(given, stored):
			return nil, fmt.Errorf("JSON changes the key field %q from %#v to %#v", f.Name, given, stored)
		case x.Sparse && f.empty(stored):
			return nil, fmt.Errorf("the sparse index %q leaves out records whose field %q is %#v", x.Name, f.Name, stored)
		}
		packed = append(packed, tuple.MustPack(stored)...)
	}
	if len(packed) > maxKeyBytes {
		return nil, fmt.Errorf("the values have %d bytes, and the limit is %d", len(packed), maxKeyBytes)
	}
	return packed, nil
}

func (t *Table) convert(f Field, value any) (any, error) {
	if c := t.codec(f); c != nil {
		return c.Convert(value)
	}
	return f.convert(value)
}
