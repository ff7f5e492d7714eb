package retention

import (
	"fmt"
	"slices"
	"sort"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
)

// History maps a timestamp to the engine sequence at which this store has the range's state as of that timestamp. The
// map itself is in the engine: it consists of the versions of the range's applied-state record, and, for the time
// before the range was split off, of those of the ranges that it was split from.
//
// Rule C6: History extends across splits.
// To read at a timestamp before a split, a store maps it to a sequence through the parent range's applied states, even
// if the parent has since left the store. The mapping skips sequences that recovery has undone.
//
// A replica that was created from a Raft snapshot rejects earlier timestamps, and the reader then tries the other
// replicas. A store whose clock is unconfirmed never claims that the timestamp is too old for those replicas as well.
//
// Without it: a scan reads its first page at 1000, and the range splits at 1005. The new range has no state at 1000, so
// the next page fails. Or a replica from a snapshot at 1005 answers for 1000 with the snapshot's data.
//
// Also enforced in raftstore/snapshot_ingest.go (finish), raftstore/read.go (tooOld), internal/protocol/clientcore (tooOld) and
// server/gateway (tooOld).
//
// Tests: TestC6LineageReachesThroughSplits, TestC6AReplicaFromASnapshotKnowsItsBeginning,
// TestC6AStoreWithoutAConfirmedClockSpeaksOnlyForItself, TestC6UndoneIntervalsAreSteppedOver; TestYoungLeaseholder in
// server.
type History struct {
	// lineage lists the ranges whose applied states count, newest first. The first is the range itself.
	lineage []lineageEntry

	mu struct {
		sync.Mutex
		// samples has every sampleEvery-th entry of the range's own interval, to narrow the search.
		samples []sample
		added   int
	}
}

// lineageEntry is an interval of sequences, with the range whose applied states count in it.
type lineageEntry struct {
	source ids.RangeID
	lo     ids.Seq       // exclusive
	hi     ids.Seq       // inclusive; 0 for the range itself, whose interval has no end yet
	oldest hlc.Timestamp // the oldest timestamp that can be read in this interval
	// unchanged is set for the time before a merge, which is always the last entry of a lineage (see Merged).
	unchanged []*locuspb.UnchangedSpan
}

type sample struct {
	ts  hlc.Timestamp
	seq ids.Seq
	// written is the bytes that the store had applied, counted across restarts. Only Holds sets it.
	written int64
}

const (
	sampleEvery = 64
	maxSamples  = 4096
	maxLineage  = 32
)

// NewHistory returns the history of a range whose first state on this store is above sequence lo. Nothing below oldest
// can be read.
func NewHistory(id ids.RangeID, lo ids.Seq, oldest hlc.Timestamp) *History {
	return &History{lineage: []lineageEntry{{source: id, lo: lo, oldest: oldest}}}
}

// Child returns the history of a range that is split off at seq and ts: its own from then on, and the parent's before.
func (h *History) Child(parent, id ids.RangeID, seq ids.Seq, ts hlc.Timestamp) *History {
	invariant.Check(seq > h.lineage[0].lo, "range %s splits at sequence %d, before its own history (C6)", parent, seq)
	c := NewHistory(id, seq-1, max(ts, h.lineage[0].oldest)) // Oldest returns this once maxLineage has cut off the parent
	own := h.lineage[0]
	own.source, own.hi = parent, seq-1
	c.lineage = append(c.lineage, own)
	c.lineage = append(c.lineage, h.lineage[1:]...)
	c.lineage = c.lineage[:min(len(c.lineage), maxLineage)]
	return c
}

// Encode encodes the lineage. The samples are not a part of it.
func (h *History) Encode() []byte {
	p := &locuspb.Lineage{}
	for _, e := range h.lineage {
		p.Entries = append(p.Entries, &locuspb.LineageEntry{SourceRange: uint64(e.source), LoSeq: uint64(e.lo), HiSeq: uint64(e.hi), Oldest: uint64(e.oldest), Unchanged: e.unchanged})
	}
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(p)
	if err != nil {
		panic(fmt.Sprintf("raftstore: marshal a lineage: %v", err)) // no message that is built here can fail
	}
	return b
}

// DecodeHistory decodes what Encode has encoded.
func DecodeHistory(b []byte) (*History, error) {
	var p locuspb.Lineage
	if err := proto.Unmarshal(b, &p); err != nil {
		return nil, fmt.Errorf("raftstore: lineage: %w", err)
	}
	h := &History{}
	for _, e := range p.Entries {
		h.lineage = append(h.lineage, lineageEntry{source: ids.RangeID(e.SourceRange), lo: ids.Seq(e.LoSeq), hi: ids.Seq(e.HiSeq), oldest: hlc.Timestamp(e.Oldest), unchanged: e.Unchanged})
	}
	if len(h.lineage) == 0 {
		return nil, fmt.Errorf("raftstore: lineage without an entry")
	}
	return h, nil
}

