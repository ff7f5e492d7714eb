package shuffle

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/keys"
)

// Sorter makes an output of rows that come in any order. When its memory is full it writes a sorted run, and in the end it
// merges the runs. Rows that come in order make a single run. It is not safe for concurrent use.
type Sorter struct {
	store *Store
	limit uint64

	rows    []byte
	entries []entry
	offered uint64
	cutoff  []byte // a row that limit rows do not exceed; nil: none is known
	open    *writer
	runs    []*output
}

// entry stands for a row while rows are sorted, so that most comparisons need not look at the row.
type entry struct {
	prefix uint64 // the first bytes in which keys differ
	at     uint32
}

const entryBytes = 16

// NewSorter returns a sorter that keeps the first limit rows; 0: all. The caller must call Close.
// REQUIRES: the caller has reserved the memory of a part.
func (s *Store) NewSorter(limit uint64) *Sorter { return &Sorter{store: s, limit: limit} }

// Add adds a row, which it copies.
func (s *Sorter) Add(key, value []byte) error {
	if size := len(key) + len(value); size > MaxRow {
		return &api.LimitError{What: "size of a row of a pipeline", Limit: MaxRow, Got: int64(size)}
	}
	s.offered++
	if s.cutoff != nil && compareWith(s.cutoff, key, value) <= 0 {
		return nil
	}
	need := len(s.rows) + len(key) + len(value) + 2*binary.MaxVarintLen32
	if need > cap(s.rows) {
		s.rows = append(make([]byte, 0, max(need, min(4*cap(s.rows), s.store.o.SortBytes))), s.rows...)
	}
	s.entries = append(s.entries, entry{at: uint32(len(s.rows))})
	s.rows = appendRow(s.rows, key, value)
	if len(s.rows)+entryBytes*len(s.entries) >= s.store.o.SortBytes {
		return s.spill()
	}
	return nil
}

// compareWith compares an encoded row with a key and a value.
func compareWith(row, key, value []byte) int {
	k, v, _ := cutRow(row)
	if c := bytes.Compare(k, key); c != 0 {
		return c
	}
	return bytes.Compare(v, value)
}

func (s *Sorter) row(e entry) (key, value []byte) {
	key, value, _ = cutRow(s.rows[e.at:])
	return key, value
}

// sort sorts the entries. REQUIRES: there is one.
func (s *Sorter) sort() {
	shared, _ := s.row(s.entries[0])
	shared = bound(shared)
	for _, e := range s.entries {
		key, _ := s.row(e)
		for !bytes.HasPrefix(key, shared) {
			shared = shared[:len(shared)-1]
		}
	}
	for i, e := range s.entries {
		var prefix [8]byte
		key, _ := s.row(e)
		copy(prefix[:], key[len(shared):])
		s.entries[i].prefix = binary.BigEndian.Uint64(prefix[:])
	}
	slices.SortFunc(s.entries, func(a, b entry) int {
		if a.prefix != b.prefix {
			return cmp.Compare(a.prefix, b.prefix)
		}
		key, value := s.row(b)
		return compareWith(s.rows[a.at:], key, value)
	})
}

// spill writes the rows in memory to the open run, or to a new one if they do not continue it.
func (s *Sorter) spill() error {
	if len(s.entries) == 0 {
		return nil
	}
	s.sort()
	if key, value := s.row(s.entries[0]); s.open != nil && compareWith(s.open.lastRow, key, value) > 0 {
		if err := s.endRun(); err != nil {
			return err
		}
	}
	if s.open == nil {
		s.open = s.store.newWriter()
	}
	for _, e := range s.entries {
		if err := s.open.add(s.row(e)); err != nil {
			return err
		}
		if s.open.info.Rows == s.limit {
			s.cutoff = bytes.Clone(s.open.lastRow) // so all later rows begin a new run
			break
		}
	}
	s.rows, s.entries = s.rows[:0], s.entries[:0]
	return nil
}

func (s *Sorter) endRun() error {
	o, err := s.open.finish()
	if err == nil {
		s.runs, s.open = append(s.runs, o), nil
	}
	return err
}

// Finish completes the output and adds it to a run of the store. info says what the output was made of. Finish adds what it
// has, and returns it. From then on it must not be changed.
func (s *Sorter) Finish(ctx context.Context, run string, info *locuspb.Output) (*locuspb.Output, error) {
	if err := s.spill(); err != nil {
		return nil, err
	}
	s.rows, s.entries = nil, nil
	if s.open == nil {
		s.open = s.store.newWriter()
	}
	if err := s.endRun(); err != nil {
		return nil, err
	}
	for len(s.runs) > 1 {
		if err := s.mergeRuns(ctx); err != nil {
			return nil, err
		}
	}
	o := s.runs[0]
	info.Rows = o.info.Rows
	info.Bytes = o.info.Bytes
	info.Largest = o.info.Largest
	info.Offered = s.offered
	info.First = o.info.First
	info.Last = o.info.Last
	info.Samples = o.info.Samples
	o.info, s.runs = info, nil
	s.store.publish(run, o)
	return info, nil
}

// mergeRuns replaces as many runs by one as can be read at a time.
func (s *Sorter) mergeRuns(ctx context.Context) error {
	lanes := lists.Map(s.runs, (*output).lane)
	n := min(len(lanes), fanIn(lanes, PartMemory/2))
	merged, err := s.store.write(newReader(ctx, lanes[:n], keys.Span{}, PartMemory/2), s.limit)
	if err == nil {
		deleteAll(s.runs[:n])
		s.runs = append(s.runs[n:], merged)
	}
	return err
}

// write makes an output of the first limit rows of a reader; 0: of all.
func (s *Store) write(r *Reader, limit uint64) (o *output, err error) {
	w := s.newWriter()
	for err == nil && (limit == 0 || w.info.Rows < limit) && r.Next() {
		err = w.add(r.Key(), r.Value())
	}
	if err = cmp.Or(err, r.Err()); err == nil {
		o, err = w.finish()
	}
	if err != nil {
		w.abandon()
	}
	return o, err
}

// Close deletes what the sorter has written, unless Finish has succeeded.
func (s *Sorter) Close() {
	if s.open != nil {
		s.open.abandon()
	}
	deleteAll(s.runs)
	s.open, s.runs = nil, nil
}
