package raftstore

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// surveysPerWindow is how often the frontiers are read within the retention window. A change that the last survey has not seen
// is so young that the window keeps it.
const surveysPerWindow = 20

// surveyFrontiersDue reads the frontiers if it is time for that, or if garbage collection waits for them after a
// restart.
//
// Rule Y4: Every replica retains unread changes, within a budget of bytes.
// Each store reads the frontiers in its progress records 20 times per retention window, and retains newer versions. The
// positions of sinks and of continuous backups are holds without a deadline. No time limits any of these readers. Beyond
// the retention window, a store keeps their history until it has applied Options.UnreadBudget more bytes, and
// checkpoints save that count. It reports the use of the budget, so that "locus status --check" fails at a quarter.
// The history is shorter if the engine cannot keep that many versions of one key (see crowding).
//
// Frontiers need no other node, so they work while the range has no quorum. A frontier acts as a hold (rule C9) for its
// own range, and does not restrict the moves of other ranges. A leaseholder that was
// created from a snapshot reads older changes from another replica (server/internal/compute/jobhost/continuous_range.go:
// elsewhere).
//
// If no replica has the next changes, the job pauses and reports the gap. It skips the gap only if the latest Resume
// asks for that (server/events/follower.go: read).
//
// Without it: a range loses its quorum for 20 minutes while its trigger is 50 ms behind. The retention window moves on,
// and the first of two overwrites is lost. Or a trigger is paused over a weekend, and loses changes on an empty disk. Or,
// without the budget, a forgotten one fills the disks.
//
// Tests: TestY4EveryReplicaKeepsUnreadChanges, TestY4UnreadChangesConcernTheirOwnRange,
// TestY4AYoungLeaseholderReadsElsewhere, TestY4AGapPausesATrigger; in internal/suites/features, TestY4….
func (s *Store) surveyFrontiersDue() {
	every := max(1, int32(s.opts.Retention/surveysPerWindow/s.opts.TickInterval/housekeepingTicks))
	resume := s.restart.mayResume()
	due := resume || s.ticks.Load()/housekeepingTicks%every == 0
	if !due || !s.clock.Anchored() || !s.surveying.CompareAndSwap(false, true) {
		return
	}
	s.restart.resumed = s.restart.resumed || resume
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
		if resume && s.holds.Resume() {
			s.checkpoint(raftlog.Batch{}, nil) // only a checkpoint raises the discard sequence
		}
	})
}

// unreadBudget is what a store knows about its budget for unread changes.
type unreadBudget struct {
	// crowdedFrom is the timestamp since which one key has got as many versions as the engine's tables should have, as of
	// the last checkpoint; 0: none has.
	crowdedFrom atomic.Uint64
	// slowestJob is the id of the job with the oldest unread changes at the last survey, as a string.
	slowestJob atomic.Value
}

// crowding returns the multiple of Options.KeyBytes up to which the versions of one key are kept for readers. That is
// at most 1 GiB, a quarter of what a table can have.
func (s *Store) crowding() int { return int(max(1, min(8, 1<<30/s.opts.KeyBytes))) }

// bytes returns Options.UnreadBudget, or less if the engine would get too many versions of one key within it. That
// estimate assumes a steady workload, so it serves only for an early report.
func (b *unreadBudget) bytes(s *Store) int64 {
	budget := s.opts.UnreadBudget()
	if from := hlc.Timestamp(b.crowdedFrom.Load()); from != 0 {
		return min(budget, int64(s.crowding())*s.holds.WrittenSince(from))
	}
	return budget
}

// UnreadUsage returns the use of the budget for unread changes. A reader within the retention window uses none of it.
func (s *Store) UnreadUsage() []share.Usage {
	now := s.clock.Wall()
	oldest := s.holds.OldestUnread(now)
	if oldest == 0 || now.Sub(oldest) < s.opts.Retention {
		return nil
	}
	return []share.Usage{{Name: share.UnreadBytes, Used: s.holds.WrittenSince(oldest), Max: s.budget.bytes(s)}}
}

