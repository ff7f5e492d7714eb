package feed

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/tail"
)

const (
	// parkedOverhead is what each parked request counts towards Options.WaitingBytes beside its own size.
	parkedOverhead = 512
	// A request for which there is no room is refused with unparkedPause, so that its client asks about once a second. If its
	// position is older than UnparkedAge, it gets an empty page instead: a position that never moves becomes too old.
	unparkedPause = time.Second
	UnparkedAge   = 10 * time.Second
	// TailKept is how long a range keeps its newest entries after the last request for changes.
	TailKept = time.Minute
	// leadTrusted is how long after its last entry, or the last answer of a quorum, a leader lets requests park. It may have
	// quiesced, and have been removed from the range during a partition that was too short for Range.CutOff.
	leadTrusted = 2 * time.Minute
)

// Options has what the feeds use of their store. All fields are required.
type Options struct {
	Store     Store
	Engine    engine.Engine
	Holds     *retention.Holds
	Clock     *hlc.Clock
	Monotonic func() time.Duration
	// TailBytes bounds the newest entries that one range keeps in memory, and WaitingBytes all parked requests.
	TailBytes, WaitingBytes int64
	// Changes counts the changes in all answers.
	Changes *atomic.Uint64
}

// Feeds has the watched ranges of a store. It is safe for concurrent use.
//
// Rule W6: Requests do not stay parked on a replica that cannot see changes.
// Parked requests return when the replica loses leadership or the range splits or merges (Watched.Close), when the keyspace
// is dropped (Request.Check), and when the store stops (Refuse). If a store has not heard from a majority of the range's
// stores, counting itself, for 3 s, it wakes them and confirms its leadership before it parks them again (Tick). A request
// that is woken reads again, so waking too often does no harm.
//
// Without it: the leader of a quiesced range is partitioned. It never steps down, and its watchers wait forever.
//
// Tests: TestW6FeedsHaveNoDeadEnds, TestW6AQuiescedLeaderThatIsCutOff, TestW6NoDeletesOfADropDuringTheRead.
type Feeds struct {
	o           Options
	budget      tail.Budget
	parked      atomic.Int64
	parkedBytes atomic.Int64

	mu   sync.Mutex
	open ordered.Map[ids.RangeID, *Watched]
}

// New returns the feeds of a store.
func New(o Options) *Feeds {
	return &Feeds{o: o, budget: tail.Budget{Each: o.TailBytes, All: 16 * o.TailBytes}}
}

// Parked returns the number of parked requests, and the bytes that they count towards Options.WaitingBytes.
func (fs *Feeds) Parked() (requests, bytes int64) { return fs.parked.Load(), fs.parkedBytes.Load() }

func (fs *Feeds) all() []*Watched {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return ordered.AsMap(&fs.open).Values()
}

// Watched is what a leaseholder keeps while its range is watched: its newest entries and its parked requests.
//
// Rule W5: A parked request misses no entry.
// A request is parked at the leaseholder for at most 30 s (message.MaxWait), after which an empty page advances to. It is
// parked only if it has seen the newest entry, and an entry is added to the range's tail atomically with becoming visible.
// A follower never parks a request: it responds immediately, or rejects it if it has no entry after from.
//
// Without it: an entry that becomes visible between reading and parking is skipped. Or a partitioned follower returns
// empty pages, and the client polls it forever.
//
// Tests: TestW5ParkedRequests, TestW5AnEntryBetweenReadingAndParking, TestW5ATailBeginsDuringAPublication,
// TestW5AFollowerWithNothingNewRefuses.
type Watched struct {
	feeds *Feeds
	r     Range
	tail  *tail.Tail[*request]
	// used and led are times on the store's monotonic clock: of the last request, and at which the replica was last known to
	// lead. led is 0 if that is not known.
	used, led atomic.Int64
	// due is a time on that clock before which no parked request ends its wait.
	due atomic.Int64
	// applied is the timestamp of the newest entry that the ticker has seen.
	applied hlc.Timestamp
}

// Woken has requests that are not parked any more. The caller must pass it to Feeds.Wake, after it has released the
// replica's lock.
type Woken = tail.Woken[*request]

// Watch begins to keep the entries of a range above its applied timestamp. REQUIRES: the replica's write lock.
func (fs *Feeds) Watch(r Range, applied hlc.Timestamp) *Watched {
	w := &Watched{feeds: fs, r: r, tail: tail.New[*request](applied, &fs.budget), applied: applied}
	w.used.Store(int64(fs.o.Monotonic()))
	id := r.ID()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	ordered.AsMap(&fs.open).Set(id, w)
	return w
}

// Add adds the range's next entry, after which the range has the locks held. REQUIRES: the replica's write lock, in the
// critical section that makes the entry visible. Otherwise a Watched that begins in between would miss the entry.
func (w *Watched) Add(e tail.Entry, held *locks.Table) Woken {
	var locked []entry.DataWrite
	for l := range held.All() {
		if l.Granted >= e.First() {
			for _, key := range l.Writes {
				locked = append(locked, entry.DataWrite{Key: key})
			}
		}
	}
	return w.tail.Add(e, locked...)
}

