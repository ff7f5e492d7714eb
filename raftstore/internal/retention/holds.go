package retention

import (
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// Interval is an interval (Lo, Hi] of sequences that recovery has undone. At Hi the engine has the same state as at Lo.
type Interval struct{ Lo, Hi ids.Seq }

// Contains reports whether a sequence lies in the interval.
func (i Interval) Contains(seq ids.Seq) bool { return seq > i.Lo && seq <= i.Hi }

// Hold is a timestamp that the cluster keeps readable beyond the retention window, until a deadline (rule C9).
//
// The placement driver has the list of holds and sends it to each store with the responses to its heartbeats. A store
// applies the last list by its own clock, so a hold ends at its deadline even if there is no driver.
//
// Crash: after a restart a store knows no holds. So it does not use the saved samples of (clock, sequence) until it has
// received the holds again (Resume), and its discard sequence stays where the last checkpoint put it. If it does not hear
// from a driver for a whole retention window, it drops the history: then reads at a held timestamp are refused there,
// and never return less than they should.
type Hold struct {
	Timestamp hlc.Timestamp
	Deadline  hlc.Timestamp // by this store's clock; hlc.Max: it is kept within the budget of Holds.LimitUnread
	Yields    bool          // it keeps nothing below the timestamp of Holds.Yield
}

// Holds decides which old versions the engine may drop: those that no open reader, no timestamp within the retention
// window and no hold of the cluster (see Hold) needs (rules C8 and C9).
//
// The result is the discard sequence: the engine may drop every version that only reads below that sequence can see.
type Holds struct {
	mu sync.Mutex
	// discard is the discard sequence that the engine has. It never falls.
	discard ids.Seq
	// readers counts the open readers at each sequence.
	readers map[ids.Seq]int
	// window has samples of the store's sequence over time, to find the sequence at the start of the retention window.
	window []sample
	// restored has the samples from before the restart, until Resume.
	restored []sample
	// unsure is set from AwaitResume until Resume.
	unsure bool
	undone []Interval
	// checkpoint is the sequence of the newest checkpoint. discard never exceeds it, because recovery goes back to it.
	checkpoint ids.Seq
	// permitted is the discard sequence that the newest checkpoint names. discard never exceeds it either, because
	// after a restart it is all that is known about what the engine may have dropped.
	permitted ids.Seq
	// clusterHolds are the holds that the last call of Retain has brought.
	clusterHolds []Hold
	// unread is the timestamp from which the triggers of this store's ranges have yet to read changes; 0: there is none.
	unread hlc.Timestamp
	// keptFrom is the timestamp from which all versions are kept. Older ones may have been dropped. It never falls. 0:
	// no version was ever dropped.
	keptFrom hlc.Timestamp
	// mergeFloor is the timestamp below which merges have dropped the history of some ranges.
	mergeFloor hlc.Timestamp
	// yieldTo is the argument of the last call of Yield.
	yieldTo hlc.Timestamp
	// floor is the highest argument of RaiseFloor.
	floor hlc.Timestamp
	// writtenBefore is the number of bytes that earlier processes have applied.
	writtenBefore int64
}

// NewHolds restores the state that a checkpoint names.
func NewHolds(cut *locuspb.Checkpoint, undone []Interval) *Holds {
	discard, keptFrom := ids.Seq(cut.Discard), hlc.Timestamp(cut.KeptFrom)
	if discard > 0 && keptFrom == 0 {
		keptFrom = hlc.Timestamp(cut.Clock) // the checkpoint's format may be one without this field
	}
	var restored []sample
	var written int64
	for _, s := range cut.Samples {
		restored = append(restored, sample{ts: hlc.Timestamp(s.Clock), seq: ids.Seq(s.Seq), written: s.Written})
		written = s.Written
	}
	return &Holds{
		readers: make(map[ids.Seq]int), checkpoint: ids.Seq(cut.Seq), discard: discard, permitted: discard, keptFrom: keptFrom, undone: undone,
		restored: restored, writtenBefore: written,
	}
}

// Acquire registers a reader of a range's newest data and returns the sequence to read at. That is seq, or the discard
// sequence if it has passed seq. The range's data is the same at both, because the discard sequence only passes the
// visible sequence of a range that has written nothing in between.
//
// REQUIRES: the caller holds the range's lock, under which it has read seq, the range's visible sequence.
func (h *Holds) Acquire(seq ids.Seq) ids.Seq {
	h.mu.Lock()
	defer h.mu.Unlock()
	seq = max(seq, h.discard)
	h.readers[seq]++
	return seq
}

// AcquireOldest registers a reader at the oldest sequence that can be read.
func (h *Holds) AcquireOldest() ids.Seq {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.readers[h.discard]++
	return h.discard
}

// AcquireOld registers a reader at seq, and returns false if seq can't be read any more.
func (h *Holds) AcquireOld(seq ids.Seq) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if seq < h.discard {
		return false
	}
	h.readers[seq]++
	return true
}

