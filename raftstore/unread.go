package raftstore

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/retention"
)

// Every replica keeps the versions that the triggers and window jobs of its range have yet to read (rule Y4). It knows their
// frontiers from its own progress records, so this needs no other node, and works while the range has no quorum.

// surveysPerWindow is how often the frontiers are read within the retention window. A change that the last survey has not seen
// is so young that the window keeps it.
const surveysPerWindow = 20

// surveyFrontiersDue reads the frontiers if it is time for that.
func (s *Store) surveyFrontiersDue() {
	every := max(1, int32(s.opts.Retention/surveysPerWindow/s.opts.TickInterval/housekeepingTicks))
	if s.ticks.Load()/housekeepingTicks%every != 0 || !s.clock.Anchored() || !s.surveying.CompareAndSwap(false, true) {
		return
	}
	s.exec.Go(QueueRead, func() {
		defer s.surveying.Store(false)
		if s.stopped() {
			return
		}
		oldest, err := s.oldestUnread()
		if err != nil {
			s.fatal(err)
			return
		}
		s.holds.KeepUnread(oldest)
	})
}

// oldestUnread returns the timestamp from which changes are to be kept for the jobs of this store's ranges; 0: none.
func (s *Store) oldestUnread() (hlc.Timestamp, error) {
	frontiers, err := s.frontiers()
	if err != nil || len(frontiers) == 0 {
		return 0, err
	}
	oldest, floor := hlc.Max, s.clock.Wall().Add(-s.opts.UnreadKept)
	for _, r := range s.allReplicas() {
		desc := r.snapshot().desc
		if desc == nil {
			continue
		}
		i, _ := slices.BinarySearchFunc(frontiers, desc.Span.Start, func(f keyFrontier, key []byte) int { return bytes.Compare(f.key, key) })
		for ; i < len(frontiers) && desc.Span.Contains(frontiers[i].key); i++ {
			if done := frontiers[i].done; max(done, floor) < oldest {
				if keep, err := r.keepsFor(done, floor); err != nil {
					return 0, err
				} else if keep {
					oldest = max(done, floor)
				}
			}
		}
	}
	if oldest == hlc.Max {
		return 0, nil
	}
	return oldest, nil
}

// keyFrontier is the lowest timestamp of the frontier in the progress record of a key.
type keyFrontier struct {
	key  []byte
	done hlc.Timestamp
}

// frontiers reads the frontiers of all ranges, in key order.
func (s *Store) frontiers() (out []keyFrontier, failed error) {
	seq := s.holds.Acquire(s.engine.MaxSeq())
	defer s.holds.Release(seq)
	all := view{store: s, seq: seq, overlay: &overlay{}}
	err := all.records(keyrecord.Progress, keys.Span{}, func(r *keyrecord.Record) bool {
		var p progress
		failed = p.join(r)
		if f := p.frontier(); f != nil {
			out = append(out, keyFrontier{r.Key, f.Oldest()})
		}
		return failed == nil
	})
	if err != nil {
		return nil, err
	}
	return out, failed
}

// keepsFor reports whether history is to be kept for a job with a frontier. It is not if the job is at rest, or has lost changes
// already. A frontier below floor may be one that was at rest until a moment ago.
func (r *Replica) keepsFor(done, floor hlc.Timestamp) (bool, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, holds := &r.mu.state, r.store.holds
	switch {
	case s.gone || s.ingesting || done >= s.applied.TS:
		return false, nil
	case done >= floor || r.history.Oldest() >= floor: // the other replicas may have the changes, and must stay (rule C9)
		return true, nil
	}
	oldest := holds.AcquireOldest()
	defer holds.Release(oldest)
	_, readable, err := r.history.At(retention.States{Engine: r.store.engine, Records: appliedRecords{}, Undone: holds.Undone()}, done, oldest, s.visible)
	return readable, err
}
