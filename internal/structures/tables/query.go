package tables

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// Query is table.Query, which has the documentation. For a handle without a mapping, a value is anything that encodes
// as the JSON of its field, or the text of a number or a bool.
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
	by    *index // nil for the primary key
	equal []byte // the packed values of Query.Equal
	span  txn.Span
	whole txn.Span // the span before a cursor or an offset has shortened it
	start bound    // of the query
	end   bound
	began undolog.Mark
	// bounded is the field that has a bound, and zeros is the logical prefix of the keys in which that field is zero. Records
	// without the field are among them, but are within no bounds. zeros is nil if the query has no bound.
	bounded Field
	zeros   []byte
	// fixedAtZero has the fields whose value in Query.Equal is zero, which also selects the records without them.
	fixedAtZero []Field
	repeats     bool // a record can have several entries in the span
}

// bound is a bound of a query: some packed elements, and nothing or afterAll.
type bound struct{ logical, suffix []byte }

func (p *plan) area() area {
	if p.by == nil {
		return p.records()
	}
	return p.by.entries
}

// cursorArea returns the area whose keys the cursors have. It does not depend on the layout, so they outlast Partition.
func (p *plan) cursorArea() area {
	if p.by == nil {
		return p.spread()
	}
	return p.by.spread
}

func (p *plan) order() *Index {
	if p.by == nil {
		return &p.primary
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

// narrow sets the span.
func (p *plan) narrow(q Query) (err error) {
	fields := p.order().Fields
	lower := q.From != nil || q.After != nil
	upper := q.Through != nil || q.Before != nil
	p.equal, err = p.packValues(p.order(), q.Equal)
	switch {
	case err != nil:
		return err
	case q.Limit < 0:
		return errors.New("the limit is negative")
	case q.Offset < 0:
		return errors.New("the offset is negative")
	case isNull(q.From) || isNull(q.After) || isNull(q.Through) || isNull(q.Before):
		return errors.New("a bound of the query is null or a nil pointer; to leave a bound out, do not set it")
	case q.From != nil && q.After != nil, q.Through != nil && q.Before != nil:
		return errors.New("a query has at most one lower and one upper bound")
	case (lower || upper) && len(q.Equal) == len(fields):
		return errors.New("the query has a bound, but its list of equal values leaves no field for it")
	}

	// Only a handle without a mapping warns of records that lack a field.
	rest := p.equal
	for _, f := range fields[:len(q.Equal)] {
		var element []byte
		element, rest, _ = tuple.Cut(rest, 1)
		if p.mapping == nil && f.standsForMissing(element) {
			p.fixedAtZero = append(p.fixedAtZero, f)
		}
	}

	p.start = bound{p.equal, nil}
	p.end = bound{p.equal, afterAll}
	if lower || upper {
		p.bounded = fields[len(q.Equal)]
		p.zeros = slices.Concat(p.equal, packedZeros[p.bounded.Type])
		err := cmp.Or(
			p.setBound(&p.start, q.From, nil),
			p.setBound(&p.start, q.After, afterAll),
			p.setBound(&p.end, q.Through, afterAll),
			p.setBound(&p.end, q.Before, nil),
		)
		if err != nil {
			return err
		}
	}

	a := p.area()
	p.span = txn.Span{
		Start:   later(a.bound(p.start.logical, p.start.suffix), a.first),
		End:     a.bound(p.end.logical, p.end.suffix),
		Reverse: q.Reverse,
	}
	p.whole = p.span
	p.repeats = p.order().ArrayField() >= len(q.Equal)
	if err := p.resume(q.Cursor); err != nil {
		return err
	}

	// Null sorts first, but is not less than a value.
	if upper {
		p.span.Start = later(p.span.Start, a.bound(slices.Concat(p.equal, packedNull), afterAll))
	}
	return nil
}

// isNull reports whether a bound of a Query is set, but has no value. That is usually an accident, which must not select
// all records.
func isNull(bound any) bool {
	if raw, ok := bound.(json.RawMessage); ok {
		return string(raw) == "null"
	}
	return bound != nil && !reflect.Indirect(reflect.ValueOf(bound)).IsValid()
}

// setBound sets b to a value of the bounded field, if one is given.
func (p *plan) setBound(b *bound, value any, suffix []byte) error {
	if value == nil {
		return nil
	}
	element, err := p.convert(p.bounded, value)
	if err == nil {
		*b = bound{slices.Concat(p.equal, tuple.MustPack(element)), suffix}
	}
	return err
}

// digest identifies the query in its cursors. Only a query with several pages needs it.
func (p *plan) digest() []byte {
	a := p.cursorArea()
	start := a.bound(p.start.logical, p.start.suffix)
	end := a.bound(p.end.logical, p.end.suffix)
	sum := sha256.Sum256(tuple.MustPack(a.keyspace, start, end, p.whole.Reverse))
	return sum[:8]
}

// cursorAfter returns the cursor of the page that follows a position.
func (p *plan) cursorAfter(position []byte) string {
	cursor := slices.Concat(p.digest(), p.cursorArea().place(p.area().logical(position)))
	return p.began.Bind(base64.RawURLEncoding.EncodeToString(cursor))
}

// resume leaves out what precedes a cursor.
func (p *plan) resume(text string) error {
	if text == "" {
		return nil
	}
	text, _, _ = strings.Cut(text, undolog.Separator)
	cursor, err := base64.RawURLEncoding.DecodeString(text)
	last, ok := bytes.CutPrefix(cursor, p.digest())
	ok = ok && p.cursorArea().contains(last)
	last = p.area().place(p.cursorArea().logical(last))
	if err != nil || !ok || len(last) == 0 || bytes.Compare(last, p.span.Start) < 0 || bytes.Compare(last, p.span.End) >= 0 {
		return errors.New("the cursor does not belong to this query")
	}
	p.span = p.area().beyond(p.span, last)
	return nil
}

// KeyOf returns where the record with a primary key is stored, if s is the table's definition.
func (t *Table) KeyOf(s Spec, key []any) ([]byte, error) { return t.assuming(s).keyOf(key) }

// assuming returns a scope without indexes, for a definition that has not been read in the operation.
func (t *Table) assuming(s Spec) scope {
	return scope{Table: t, definition: &definition{spec: s, rows: t.recordsIn(s)}}
}

func (s scope) keyOf(key []any) ([]byte, error) {
	if len(key) != len(s.spec.Key) {
		return nil, s.Errorf(ErrInvalid, "the primary key is %s, but %d values are given", shapeOf(s.spec.Key), len(key))
	}
	packed, err := s.packValues(&Index{Fields: s.spec.Key}, key)
	if err != nil {
		return nil, s.Errorf(ErrInvalid, "%w", err)
	}
	return s.placeKey(s.records(), packed)
}

// KeyOfRow is KeyOf for the primary key in a row.
func (t *Table) KeyOfRow(s Spec, r *Row) ([]byte, error) {
	if t.mapping == nil {
		if err := t.assuming(s).checkGiven(r); err != nil {
			return nil, t.Errorf(ErrInvalid, "%w", err)
		}
	}
	packed, err := t.packKey(r, s.Key)
	if err != nil {
		return nil, t.Errorf(ErrInvalid, "%w", err)
	}
	return t.placeKey(t.recordsIn(s), packed)
}

func (t *Table) placeKey(records area, packed []byte) ([]byte, error) {
	key := records.place(packed)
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
	if len(values) == 0 {
		return nil, nil
	}

	packed = make([]byte, 0, usualKeyBytes)
	for i, value := range values {
		f := x.Fields[i]
		given, err := t.convert(f, value)
		stored := given
		if c := t.codec(f); c != nil && err == nil {
			stored, err = c.Stored(given)
		}
		start := len(packed)
		if err == nil {
			packed, err = tuple.Append(packed, stored)
		}

		switch {
		case err != nil:
			return nil, err
		case x.Name == Primary && t.mapping != nil && !sameElement(given, stored):
			return nil, fmt.Errorf("JSON changes the key field %q from %#v to %#v", f.Name, given, stored)
		case x.Sparse && f.empty(packed[start:]):
			return nil, fmt.Errorf("the sparse index %q leaves out records whose field %q is %#v", x.Name, f.Name, stored)
		}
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