// Release ends a reader at seq.
func (h *Holds) Release(seq ids.Seq) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.readers[seq] == 0 {
		invariant.Fail("a reader at sequence %d is released twice (C8)", seq)
	}
	if seq < h.discard {
		invariant.Fail("the discard sequence %d has passed a reader at %d (C8)", h.discard, seq)
	}
	h.readers[seq]--
	if h.readers[seq] == 0 {
		delete(h.readers, seq)
	}
}

// Sample records that the store had applied everything up to seq at the time now, and this process so many bytes.
func (h *Holds) Sample(now hlc.Timestamp, seq ids.Seq, written int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.window); n > 0 && h.window[n-1].seq == seq {
		return // otherwise an idle store's window would grow for ever: only checkpoints trim it, and it takes none
	}
	if n := len(h.window); n > 0 && h.window[n-1].seq > seq {
		invariant.Fail("a sample at sequence %d follows one at %d (C8)", seq, h.window[n-1].seq)
	}
	h.window = append(h.window, sample{ts: now, seq: seq, written: h.writtenBefore + written})
	if len(h.window) > maxWindow {
		old, recent := h.window[:maxWindow/4], h.window[maxWindow/4:]
		h.window = append(thin(old, time.Second), recent...)
	}
}

// Discarded returns the discard sequence.
func (h *Holds) Discarded() ids.Seq {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.discard
}

// Checkpointed is called once a checkpoint at seq, which names a discard sequence, is durable.
func (h *Holds) Checkpointed(seq, discard ids.Seq) {
	h.mu.Lock()
	invariant.Check(seq >= h.checkpoint, "the checkpoint at sequence %d follows one at %d (E1, I10)", seq, h.checkpoint)
	h.checkpoint = max(h.checkpoint, seq)
	h.permitted = max(h.permitted, discard)
	h.mu.Unlock()
}

// Advance raises the discard sequence as far as possible and returns it.
//
// Rule C8: Garbage collection respects the retention window.
// A store discards only versions that were already obsolete at the start of the retention window and at every held
// timestamp (rule C9). The discard sequence never passes the checkpoint or an open reader, and never falls within an
// interval that recovery has undone.
//
// Without it: the engine drops a version that an open scan has yet to read, and the scan misses the key. Or it drops a
// version from before the checkpoint, and recovery cannot restore the key.
//
// Tests: TestC8TheRetentionWindow, TestIdleRangeIsWritable.
func (h *Holds) Advance() ids.Seq {
	h.mu.Lock()
	defer h.mu.Unlock()
	d := min(h.permitted, h.checkpoint)
	for seq := range h.readers {
		d = min(d, seq)
	}
	h.discard = max(h.discard, ClampUndone(d, h.undone))
	h.undone = slices.DeleteFunc(h.undone, func(u Interval) bool { return u.Hi <= h.discard })
	return h.discard
}