// oldestUnread returns the timestamp from which changes are to be kept for the jobs of this store's ranges; 0: none. It tells each
// replica that of its own jobs.
func (s *Store) oldestUnread() (oldest hlc.Timestamp, err error) {
	frontiers, err := s.frontiers(keys.Span{})
	if err != nil {
		return 0, err
	}
	visited := s.replicasOf(s.unread.Take())
	for _, f := range frontiers {
		visited = append(visited, s.replicasIn(keys.KeySpan(f.key))...)
	}
	for _, r := range distinct(visited) {
		own, err := r.slowestJob(frontiers)
		if err != nil {
			return 0, err
		}
		r.unread.Store(uint64(own.done))
		if own.done == 0 {
			continue
		}
		s.unread.Put(r.id, true)
		if oldest == 0 || own.done < oldest {
			oldest = own.done
			s.budget.slowestJob.Store(own.job)
		}
	}
	return oldest, nil
}

// slowestJob returns the oldest frontier for which the range keeps changes, raised to the budget's floor. It is zero if
// there is none. frontiers are in key order.
func (r *Replica) slowestJob(frontiers []keyFrontier) (slowest keyFrontier, err error) {
	desc, floor := r.snapshot().desc, r.store.holds.Floor()
	if desc == nil {
		return slowest, nil
	}
	i, _ := slices.BinarySearchFunc(frontiers, desc.Span.Start, func(f keyFrontier, key []byte) int { return bytes.Compare(f.key, key) })
	for ; i < len(frontiers) && desc.Span.Contains(frontiers[i].key); i++ {
		from := max(frontiers[i].done, floor, 1)
		if slowest.done != 0 && from >= slowest.done {
			continue
		}
		if keep, err := r.keepsFor(frontiers[i].span, frontiers[i].done, floor); err != nil {
			return slowest, err
		} else if keep {
			slowest = keyFrontier{done: from, job: frontiers[i].job}
		}
	}
	return slowest, nil
}

// oldestWanted returns the oldest timestamp at which somebody may still read the range, even if this replica does not have its
// history. The engine keeps versions for the jobs of all ranges, but only a range's own jobs count here: otherwise one paused
// trigger would keep the replicas of every range on the store from moving (rule C9).
func (r *Replica) oldestWanted() hlc.Timestamp {
	start := r.store.oldestWanted()
	if unread := hlc.Timestamp(r.unread.Load()); unread != 0 {
		return min(start, unread)
	}
	return start
}

// keyFrontier is the lowest timestamp of the frontier in the progress record of a key.
type keyFrontier struct {
	key  []byte
	done hlc.Timestamp
	span keys.Span // of a piece with that timestamp
	job  string    // the id
}

// frontiers reads the frontiers in a span, in key order.
func (s *Store) frontiers(span keys.Span) (out []keyFrontier, failed error) {
	seq := s.holds.Acquire(s.engine.MaxSeq())
	defer s.holds.Release(seq)
	all := s.storedReader(seq)
	err := all.records(keyrecord.Progress, span, func(r *keyrecord.Record) bool {
		var f frontier.Frontier
		if f, failed = jobeval.FrontierOf(r); f != nil {
			oldest := slices.MinFunc(f, func(a, b frontier.Piece) int { return cmp.Compare(a.Done, b.Done) })
			job, _, _ := strings.CutLast(string(r.ID), "@") // see api.JobName
			out = append(out, keyFrontier{r.Key, oldest.Done, oldest.Span, job})
		}
		return failed == nil
	})
	return out, cmp.Or(err, failed)
}

// keepsFor reports whether history is to be kept for a job with a frontier. It is not if the job is at rest (rule Y5), or has
// lost changes already. A frontier below the history that the store has kept may be one that was at rest until a moment ago.
func (r *Replica) keepsFor(span keys.Span, done, floor hlc.Timestamp) (bool, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, holds := &r.mu.state, r.store.holds
	switch {
	case s.gone || s.ingesting || done >= s.applied.TS:
		return false, nil
	case done >= max(floor, holds.KeptFrom()):
		return true, nil
	case r.history.Oldest() > max(done, floor): // the other replicas may have the changes, and must stay (rule C9)
		return true, nil
	}
	oldest := holds.AcquireOldest()
	defer holds.Release(oldest)
	_, readable, err := r.history.SpanAt(retention.States{Engine: r.store.engine, Records: storefmt.AppliedRecords{}, Undone: holds.Undone()}, span, done, oldest, s.visible)
	return readable, err
}
