package scancache

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/raftstore/engine"
)

// blocks passes the blocks of a span to f, as raftstore does.
func (s *store) blocks(sp keys.Span, seq ids.Seq, at hlc.Timestamp, f func(p Part, end []byte) bool) {
	for more := true; more && !sp.Empty(); {
		part, next, ok := s.c.Find(sp, seq, at, 4)
		s.between()
		if ok {
			more = f(part, next)
		} else {
			fill := s.c.Begin(keys.Span{Start: sp.Start, End: next})
			s.between()
			_, err := engine.ScanPacked(s.e, engine.ScanOptions{
				Span: keys.Span{Start: sp.Start, End: next}, Seq: seq, At: at, Strip: 4, BatchBytes: s.batch,
				Blocks: func(b engine.Block) bool {
					s.between()
					fill.Add(&b, seq, 0, 4)
					more = f(Part{Batch: bytes.Clone(b.Batch), Records: b.Records, Bounds: BoundsOf(&b, 0)}, b.Span.End)
					return more
				},
			})
			require.NoError(s.t, err)
			fill.End()
		}
		sp.Start = next
	}
}

// cells reads a span piece by piece. The "function" returns all records, so that a wrong result can't be overlooked.
func (s *store) cells(sp, within keys.Span, name string, seq ids.Seq, at hlc.Timestamp) (got []byte, known int) {
	r := s.c.BeginCells(sp, within, name, seq, at)
	defer r.End()
	s.between()
	for !sp.Empty() {
		p := r.Next(sp)
		require.False(s.t, p.Span.Empty())
		require.Equal(s.t, string(sp.Start), string(p.Span.Start))
		require.True(s.t, sp.ContainsSpan(p.Span))
		if p.Known {
			known++
			got = append(got, p.Result.Value...)
			require.Equal(s.t, packed.Len(p.Result.Value), p.Result.Records)
			sp.Start = p.Span.End
			continue
		}
		var bounds Bounds
		var read Result
		end := p.Span.End
		s.blocks(p.Span, seq, at, func(part Part, next []byte) bool {
			bounds.Narrow(part.Bounds)
			read.Value = append(read.Value, part.Batch...)
			read.Records += part.Records
			end = next
			return p.MaxBytes == 0 || len(read.Value) < p.MaxBytes
		})
		read.Bytes = len(read.Value)
		got = append(got, read.Value...)
		s.between()
		r.Keep(&p, end, bounds, read)
		sp.Start = end
	}
	return got, known
}

func (s *store) checkCells(sp, within keys.Span, name string, seq ids.Seq, at hlc.Timestamp) (known int) {
	s.t.Helper()
	got, known := s.cells(sp, within, name, seq, at)
	require.Equal(s.t, string(s.direct(sp, seq, at, 4)), string(got), "%s at sequence %d, time %d", sp, seq, at)
	return known
}

// all reads everything.
func (s *store) all(name string, seq ids.Seq) (known int) {
	s.t.Helper()
	known = s.checkCells(span("d", "e"), span("d", "e"), name, seq, 0)
	s.consistent()
	return known
}

// fillCells writes 100 records, which make about 4 cells.
func fillCells(t *testing.T) *store {
	s := newStore(t, minBytes<<4)
	for i := range 100 {
		s.apply(put(fmt.Sprintf("d/%02d", i), "0123456789", 0))
	}
	require.Zero(t, s.all("f", s.seq))
	return s
}

// TestACellOfOtherWritesIsRemembered: after a write only the cell that it falls into is read again.
func TestACellOfOtherWritesIsRemembered(t *testing.T) {
	s := fillCells(t)
	cells := s.all("f", s.seq)
	require.GreaterOrEqual(t, cells, 3)
	s.apply(put("d/50", "new", 0))
	require.Equal(t, cells-1, s.all("f", s.seq))
	require.Equal(t, cells, s.all("f", s.seq))
	require.Zero(t, s.all("g", s.seq), "another function")
	require.Equal(t, cells, s.all("f", s.seq))
	require.Equal(t, cells, s.all("g", s.seq))
}

