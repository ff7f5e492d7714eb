package engine

import (
	"fmt"
	"slices"
	"sort"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// Interval is the sequences in (After, Last] that an Undo took back: see Engine.Undo. No reader may read at one of
// them. The state at Last, up to the next write, equals the state at After.
type Interval struct {
	After, Last ids.Seq
}

func (i Interval) contains(seq ids.Seq) bool { return seq > i.After && seq <= i.Last }

// History maps timestamps of a range to sequences of this store. Every entry of the range writes the applied-state key,
// with the entry's timestamp in the value. So the versions of that key are the range's history on this store, and their
// timestamps rise with their sequences.
type History struct {
	// Get reads the newest version of the applied-state key at or below a sequence. It returns the timestamp in the
	// value, and the version. ok is false if there is none.
	Get func(seq ids.Seq) (ts hlc.Timestamp, version ids.Seq, ok bool, err error)
	// Floor is the lowest sequence that can be read: the engine's discard sequence.
	Floor ids.Seq
	// Undone intervals, in any order.
	Undone []Interval
}

// SeqAt returns the sequence at which to read for the timestamp t: the version of the last entry in (lo, hi] whose
// timestamp is not above t. ok is false if there is none, or if its state can't be read any more.
//
// If that version is below Floor, the answer is Floor: the range did not change in between, and the engine keeps the
// newest version at or below its discard sequence. SeqAt never calls Get with a sequence in an undone interval, and
// never returns one. lo is the sequence at which the replica's history on this store begins, or a bound from a Sample.
func (h *History) SeqAt(lo, hi ids.Seq, t hlc.Timestamp) (seq ids.Seq, ok bool, err error) {
	floor := max(lo+1, h.Floor)
	low, high := floor, hi // the sequences that are left to search
	for probe := hi; low <= high; probe = low + (high-low+1)/2 {
		x := h.skipUndone(probe)
		if x < floor {
			low = probe + 1
			continue
		}
		ts, version, found, err := h.Get(x)
		switch {
		case err != nil:
			return 0, false, fmt.Errorf("engine: history at sequence %d: %w", x, err)
		case !found || h.skipUndone(version) <= lo:
			// There is no version, or it was written at or below lo, perhaps copied above lo by an undo.
			low = probe + 1
		case ts <= t:
			seq, ok = max(h.skipUndone(version), floor), true
			low = probe + 1
		default:
			high = version - 1
		}
	}
	return seq, ok, nil
}

// skipUndone is the newest sequence at or below seq that is outside all undone intervals.
func (h *History) skipUndone(seq ids.Seq) ids.Seq {
	for {
		i := slices.IndexFunc(h.Undone, func(i Interval) bool { return i.contains(seq) })
		if i < 0 {
			return seq
		}
		seq = h.Undone[i].After
	}
}

// Sample remembers the timestamps and sequences of some of a range's entries, so that searches begin near their result.
// It starts empty after a restart and needs no copy on disk. Not safe for concurrent use.
type Sample struct {
	entries []sampled // ascending in timestamp and in sequence
	stride  int       // one of every stride entries is kept
	skipped int       // entries since the last one that was kept
	newest  sampled
}

type sampled struct {
	ts  hlc.Timestamp
	seq ids.Seq
}

const (
	sampleStride = 64
	// maxSamples bounds the memory of one range to 64 KiB. When the limit is reached every other sample is dropped.
	maxSamples = 4096
)

// Add records an entry. It is called for every entry, in order.
func (s *Sample) Add(ts hlc.Timestamp, seq ids.Seq) {
	if s.stride == 0 {
		s.stride = sampleStride
		s.skipped = s.stride - 1 // the first is kept
	}
	s.newest = sampled{ts, seq}
	s.skipped++
	if s.skipped < s.stride {
		return
	}
	s.skipped = 0
	if len(s.entries) == maxSamples {
		s.thin()
	}
	s.entries = append(s.entries, s.newest)
}

func (s *Sample) thin() {
	for i := range len(s.entries) / 2 {
		s.entries[i] = s.entries[2*i]
	}
	s.entries = s.entries[:len(s.entries)/2]
	s.stride *= 2
}

// Trim drops the samples at or below a sequence, except for the last of them.
func (s *Sample) Trim(seq ids.Seq) {
	n := sort.Search(len(s.entries), func(i int) bool { return s.entries[i].seq > seq })
	if n > 1 {
		s.entries = slices.Delete(s.entries, 0, n-1)
	}
}

// Reset drops all samples: the range was replaced by a snapshot or taken back by an undo.
func (s *Sample) Reset() { *s = Sample{entries: s.entries[:0]} }

// Bounds narrows the bounds (lo, hi] of a search for the timestamp t. The result, if there is one, lies within the
// returned bounds.
func (s *Sample) Bounds(t hlc.Timestamp, lo, hi ids.Seq) (ids.Seq, ids.Seq) {
	n := sort.Search(len(s.entries), func(i int) bool { return s.entries[i].ts > t })
	if n > 0 {
		lo = max(lo, s.entries[n-1].seq-1)
	}
	if n < len(s.entries) {
		hi = min(hi, s.entries[n].seq-1)
	}
	if n == len(s.entries) && s.newest.seq != 0 && s.newest.ts <= t {
		lo = max(lo, s.newest.seq-1)
	}
	return lo, hi
}
