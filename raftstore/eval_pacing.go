package raftstore

import (
	"sync/atomic"
	"time"
)

// An entry costs every replica about as much as several small commands do. When many ranges keep a store busy, an entry
// spends most of its time in queues, and a second small entry of the same range only makes these longer. So a range that
// has an entry in flight leaves a gap before it proposes another small one.
//
// The gap follows the time that appends spend in the store's own log writer, and not the time that entries take to
// commit. On a slow network, a store that keeps up therefore still has several entries of a range in flight.

const (
	// pacedCommands is the number of commands from which an entry is not held back.
	pacedCommands = 16
	// The gap is a multiple of the time of an append: the number of a frame's appends beyond fewAppends, up to maxGapFactor.
	// On a saturated store, that is about the time that an entry takes to commit.
	fewAppends   = 3
	maxGapFactor = 8
	// maxGap bounds the gap, also after the disk has stalled.
	maxGap = 250 * time.Millisecond
	// gapFrames is about the number of frames over which the gap is averaged.
	gapFrames = 8
)

// entryGap is the gap between the small entries of a range. Only the log writer changes it.
type entryGap struct{ average atomic.Int64 }

func (g *entryGap) get() time.Duration { return time.Duration(g.average.Load()) }

// observe records a frame of the log: the number of its appends, and how long the first of them has waited.
func (g *entryGap) observe(appends int, took time.Duration) {
	gap := min(took*time.Duration(min(max(0, appends-fewAppends), maxGapFactor)), maxGap)
	g.average.Store(int64((g.get()*(gapFrames-1) + gap) / gapFrames))
}

// pacedLocked reports whether the waiting commands are held back behind the entry that was proposed at a time of
// Options.Stopwatch. The sequencer looks again when the gap has passed, or when an entry is applied.
func (q *sequencer) pacedLocked(proposed time.Duration) bool {
	s := q.r.store
	until, now := proposed+s.logWriter.gap.get(), s.opts.Stopwatch()
	if until <= now || len(q.mu.waiting) >= pacedCommands {
		return false
	}
	if q.pacedUntil <= now {
		q.pacedUntil = until
		q.timer.After(until-now, q.schedule)
	}
	return true
}
