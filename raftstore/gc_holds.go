package raftstore

import (
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/raftstore/internal/retention"
)

// Hold is a timestamp that the cluster keeps readable beyond the retention window, until a deadline (rule C9):
//
//	type Hold struct {
//		Timestamp hlc.Timestamp
//		Deadline  hlc.Timestamp // by this store's clock
//		Yields    bool          // it gives way as the retention window does (rule C18)
//	}
type Hold = retention.Hold

// Retain replaces the list of holds by the cluster's current one. It returns the oldest timestamp for which the store
// can guarantee complete history; older versions may have been dropped already. After the call the store keeps
// everything that a hold at or above this timestamp needs until the hold's deadline, unless a later call omits the
// hold. The caller must not modify the list afterwards.
func (s *Store) Retain(holds []Hold) (from hlc.Timestamp) {
	s.holds.Retain(holds)
	if s.Window() > s.opts.Retention {
		// Merges drop only history that is best effort (rule C18), and the holder may not even read the merged ranges.
		return s.keptFrom()
	}
	return max(s.keptFrom(), s.holds.MergeFloor())
}

// keptFrom returns the oldest timestamp that garbage collection has certainly spared; 0: it has dropped nothing.
func (s *Store) keptFrom() hlc.Timestamp {
	if start := s.holds.KeptFrom(); start != 0 {
		return start.Add(s.clock.MaxOffset())
	}
	return 0
}

// ConfirmHolds tells the store that it knows all holds of the cluster: those of the last call of Retain, or none. Until
// then a store drops no further versions during the first retention window after a restart, because a hold may need them.
// See also Options.AwaitsHolds.
func (s *Store) ConfirmHolds() { s.restart.holdsKnown.Store(true) }

// Retention returns Options.Retention.
func (s *Store) Retention() time.Duration { return s.opts.Retention }

// Held returns the number of timestamps that the store keeps beyond the retention window, and the age of the oldest.
// The driver does not send a hold if an older one lasts as long, so the cluster may have more.
func (s *Store) Held() (n int, age time.Duration) {
	now := s.clock.Wall()
	n, oldest := s.holds.Active(now)
	if n == 0 {
		return 0, 0
	}
	return n, max(0, now.Sub(oldest))
}

// oldestKept returns the start of the retention window, or the oldest held timestamp whose history this store has, if
// that is older.
func (s *Store) oldestKept() hlc.Timestamp { return s.windowOr(s.holds.OldestKept) }

// oldestWanted returns the start of the retention window, or the oldest held timestamp if that is older, even if this
// store does not have its history: other stores may.
func (s *Store) oldestWanted() hlc.Timestamp { return s.windowOr(s.holds.OldestHeld) }

func (s *Store) windowOr(oldest func(now hlc.Timestamp) hlc.Timestamp) hlc.Timestamp {
	now := s.clock.Wall()
	start := now.Add(-s.opts.Retention)
	if t := oldest(now); t != 0 {
		start = min(start, t)
	}
	return start
}
