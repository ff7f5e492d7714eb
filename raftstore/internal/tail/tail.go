// Package tail keeps the newest entries of a watched range in memory, and the requests that wait for its next change.
// All watchers of the range share this one copy, so that only those who are behind read the engine.
//
// A tail knows every entry above its base. A waiter is added only if it has seen the newest entry, under the lock under
// which entries are added. So no entry passes a waiter unnoticed (rule W5).
//
// A Tail is safe for concurrent use. It calls nothing under its lock but the function that Take is given.
package tail

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Entry is an accepted entry, whose last part has the sequence Seq. Nobody may modify it.
type Entry struct {
	*entry.Batch
	Seq   ids.Seq
	Bytes int // as it is in the log
}

// entryOverhead is about what a decoded entry takes besides its bytes and its writes.
const entryOverhead = 256

func (e *Entry) size() int64 { return int64(e.Bytes + entryOverhead + len(e.Data)*keys.WriteOverhead) }

// Budget bounds the memory of the tails of a store.
type Budget struct {
	// Each bounds the bytes of one tail. While the tails together have more than All, each keeps only its share of All.
	Each, All int64

	bytes, tails atomic.Int64
}

func (b *Budget) allowed() int64 {
	if b.bytes.Load() <= b.All {
		return b.Each
	}
	return min(b.Each, b.All/max(1, b.tails.Load()))
}

// Tail is the tail of one range. W is what waits in it.
type Tail[W any] struct {
	budget *Budget

	mu sync.Mutex
	// entries has the parts of those with changes that are above base. last is the timestamp of the newest entry of any kind.
	entries    []Entry
	base, last hlc.Timestamp
	bytes      int64
	closed     bool
	waiters    waiters[W]
}

// New returns the tail of a range whose newest entry has a timestamp. The caller must close it.
func New[W any](applied hlc.Timestamp, b *Budget) *Tail[W] {
	b.tails.Add(1)
	return &Tail[W]{budget: b, base: applied, last: applied}
}

// Woken are waiters that were removed from a tail. None of their spans has a change above the timestamp that they were
// parked at, up to Unchanged.
type Woken[W any] struct {
	Waiters   []W
	Unchanged hlc.Timestamp
}

// Add adds the range's next entry, and removes those who wait for a key that it writes or locks. The end of a lock may bring a
// change with a timestamp below later entries, so nobody stays parked at a locked key (rule T13).
func (t *Tail[W]) Add(e Entry, locked ...entry.DataWrite) Woken[W] {
	t.mu.Lock()
	defer t.mu.Unlock()
	woken := Woken[W]{Waiters: append(t.waiters.takeFor(e.Data), t.waiters.takeFor(locked)...), Unchanged: t.last}
	t.last = e.TS
	if len(e.Data) > 0 && !t.closed {
		for later, part := range e.Parts() {
			kept := Entry{Batch: &part, Seq: e.Seq - ids.Seq(later)}
			if later == 0 { // the parts share the entry's memory, which is freed with the last one
				kept.Bytes = e.Bytes
			}
			t.entries = append(t.entries, kept)
			t.count(kept.size())
		}
		t.trim(t.budget.allowed())
	}
	return woken
}

func (t *Tail[W]) count(bytes int64) {
	t.bytes += bytes
	t.budget.bytes.Add(bytes)
}

// trim drops the oldest entries until the rest fits.
func (t *Tail[W]) trim(allowed int64) {
	for t.bytes > max(allowed, 0) {
		t.base = t.entries[0].TS
		t.count(-t.entries[0].size())
		t.entries[0] = Entry{}
		t.entries = t.entries[1:]
	}
}

// Read returns the entries with changes above from, up to the timestamp to. That is upTo, or that of the newest entry if
// upTo is 0 or higher. ok is false if the tail does not reach back to from.
func (t *Tail[W]) Read(from, upTo hlc.Timestamp) (entries []Entry, to hlc.Timestamp, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || from < t.base || from > t.last {
		return nil, 0, false
	}
	to = t.last
	if upTo != 0 {
		to = max(from, min(to, upTo))
	}
	above := func(ts hlc.Timestamp) int {
		return sort.Search(len(t.entries), func(i int) bool { return t.entries[i].TS > ts })
	}
	return slices.Clone(t.entries[above(from):above(to)]), to, true
}

// Park lets w wait for a change of a span. It returns false if the range has an entry above seen, or the tail is closed.
func (t *Tail[W]) Park(w W, span keys.Span, seen hlc.Timestamp) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || t.last != seen {
		return false
	}
	t.waiters.add(w, span)
	return true
}

// Take removes the waiters for which due returns true, and returns how many are left. It also drops the entries for which the
// budget has no room any more.
func (t *Tail[W]) Take(due func(W) bool) (woken Woken[W], left int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.trim(t.budget.allowed())
	woken = Woken[W]{Waiters: t.waiters.take(due), Unchanged: t.last}
	return woken, t.waiters.count
}

// Close frees the entries, and removes all waiters. It must be called once.
func (t *Tail[W]) Close() Woken[W] {
	t.mu.Lock()
	defer t.mu.Unlock()
	invariant.Check(!t.closed, "a tail is closed twice")
	t.closed = true
	t.trim(0)
	t.budget.tails.Add(-1)
	return Woken[W]{Waiters: t.waiters.take(func(W) bool { return true }), Unchanged: t.last}
}
