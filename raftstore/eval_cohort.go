package raftstore

import (
	"slices"
	"time"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/internal/cohort"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// A small entry may be held back even if its range has none in flight: until the next cohort of a saturated store (rule
// A13), or because it would have only unlocks (rule T34).

const (
	// maxHeldBytes is the size from which an entry is not held back. It also keeps the unlocks that ride far below the
	// limit of their anchors (rule T15).
	maxHeldBytes = 16 << 10
	// cohortGaps is the longest wait for a cohort, as a multiple of the gap between entries (eval_pacing.go).
	cohortGaps = 4
	// nearLatency separates the ranges whose entries wait for the store from those that wait for the network.
	nearLatency = 15 * time.Millisecond
)

// latency describes the time from the proposal of a leaseholder's entries until they are visible.
type latency struct {
	last time.Duration
	// near: an entry has taken less than nearLatency since the descriptor last changed.
	near bool
}

func (l *latency) observe(kind entry.Kind, took time.Duration) {
	l.last = took
	l.near = l.near || took < nearLatency
	if kind != entry.KindBatch {
		l.near = false
	}
}

// heldLocked reports whether the waiting commands get no entry yet. If so, the sequencer is scheduled again in time.
func (q *sequencer) heldLocked() bool {
	s := q.r.store
	large := len(q.mu.waiting) >= min(pacedCommands, s.opts.MaxEntryCommands) || q.mu.bytes >= maxHeldBytes
	contended := q.reserved.Waiters() > 0 || q.blocked.length.Load() > 0
	if large || contended || q.r.id == ids.SystemRange || slices.ContainsFunc(q.mu.waiting, q.urgent) {
		return false
	}
	now := s.opts.Stopwatch()
	if q.ridesLocked(now) {
		return true
	}
	limit, prompt := q.cohortLimitLocked(now)
	if !prompt || !s.cohorts.Holds(&q.member, now, limit) {
		return false
	}
	s.metrics.cohortWaits.Add(1)
	return true
}

// urgent reports whether a command is never held back. That is true of the store's own commands, such as descriptor
// changes and the closing of a timestamp for a reader, of commands that have already waited for a lock, and of those
// that end a lock which is overdue, aborted or awaited.
func (q *sequencer) urgent(c *command) bool {
	if m := c.req.GetUnlock(); m != nil {
		return m.Granted <= q.ride.awaited.Load() // it is 0 without a commit
	}
	return c.req == nil || c.wait != nil || c.req.GetSettle() != nil
}

// cohortLimitLocked returns how long a range may wait for a cohort at present, and whether this range takes part
// in cohorts. It does not if the store keeps up, or if the range is distant or has no quorum.
func (q *sequencer) cohortLimitLocked(now time.Duration) (limit time.Duration, prompt bool) {
	limit = min(cohortGaps*q.r.store.logWriter.gap.get(), cohort.MaxWait)
	took := q.mu.latency.last
	if len(q.mu.inflight) > 0 {
		took = max(took, now-q.mu.inflight[0].proposed)
	}
	return limit, q.mu.latency.near && took < limit
}