// TestK1ATombstoneBoundsTheResult plays the execution that breaks without the rule: b is deleted at 2, and a result
// made at 3. A reader at 1 must not get it.
func TestK1ATombstoneBoundsTheResult(t *testing.T) {
	s := newStore(t, minBytes)
	s.apply(put("d/ka", "1", 0), put("d/kb", "1", 0))
	s.apply(del("d/kb"))
	s.apply(put("e", "1", 0))
	s.all("f", 3)
	require.Zero(t, s.all("f", 1))
	require.Equal(t, 1, s.all("f", 2), "the tombstone's own sequence sees what later ones see")
}

// TestK2AWriteDuringTheRun: a result is not kept if a key of its cell was written after the reader took its sequence,
// whenever that was.
func TestK2AWriteDuringTheRun(t *testing.T) {
	for _, cached := range []bool{false, true} {
		for when := 1; ; when++ {
			s := newStore(t, minBytes)
			s.apply(put("d/ka", "old", 0))
			if cached {
				s.check(span("d", "e"), s.seq, 0, 4)
			}
			seq, n := s.seq, 0
			s.between = func() {
				n++
				if n == when {
					s.apply(put("d/kb", "new", 0))
				}
			}
			s.all("f", seq)
			if n < when {
				require.Greater(t, when, 3)
				break
			}
			require.Zero(t, s.all("f", s.seq), "%d: a later reader finds it", when)
		}
	}
}

// TestK2ManyWritesDuringTheRun: if more keys are written during a run than the cache records, results behind the last
// recorded one are not kept, because a write there may have been missed.
func TestK2ManyWritesDuringTheRun(t *testing.T) {
	for when, n := 1, 1; when <= n; when++ {
		s := fillCells(t)
		seq := s.seq
		s.apply(put("d/99", "newer", 0)) // so that the last cell has to be read
		n = 0
		s.between = func() {
			n++
			if n == 1 {
				for i := range maxWrites + 10 {
					s.apply(del(fmt.Sprintf("d/00%05d", i)))
				}
			}
			if n == when {
				s.apply(put("d/99", "newest", 0))
			}
		}
		s.all("f", seq+1)
		s.between = func() {}
		s.all("f", s.seq)
	}
}

// TestK3EmptyBlocksCount: a part without records has bounds, too.
func TestK3EmptyBlocksCount(t *testing.T) {
	s := newStore(t, minBytes)
	s.apply(put("e", "", 0))
	seq := s.seq
	s.apply(put("d/ka", "new", 0)) // applied, and above the reader's sequence
	s.all("f", seq)
	require.Zero(t, s.all("f", s.seq))
}

// TestK4WritesReachTheCellsOfAnEmptyCache: results live longer than the blocks that they were made of.
func TestK4WritesReachTheCellsOfAnEmptyCache(t *testing.T) {
	s := fillCells(t)
	for len(s.c.mu.live) > 0 {
		s.c.evict(s.c.mu.live)
	}
	s.apply(put("d/50", "new", 0))
	s.all("f", s.seq)
}

// TestCellsAreCut: a cell that has grown is cut, and cells that have shrunk become one.
func TestCellsAreCut(t *testing.T) {
	s := fillCells(t)
	before := ordered.AsSet(s.c.mu.cells).Len()
	for i := range 400 {
		s.apply(put(fmt.Sprintf("d/50%03d", i), "0123456789", 0))
	}
	s.all("f", s.seq)
	grown := ordered.AsSet(s.c.mu.cells).Len()
	require.Greater(t, grown, before+3)
	require.Equal(t, grown, s.all("f", s.seq))
	for range 2 { // a write to a cell that has shrunk joins it with its neighbours
		for i := range 100 {
			s.apply(del(fmt.Sprintf("d/%02d", i)))
		}
		for i := range 400 {
			s.apply(del(fmt.Sprintf("d/50%03d", i)))
		}
		s.all("f", s.seq)
	}
	require.Equal(t, 1, ordered.AsSet(s.c.mu.cells).Len())
	require.Equal(t, 1, s.all("f", s.seq))
}

// TestSmallReadersLeaveNoCells: a reader of a few records would otherwise leave a cell that everybody else finds.
func TestSmallReadersLeaveNoCells(t *testing.T) {
	s := newStore(t, minBytes<<4)
	for i := range 100 {
		s.apply(put(fmt.Sprintf("d/%02d", i), "0123456789", 0))
	}
	for i := range 99 {
		s.checkCells(span(fmt.Sprintf("d/%02d", i), fmt.Sprintf("d/%02d", i+1)), span("d", "e"), "f", s.seq, 0)
	}
	require.Zero(t, ordered.AsSet(s.c.mu.cells).Len())
}