// Add records that the range has reached ts at seq.
func (h *History) Add(ts hlc.Timestamp, seq ids.Seq) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.added++
	if h.mu.added%sampleEvery != 0 {
		return
	}
	if n := len(h.mu.samples); n > 0 && (ts < h.mu.samples[n-1].ts || seq <= h.mu.samples[n-1].seq) {
		invariant.Fail("%s at sequence %d follows %v in a history (I4, C6)", ts, seq, h.mu.samples[n-1])
	}
	if len(h.mu.samples) == maxSamples {
		h.mu.samples = slices.Delete(h.mu.samples, 0, maxSamples/2)
	}
	h.mu.samples = append(h.mu.samples, sample{ts: ts, seq: seq})
}

// narrow shrinks the interval (lo, hi] in which the last sequence with a timestamp at or below t lies.
func (h *History) narrow(t hlc.Timestamp, lo, hi ids.Seq) (ids.Seq, ids.Seq) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.mu.samples
	i := sort.Search(len(s), func(i int) bool { return s[i].ts > t })
	if i < len(s) {
		hi = min(hi, s[i].seq)
	}
	if i > 0 {
		lo = max(lo, s[i-1].seq-1)
	}
	return lo, hi
}

// Oldest returns the oldest timestamp that can be read on this store.
func (h *History) Oldest() hlc.Timestamp {
	return h.lineage[len(h.lineage)-1].oldest
}

// Records tells how the applied states of ranges are stored in the engine.
type Records interface {
	// Key returns the key of a range's applied state.
	Key(id ids.RangeID) []byte
	// Timestamp returns the timestamp in an encoded applied state.
	Timestamp(state []byte) (hlc.Timestamp, error)
}

// States reads the applied states of ranges as of earlier sequences.
type States struct {
	Engine  engine.Engine
	Records Records
	Undone  []Interval // from Holds.Undone
}

// SpanAt returns the largest sequence at which the engine has the state of a part of the range as of t: the last one before
// the range's next entry, or visible if there is no such entry. ok is false if t is below everything that this store knows,
// or if only sequences below oldest have that state. After a merge, a part may be readable further back than the whole range.
//
// REQUIRES: the caller has a reader at oldest (Holds.AcquireOldest).
func (h *History) SpanAt(states States, span keys.Span, t hlc.Timestamp, oldest, visible ids.Seq) (seq ids.Seq, ok bool, err error) {
	for i := range h.lineage {
		le := &h.lineage[i]
		if le.unchanged != nil {
			if le.hi < oldest || t < lastWriteIn(le.unchanged, span) {
				break
			}
			return le.hi, true, nil
		}
		if t < le.oldest {
			continue
		}
		lo, hi := le.lo, le.hi
		if i == 0 {
			lo, hi = h.narrow(t, le.lo, visible)
		}
		lo = max(lo, oldest-min(oldest, 1))
		seq, ok, err = states.lastAtOrBelow(le, t, lo, hi)
		if ok || err != nil {
			return seq, ok, err
		}
	}
	return 0, false, nil
}

// Source returns the range that has applied the entry with a sequence: this one, or one that it was split from.
// REQUIRES: the sequence is above one that SpanAt has returned.
func (h *History) Source(seq ids.Seq) ids.RangeID {
	for _, le := range h.lineage {
		if seq > le.lo {
			return le.source
		}
	}
	return h.lineage[len(h.lineage)-1].source
}

// lastAtOrBelow returns the largest sequence in (lo, hi] at which the timestamp of le's range is at most t. It returns
// false if there is none, or if the range's state there was written at or below the start of le. Inside an undone
// interval the engine has the state of the interval's lower end.
func (s *States) lastAtOrBelow(le *lineageEntry, t hlc.Timestamp, lo, hi ids.Seq) (ids.Seq, bool, error) {
	key := s.Records.Key(le.source)
	var failed error
	state := func(x ids.Seq) (ts hlc.Timestamp, exists bool) {
		raw, version, found, err := s.Engine.Get(key, ClampUndone(x, s.Undone))
		if err == nil && found && version > le.lo {
			if ts, err = s.Records.Timestamp(raw); err == nil {
				return ts, true
			}
		}
		if err != nil {
			failed = err
		}
		return 0, false
	}
	if hi <= lo {
		return 0, false, nil
	}
	// Timestamps rise with the sequence, so the condition is false up to the wanted sequence and true above it.
	n := sort.Search(int(hi-lo), func(i int) bool {
		ts, exists := state(lo + 1 + ids.Seq(i))
		return failed == nil && exists && ts > t
	})
	if failed != nil || n == 0 {
		return 0, false, failed
	}
	x := lo + ids.Seq(n)
	if _, exists := state(x); !exists {
		return 0, false, failed
	}
	return x, true, nil
}

// ClampUndone moves a sequence inside an undone interval to the interval's lower end, which has the same state.
func ClampUndone(x ids.Seq, undone []Interval) ids.Seq {
	for _, u := range undone {
		if x > u.Lo && x < u.Hi {
			return u.Lo
		}
	}
	return x
}
