package raftstore

import (
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/scancache"
)

// commit writes batches to the engine. Once the store is open, all engine writes go through it, so that the scan cache
// and the gap cache are updated before any reader can see the writes (rule D5). REQUIRES: the apply queue.
func (s *Store) commit(batches ...engine.Batch) error {
	if first := batches[0].Seq; uint64(first) <= s.published.Load() {
		invariant.Fail("a write at sequence %d, although %d is visible (D1)", first, s.published.Load())
	}
	if err := s.engine.Apply(batches); err != nil {
		return err
	}
	s.metrics.engineWrites(batches)
	s.yield()
	// The gap cache is first: a scan that begins when the scan cache has heard of the writes hears of none of them, so
	// it must not skip a gap that they divide.
	s.gaps.Applied(batches)
	s.yield()
	s.scans.Applied(batches)
	s.applier.hintGaps(batches)
	return nil
}

// block is a part of a read point's span with everything that the read point shows there.
type block struct {
	scancache.Part
	end    []byte // where the next block begins
	cached bool
}

// blocks calls f with the blocks of a span of engine keys, until f returns false. The keys in them lack their first
// strip bytes. It reads from the scan cache where that has the records. Otherwise it reads from the engine and fills
// the cache.
func (v *readPoint) blocks(span keys.Span, strip int, f func(block) (more bool)) error {
	return v.readBlocks(span, strip, true, f)
}

// readBlocks is blocks, but fills the cache only if cache is set.
func (v *readPoint) readBlocks(span keys.Span, strip int, cache bool, f func(block) (more bool)) error {
	if len(v.late) > 0 {
		return v.blocksOfPieces(span, strip, f)
	}
	for !span.Empty() {
		part, next, ok := v.r.store.scans.Find(span, v.seq, v.at, strip)
		if ok {
			if !f(block{part, next, true}) {
				return nil
			}
			span.Start = next
			continue
		}
		more, err := v.fill(keys.Span{Start: span.Start, End: next}, strip, cache, f)
		if err != nil || !more {
			return err
		}
		span.Start = next
	}
	return nil
}

// fill reads a part of the span that the cache does not have from the engine, and may add it to the cache. It
// returns false if f has stopped the scan.
func (v *readPoint) fill(span keys.Span, strip int, cache bool, f func(block) (more bool)) (more bool, err error) {
	s := v.r.store
	buf := batchBuffers.Get().(*[]byte) // one buffer for all batches
	defer batchBuffers.Put(buf)
	var fill *scancache.Fill
	if cache {
		fill = s.scans.Begin(span)
	}
	defer fill.End()
	s.yield()
	more = true
	_, err = v.packed(engine.ScanOptions{
		Span: span, Strip: strip, Buffer: func() []byte { return *buf },
		Blocks: func(b engine.Block) bool {
			s.yield()
			discarded := s.holds.Discarded()
			fill.Add(&b, v.seq, discarded, strip)
			more = f(block{scancache.Part{Batch: b.Batch, Records: b.Records, Bounds: scancache.BoundsOf(&b, discarded)}, b.Span.End, false})
			return more
		},
	})
	return more, err
}
