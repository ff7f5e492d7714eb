package raftstore

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/text/duration"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// window is the cluster's retention window, where that is longer than Options.Retention.
//
// Rule C18: A wider retention window only delays garbage collection.
// Moves and merges wait for Options.Retention alone (rules C9 and M6), and the history that is older is best effort. A
// store drops it while its disk is nearly full, and shortens it while the versions of one key outgrow the engine's
// tables. The position of a continuous backup also gives way on a nearly full disk, because it outlives its process. A
// read that needs dropped history is refused, and tries the other replicas. Checkpoints save the window, so it also
// holds after a restart without a placement driver.
//
// Within Options.Retention, package keybudget keeps the versions of a key from outgrowing a table.
//
// Without it: a day of overwritten data fills the disks, and the cluster refuses puts until the day is over. Or a
// decommission takes a day.
//
// Tests: TestC18… here and in raftstore/engine; in server, TestRetention….
type window struct {
	option atomic.Int64 // a time.Duration; 0: the cluster has none

	// The ticker's last readings of Store.Window and of Store.affordedWindow.
	wanted, afforded time.Duration
	yields           bool // the ticker has seen a position of a backup that has to give way
}

// SetWindow tells the store the retention window of the cluster; 0: it has none, and Options.Retention applies.
func (s *Store) SetWindow(d time.Duration) { s.window.option.Store(int64(d)) }

// Window returns how far back the store tries to keep history: the cluster's window, or at least Options.Retention.
func (s *Store) Window() time.Duration {
	return max(s.opts.Retention, time.Duration(s.window.option.Load()))
}

// HistoryAge returns the age of the oldest timestamp in the window that garbage collection has spared. Ranges that were
// moved or merged may have less history.
func (s *Store) HistoryAge() time.Duration {
	return min(s.Window(), s.clock.Wall().Sub(s.holds.KeptFrom()))
}

// affordedWindow returns the part of Window for which the disk has room.
func (s *Store) affordedWindow() time.Duration {
	if s.opts.DiskNearlyFull() {
		return s.opts.Retention
	}
	return s.Window()
}

// collectedWindow returns the age up to which a checkpoint keeps history apart from holds. It also bounds the history
// for the readers of changes.
func (s *Store) collectedWindow(now hlc.Timestamp) time.Duration {
	var from, crowded hlc.Timestamp // of the history that the store has room for
	if e, ok := s.engine.(engine.Crowded); ok {
		if upTo := e.ExcessVersions(1); upTo > s.holds.Discarded() {
			from, crowded = s.holds.TimeOf(upTo, now), s.holds.TimeBelow(upTo)
			if upTo := e.ExcessVersions(s.crowding()); upTo > s.holds.Discarded() {
				s.holds.RaiseFloor(min(s.holds.TimeBelow(upTo), now.Add(-s.opts.Retention)))
			}
		}
	}
	s.budget.crowdedFrom.Store(uint64(crowded))
	s.holds.LimitUnread(s.opts.UnreadBudget(), now.Add(-s.opts.Retention))

	if s.opts.DiskNearlyFull() {
		s.holds.Yield(now.Add(-s.opts.Retention))
		return s.opts.Retention
	}
	s.holds.Yield(0)
	return min(s.Window(), max(s.opts.Retention, now.Sub(from)))
}

// followWindow takes a checkpoint if the window has changed, or a backup's position has to give way. That saves the window,
// and lets the discard sequence advance. REQUIRES: the ticker.
func (s *Store) followWindow() {
	w := &s.window
	wanted := s.Window()
	afforded := s.affordedWindow()
	now := s.clock.Wall()
	yields := s.opts.DiskNearlyFull() && s.holds.YieldsBelow(now.Add(-afforded), now)
	drops := afforded < w.afforded || yields && !w.yields
	if drops {
		s.logger.Info("dropping history", "older_than", afforded, "disk_nearly_full", afforded < wanted || yields)
		s.countHistoryAsGarbage(now.Add(-afforded))
	}
	if drops || wanted != w.wanted {
		s.checkpoint(raftlog.Batch{}, nil)
	}
	w.wanted = wanted
	w.afforded = afforded
	w.yields = yields
}

// countHistoryAsGarbage makes the engine rewrite its files when the history before a timestamp is discarded. Otherwise
// only compactions free overwritten versions, and these need new writes, which a full disk refuses. Nothing counts such
// versions, so the estimate is everything that is not live.
func (s *Store) countHistoryAsGarbage(before hlc.Timestamp) {
	garbage := engine.UncompressedSize(s.engine)
	for _, r := range s.Ranges() {
		garbage -= int64(r.Bytes)
	}
	if seq := s.holds.SeqAt(before); seq > s.holds.Discarded() {
		s.reclaim.RaiseTo(garbage, seq)
	}
}

// oldestReadable returns approximately the oldest timestamp that can be read here, and why older ones can't.
func (r *Replica) oldestReadable() (oldest hlc.Timestamp, reason string) {
	s := r.store
	oldest = s.clock.Wall().Add(-s.Window())
	reason = fmt.Sprintf(`history expires after %s ("locus retention DURATION" keeps more from now on)`, duration.Format(s.Window()))
	if s.Window() > s.opts.Retention && s.holds.KeptFrom() > oldest {
		oldest, reason = s.keptFrom(), "history expires early on a nearly full disk or beside a very busy range, or the window was narrower then"
	}
	oldest = min(oldest, s.oldestKept())
	if begins := r.history.Oldest(); begins > oldest {
		return begins, `the cluster is younger, or the range's history was lost in a move, a merge or many splits, or discarded by "locus recover"`
	}
	return oldest, reason
}