// Reaches reports whether all entries above a timestamp that the range has applied are in memory.
func (w *Watched) Reaches(from hlc.Timestamp) bool {
	_, _, ok := w.tail.Read(from, from)
	return ok
}

// Close frees the entries, and removes all parked requests. REQUIRES: the replica's write lock.
func (w *Watched) Close() Woken {
	id, open := w.r.ID(), ordered.AsMap(&w.feeds.open)
	w.feeds.mu.Lock()
	if listed, _ := open.Get(id); listed == w { // the range may have a new replica here already
		open.Delete(id)
	}
	w.feeds.mu.Unlock()
	return w.tail.Close()
}

// Weight returns what a parked request counts towards Options.WaitingBytes.
func Weight(op *locuspb.ChangesRequest) int64 { return int64(op.SizeVT()) + parkedOverhead }

func (q *request) weight() int64 { return Weight(q.op) }

// wait parks a request whose page is empty.
func (q *request) wait(w *Watched, empty *page) {
	fs := q.feeds
	if now, led := fs.o.Monotonic(), time.Duration(w.led.Load()); led == 0 || now-led > leadTrusted {
		q.r.ConfirmLeadership(0, q.unlessFailed(func() {
			w.led.Store(int64(max(now, 1)))
			q.start()
		}))
		return
	}
	if q.NoRoom || fs.parkedBytes.Load() >= fs.o.WaitingBytes {
		if empty.to.Sub(hlc.Timestamp(q.op.From)) > UnparkedAge {
			q.answer(empty)
			return
		}
		q.fail(&api.OverloadedError{What: "the node's list of watchers", RetryAfter: unparkedPause})
		return
	}
	fs.parked.Add(1)
	fs.parkedBytes.Add(q.weight())
	fs.o.Store.Yield()
	until := q.until // a parked request belongs to whoever wakes it
	if !w.tail.Park(q, q.span, q.from) {
		fs.unpark(q)
		q.start()
		return
	}
	w.dueBy(until)
	if fs.o.Store.Stopped() != nil { // since serve has looked
		fs.Refuse()
	}
}

// dueBy lowers due to a time.
func (w *Watched) dueBy(at time.Duration) {
	for due := w.due.Load(); int64(at) < due && !w.due.CompareAndSwap(due, int64(at)); due = w.due.Load() {
	}
}

func (fs *Feeds) unpark(q *request) {
	invariant.Check(fs.parked.Add(-1) >= 0, "a request for changes is woken more often than it was parked (W5)")
	fs.parkedBytes.Add(-q.weight())
}

// Wake lets requests that were parked begin again.
func (fs *Feeds) Wake(woken Woken) {
	if len(woken.Waiters) == 0 {
		return
	}
	fs.o.Store.Go(func() {
		for _, q := range woken.Waiters {
			fs.unpark(q)
			q.from = woken.Unchanged
			q.start()
		}
	})
}

// Tick wakes the requests whose time is over. A thorough tick, about once a second, also wakes those that fail their check,
// and all in a range that is cut off: a leader that has quiesced does not notice that it was replaced, until it has to ask
// its followers. Calls of Tick must not overlap.
func (fs *Feeds) Tick(thorough bool) {
	all := fs.all()
	if len(all) == 0 {
		return
	}
	now := fs.o.Monotonic()
	for _, w := range all {
		if !thorough && now < time.Duration(w.due.Load()) {
			continue
		}
		cutOff := thorough && w.r.CutOff()
		if cutOff {
			w.led.Store(0)
		}
		w.due.Store(math.MaxInt64) // before Take, which sees each request whose dueBy this undoes
		woken, left := w.tail.Take(func(q *request) bool {
			wakes := q.until <= now || cutOff || thorough && q.check() != nil
			if !wakes {
				w.dueBy(q.until)
			}
			return wakes
		})
		if woken.Unchanged != w.applied && !cutOff {
			w.applied = woken.Unchanged
			w.led.Store(int64(now))
		}
		fs.Wake(woken)
		if left == 0 && now-time.Duration(w.used.Load()) > TailKept {
			w.r.Unwatch()
		}
	}
}

// Recheck wakes the parked requests that fail their check, without waiting for a thorough tick.
func (fs *Feeds) Recheck() {
	for _, w := range fs.all() {
		woken, _ := w.tail.Take(func(q *request) bool { return q.check() != nil })
		fs.Wake(woken)
	}
}

// Refuse answers all parked requests for changes of a store that has stopped.
func (fs *Feeds) Refuse() {
	for _, w := range fs.all() {
		woken, _ := w.tail.Take(func(*request) bool { return true })
		for _, q := range woken.Waiters {
			fs.unpark(q)
			q.fail(fs.o.Store.Stopped())
		}
	}
}
