package raftstore

import (
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// deletesPerHint decides how many deletions are reported to the gap cache: one in deletesPerHint * Cache.Threshold().
// Each report causes a search. A search that finds a living record right behind the deleted one costs as much as a few
// deletions.
const deletesPerHint = 8

// searchGaps searches for one gap, or a part of it, where readers or deletions have reported one, and then posts itself
// again for the next.
func (s *Store) searchGaps() {
	if s.stopped() {
		return
	}
	search, ok := s.gaps.Begin()
	if !ok {
		return
	}
	s.yield()
	// Writes above this sequence are applied after Begin, so the cache hears of them.
	seq := s.holds.Acquire(s.engine.MaxSeq())
	found, err := engine.FindGap(s.engine, search.Span, seq, s.clock.Last(), search.Visits)
	s.holds.Release(seq)
	if err != nil {
		s.fatal(err)
		return
	}
	s.yield()
	s.gaps.End(search, found)
	s.exec.Go(QueueRead, s.searchGaps)
}

// hintGaps reports some of the keys that entries have deleted to the gap cache, so that it knows the gap before the
// first reader comes. REQUIRES: it runs on the apply queue.
func (a *applier) hintGaps(batches []engine.Batch) {
	every := deletesPerHint * a.s.gaps.Threshold()
	for i := range batches {
		var first []byte
		n := 0
		for j := range batches[i].Ops {
			op := &batches[i].Ops[j]
			if !op.Delete || op.Key[0] != storefmt.PrefixData {
				continue
			}
			n++
			if n == 1 {
				first = op.Key
			}
			if n == every {
				a.s.gaps.Missed(first) // a gap is searched forward, so later keys would not find its beginning
				a.s.expectReader(first[1:])
			}
			a.deletes++
			if a.deletes%every == 0 {
				a.s.gaps.Missed(op.Key)
			}
		}
	}
}

// expectReader has the lease of the range with a key renewed, as a read would. Whoever deletes many records usually
// reads on behind them. Writes don't renew a lease, so that read would wait for a quorum of followers that are still
// busy with the deletions.
func (s *Store) expectReader(key []byte) {
	for _, r := range s.replicasIn(keys.KeySpan(key)) {
		r.mu.RLock()
		leads := r.mu.state.leaseholder && r.mu.state.desc.Span.Contains(key)
		r.mu.RUnlock()
		if leads {
			r.leaseWanted.Store(true)
			return
		}
	}
}

// maxGapHints bounds the number of gaps whose starts are stored for the next start of the store.
const maxGapHints = 128

const gapHintsFormat = 1

// gapHints returns the store record with the starts of the longest gaps. They are only hints: the store that reads them
// searches for the gaps again.
func (s *Store) gapHints() raftlog.StoreRecord {
	rec := raftlog.StoreRecord{Kind: storefmt.RecordGaps}
	for _, start := range s.gaps.Longest(maxGapHints) {
		if rec.Value == nil {
			rec.Value = []byte{gapHintsFormat}
		}
		rec.Value = entry.AppendBytes(rec.Value, start)
	}
	return rec
}

// readGapHints searches for the gaps that were known before the store was last stopped, so that the first readers need
// not walk over the deleted records.
func (s *Store) readGapHints() {
	for _, rec := range s.log.StoreRecords(storefmt.RecordGaps) {
		d := entry.NewDecoder(rec.Value)
		if d.Byte() != gapHintsFormat {
			continue // hints in another format are ignored
		}
		for d.Len() > 0 {
			s.gaps.Missed(d.Bytes())
		}
	}
}