// WindowStart returns the sequence that the store had when its clock passed the start of the retention window.
// Timestamps that can still be read need no versions that only reads below that sequence can see. The window starts at
// now - retention, or earlier if the cluster holds an older timestamp. apart is how far the clocks of two stores may
// differ.
//
// kept is the timestamp from which all versions are kept. Neither result ever falls.
func (h *Holds) WindowStart(now hlc.Timestamp, retention, apart time.Duration) (seq ids.Seq, kept hlc.Timestamp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	start := now.Add(-retention)
	if t := h.oldestKeptLocked(now); t != 0 {
		// An entry's timestamp may be up to apart above this store's clock. So when this clock passed t, entries above
		// t may have been applied already.
		start = min(start, t.Add(-apart))
	}
	if h.unsure {
		start = min(start, h.floor)
	}
	i := 0
	for i+1 < len(h.window) && h.window[i+1].ts <= start {
		i++
	}
	h.window = slices.Delete(h.window, 0, i)
	if len(h.window) > 0 && h.window[0].ts <= start {
		if seq := ClampUndone(h.window[0].seq, h.undone); seq > h.permitted {
			h.keptFrom = max(h.keptFrom, start)
			return seq, h.keptFrom
		}
	}
	return h.permitted, h.keptFrom
}

// Retain replaces the cluster's holds by a new list of all of them, and returns the timestamp from which all versions
// are kept. For a hold below it this call came too late. Whatever else a hold needs is kept until the hold's deadline.
func (h *Holds) Retain(clusterHolds []Hold) (keptFrom hlc.Timestamp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clusterHolds = clusterHolds
	return h.keptFrom
}

// Yield makes the holds that yield keep nothing below a timestamp, in place of that of the last call.
func (h *Holds) Yield(to hlc.Timestamp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.yieldTo = to
}

// YieldsBelow reports whether a hold that yields has a timestamp below t at the time now.
func (h *Holds) YieldsBelow(t, now hlc.Timestamp) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.clusterHolds, func(p Hold) bool { return p.Yields && p.Timestamp < t && now < p.Deadline })
}

// KeptFrom returns the timestamp from which all versions are kept; 0: none was ever dropped.
func (h *Holds) KeptFrom() hlc.Timestamp {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.keptFrom
}

// KeepUnread holds a timestamp for the triggers of this store's ranges, in place of that of the last call (rule Y4). 0: none.
// Versions are kept for it as for a hold of the cluster, but OldestHeld and Active don't count it.
func (h *Holds) KeepUnread(from hlc.Timestamp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unread = from
}

// OldestKept returns the oldest timestamp that the cluster holds at the time now, or keptFrom if this store has dropped
// versions that the hold needs. 0: nothing is held.
//
// NB: of several holds that last equally long the driver sends only the one with the oldest timestamp. So a hold that
// came too late for this store may stand for others with later timestamps, which this store still keeps.
func (h *Holds) OldestKept(now hlc.Timestamp) hlc.Timestamp {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.oldestKeptLocked(now)
}

// OldestHeld returns the oldest timestamp that the cluster holds at the time now, whether this store keeps it or not.
// 0: nothing is held.
func (h *Holds) OldestHeld(now hlc.Timestamp) (oldest hlc.Timestamp) {
	_, oldest = h.Active(now)
	return oldest
}

// Active returns the number of timestamps that the cluster holds at the time now, as far as this store knows, and
// the oldest of them. 0: nothing is held.
func (h *Holds) Active(now hlc.Timestamp) (n int, oldest hlc.Timestamp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.clusterHolds {
		if now >= p.Deadline {
			continue
		}
		n++
		if t := h.heldLocked(p); oldest == 0 || t < oldest {
			oldest = t
		}
	}
	return n, oldest
}

// HeldBelow returns the latest deadline of the cluster's holds of timestamps below t; 0 if there is none.
func (h *Holds) HeldBelow(t hlc.Timestamp) (until hlc.Timestamp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.clusterHolds {
		if h.heldLocked(p) < t {
			until = max(until, p.Deadline)
		}
	}
	return until
}

func (h *Holds) oldestKeptLocked(now hlc.Timestamp) (oldest hlc.Timestamp) {
	if h.unread != 0 {
		oldest = max(h.unread, h.floor, h.keptFrom)
	}
	for _, p := range h.clusterHolds {
		t := max(h.heldLocked(p), h.keptFrom)
		if p.Yields {
			t = max(t, h.yieldTo)
		}
		if now < p.Deadline && (oldest == 0 || t < oldest) {
			oldest = t
		}
	}
	return oldest
}

// Undone returns the undone intervals that still matter.
func (h *Holds) Undone() []Interval {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.undone)
}