// TestReadersOfTheEndLeaveNoSmallCells: nor does a reader who begins near the end of the data.
func TestReadersOfTheEndLeaveNoSmallCells(t *testing.T) {
	s := newStore(t, minBytes<<4)
	for i := range 100 { // about 4 cells
		s.apply(put(fmt.Sprintf("d/%02d", i), "0123456789", 0))
	}
	for i := 99; i >= 0; i-- {
		s.checkCells(span(fmt.Sprintf("d/%02d", i), "e"), span("d", "e"), "f", s.seq, 0)
	}
	s.all("f", s.seq)
	require.Less(t, ordered.AsSet(s.c.mu.cells).Len(), 10)
}

// TestTheSecondReaderKeepsNothing: a reader that has stopped early does not cut the cell that another one has made
// meanwhile.
func TestTheSecondReaderKeepsNothing(t *testing.T) {
	s := newStore(t, minBytes<<4)
	whole := span("d", "e")
	a, b := s.c.BeginCells(whole, whole, "a", 1, 0), s.c.BeginCells(whole, whole, "b", 1, 0)
	defer a.End()
	defer b.End()
	pa, pb := a.Next(whole), b.Next(whole)
	a.Keep(&pa, []byte("d/50"), Bounds{}, Result{Value: []byte("a"), Bytes: s.c.cellSize})
	b.Keep(&pb, []byte("d/20"), Bounds{}, Result{Value: []byte("b"), Bytes: s.c.cellSize / 2})
	require.True(t, a.Next(whole).Known)
}

// TestASplitCutsItsCell: a cell that crosses the bounds of its range is replaced by one on each side.
func TestASplitCutsItsCell(t *testing.T) {
	s := fillCells(t)
	cells := s.all("f", s.seq)
	right, left := span("d/40", "e"), span("d", "d/40")
	for _, side := range []keys.Span{right, left} {
		known := s.checkCells(side, side, "f", s.seq, 0)
		require.Equal(t, known+1, s.checkCells(side, side, "f", s.seq, 0))
		s.consistent()
	}
	require.Equal(t, cells+1, ordered.AsSet(s.c.mu.cells).Len())
	require.Equal(t, cells+1, s.all("f", s.seq))
}

// TestReadersOfThePastTakeNoPlace: a result that holds only before a record has expired does not replace one that holds
// for the readers to come.
func TestReadersOfThePastTakeNoPlace(t *testing.T) {
	s := newStore(t, minBytes)
	s.apply(put("d/ka", "", 50))
	for _, at := range []hlc.Timestamp{60, 40} {
		require.Zero(t, s.checkCells(span("d", "e"), span("d", "e"), "f", s.seq, at))
	}
	require.Equal(t, 1, s.checkCells(span("d", "e"), span("d", "e"), "f", s.seq, 60))
}

// TestResultsHaveTheirShare: results take no more than their share of the cache.
func TestResultsHaveTheirShare(t *testing.T) {
	s := newStore(t, minBytes<<2)
	for i := range 3000 {
		s.apply(put(fmt.Sprintf("d/%04d", i), "0123456789", 0))
	}
	for i := range 20 {
		s.all(fmt.Sprint("f", i/10), s.seq)
	}
	require.Positive(t, s.c.Stats().Remembered)
}

// BenchmarkAppliedToCells is one write into a cache that has cells.
func BenchmarkAppliedToCells(b *testing.B) {
	c := New(512<<20, 1<<20, 'd', 1)
	for i := range 4000 {
		c.addCell(keys.Span{Start: fmt.Appendf(nil, "d%08d", i*10), End: fmt.Appendf(nil, "d%08d", i*10+10)})
	}
	batch := []engine.Batch{{Seq: 2}}
	for i := range 100 {
		batch[0].Ops = append(batch[0].Ops, engine.Op{Key: fmt.Appendf(nil, "d%08d", i*397)})
	}
	b.ReportAllocs()
	for b.Loop() {
		c.Applied(batch)
	}
}
