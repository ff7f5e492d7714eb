package hometx

import (
	"bytes"
	"iter"
	"slices"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/txn"
)

// firstPage is the number of records that a scan without a limit reads at first. Each further page is four times as
// large.
const firstPage = 32

// fewRecords is room for the page of most scans.
const fewRecords = 4

// Scan implements txn.Tx. A scan that begins in the range stays at home until it reaches the range's bound.
func (t *Tx) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		s, err := t.open(keyspace, span)
		for passed := 0; err == nil && (span.Limit <= 0 || passed < span.Limit); passed++ {
			var r record
			if r, err = s.next(); err == nil && (r.Key == nil || !yield(r, nil)) {
				return
			}
		}
		if err != nil {
			yield(txn.Record{}, err)
		}
	}
}

// scan merges the records of the range with the writes that the run had made when the scan began. It copies the records
// in pages, so that the procedure never holds an iterator of the engine, which it could keep beyond its run.
type scan struct {
	t       *Tx
	reverse bool
	// unread is the part of the span within the range that no page has covered. leaves: the span goes on beyond it.
	unread keys.Span
	leaves bool
	// page and own have the records and writes that the scan has yet to pass, in its order.
	page, own []record
	pageSize  int
}

func (t *Tx) open(keyspace string, span txn.Span) (*scan, error) {
	whole, ok := t.layout.OrderedSpan(span.Start, span.End)
	if !ok || keyspace != t.keyspace || t.charge(span.Start, span.End) != nil {
		return nil, raftstore.ErrLeftHome
	}
	s := &scan{t: t, reverse: span.Reverse, unread: whole, pageSize: firstPage}
	if whole.Empty() {
		return s, nil
	}
	s.unread = whole.Intersect(t.from.Span())
	beginsHere, endsHere := bytes.Equal(s.unread.Start, whole.Start), bytes.Equal(s.unread.End, whole.End)
	if s.reverse {
		beginsHere, endsHere = endsHere, beginsHere
	}
	s.leaves = !endsHere
	if !beginsHere || s.unread.Empty() {
		return nil, raftstore.ErrLeftHome
	}
	for _, w := range t.own {
		if bytes.Compare(w.Key, span.Start) >= 0 && (len(span.End) == 0 || bytes.Compare(w.Key, span.End) < 0) {
			if err := t.charge(w.Key, w.Value); err != nil {
				return nil, err
			}
			s.own = append(s.own, w.record)
		}
	}
	slices.SortFunc(s.own, s.compare)
	if span.Limit > 0 {
		s.pageSize = min(span.Limit, firstPage) + len(s.own) // each write may hide a record
	}
	return s, nil
}

func (s *scan) compare(a, b record) int {
	if s.reverse {
		a, b = b, a
	}
	return bytes.Compare(a.Key, b.Key)
}

// next returns the next record, which the caller owns. Its key is nil at the end of the span.
func (s *scan) next() (r record, err error) {
	for r.Value == nil {
		if len(s.page) == 0 && !s.unread.Empty() {
			if err := s.fetch(); err != nil {
				return record{}, err
			}
		}
		switch {
		case len(s.own) > 0 && (len(s.page) == 0 || s.compare(s.own[0], s.page[0]) <= 0):
			if len(s.page) > 0 && bytes.Equal(s.own[0].Key, s.page[0].Key) {
				s.page = s.page[1:]
			}
			r, s.own = record{Key: bytes.Clone(s.own[0].Key), Value: bytes.Clone(s.own[0].Value)}, s.own[1:]
		case len(s.page) > 0:
			r, s.page = s.page[0], s.page[1:]
		case s.leaves:
			return record{}, raftstore.ErrLeftHome
		default:
			return record{}, nil
		}
	}
	return r, nil
}

// fetch reads the next page, which is empty only if no record is left.
func (s *scan) fetch() error {
	span, header := s.unread, s.t.layout.HeaderLen()
	s.unread.End = span.Start
	s.page = make([]record, 0, min(s.pageSize, fewRecords))
	var spent error
	err := s.t.from.Scan(span, s.reverse, func(key, value []byte) bool {
		if spent = s.t.charge(key, value); spent != nil {
			return false
		}
		n := len(key) - header
		both := slices.Concat(key[header:], value)
		if s.page = append(s.page, record{Key: both[:n:n], Value: both[n:]}); len(s.page) < s.pageSize {
			return true
		}
		s.unread = (keys.Span{Start: keys.Next(key), End: span.End})
		if s.reverse {
			s.unread = keys.Span{Start: span.Start, End: bytes.Clone(key)}
		}
		return false
	})
	s.pageSize *= 4
	if err != nil {
		return err
	}
	return spent
}
