package raftstore

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/ordered"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/tail"
)

// A request for changes that finds none parks at the leaseholder (rule W5). It is woken by a change of its span, when its
// time is over, and whenever this replica might not hear of the next change (rule W6). A request that is woken reads again,
// so waking too often does no harm.

const (
	// parkedOverhead is what each parked request counts towards Options.WaitingBytes beside its own size.
	parkedOverhead = 512
	// A request for which there is no room is refused with unparkedPause, so that its client asks about once a second. If its
	// position is older than unparkedAge, it gets an empty page instead: a position that never moves becomes too old.
	unparkedPause = time.Second
	unparkedAge   = 10 * time.Second
	// feedKept is how long a range keeps its newest entries after the last request for changes.
	feedKept = time.Minute
	// leadTrusted is how long after its last entry, or the last answer of a quorum, a leader lets requests park. It may have
	// quiesced, and have been removed from the range during a partition that was too short for cutOffAfter.
	leadTrusted = 2 * time.Minute
)

// rangeFeed is what a leaseholder keeps while its range is watched.
type rangeFeed struct {
	r *Replica
	*tail.Tail[*feedRequest]
	// used and led are times on the store's monotonic clock: of the last request, and at which the replica was last known to
	// lead. led is 0 if that is not known.
	used, led atomic.Int64
	// applied is the timestamp of the newest entry that the ticker has seen.
	applied hlc.Timestamp
}

// feeds has the watched ranges of a store.
type feeds struct {
	budget      tail.Budget
	parked      atomic.Int64
	parkedBytes atomic.Int64

	mu   sync.Mutex
	open ordered.Map[ids.RangeID, *rangeFeed]
}

func (f *feeds) all() []*rangeFeed {
	f.mu.Lock()
	defer f.mu.Unlock()
	return ordered.AsMap(&f.open).Values()
}

// Watchers returns the number of requests that are parked until a key changes.
func (s *Store) Watchers() int { return int(s.feeds.parked.Load()) }

// openFeed returns the range's feed, and begins one if necessary; nil if this replica is not the leaseholder.
func (r *Replica) openFeed() *rangeFeed {
	r.mu.RLock()
	f := r.mu.feed
	r.mu.RUnlock()
	now := int64(r.store.opts.Monotonic())
	if f != nil {
		f.used.Store(now)
		return f
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if s, all := &r.mu.state, &r.store.feeds; r.mu.feed == nil && s.leaseholder && !s.gone {
		r.mu.feed = &rangeFeed{r: r, Tail: tail.New[*feedRequest](s.applied.TS, &all.budget), applied: s.applied.TS}
		r.mu.feed.used.Store(now)
		all.mu.Lock()
		ordered.AsMap(&all.open).Set(r.id, r.mu.feed)
		all.mu.Unlock()
	}
	return r.mu.feed
}

// closeFeed ends the range's feed, if it has one. The requests that were parked begin again.
func (r *Replica) closeFeed() {
	r.mu.Lock()
	woken := r.closeFeedLocked()
	r.mu.Unlock()
	r.store.wakeFeeds(woken)
}

func (r *Replica) closeFeedLocked() (woken tail.Woken[*feedRequest]) {
	f, all := r.mu.feed, &r.store.feeds
	if f == nil {
		return woken
	}
	r.mu.feed = nil
	all.mu.Lock()
	if open, _ := ordered.AsMap(&all.open).Get(r.id); open == f { // the range may have a new replica here already
		ordered.AsMap(&all.open).Delete(r.id)
	}
	all.mu.Unlock()
	return f.Close()
}

// feedLocked tells the range's feed of an entry, in the critical section that makes the entry visible. Otherwise a feed that
// begins in between would miss it.
func (r *Replica) feedLocked(o *outcome) (woken tail.Woken[*feedRequest]) {
	switch {
	case r.mu.feed == nil || !o.accepted:
		return woken
	case o.absorbed != nil:
		return r.closeFeedLocked() // the tail lacks the changes of the absorbed range
	case o.child != nil:
		return r.closeFeedLocked() // the requests are for keys that the range may not have any more
	}
	var locked []entry.DataWrite
	for l := range o.locks.All() {
		if l.Granted == o.entry.TS {
			for _, key := range l.Writes {
				locked = append(locked, entry.DataWrite{Key: key})
			}
		}
	}
	return r.mu.feed.Add(tail.Entry{Batch: o.entry, Seq: o.seq, Bytes: o.bytes}, locked...)
}

func (q *feedRequest) weight() int64 { return int64(q.op.SizeVT()) + parkedOverhead }

// wait parks a request whose page is empty.
func (q *feedRequest) wait(f *rangeFeed, empty *page) {
	s := q.r.store
	if now, led := s.opts.Monotonic(), time.Duration(f.led.Load()); led == 0 || now-led > leadTrusted {
		q.r.confirmLeadership(0, q.unlessFailed(func() {
			f.led.Store(int64(max(now, 1)))
			q.start()
		}))
		return
	}
	if s.feeds.parkedBytes.Load() >= s.opts.WaitingBytes {
		if empty.to.Sub(hlc.Timestamp(q.op.From)) > unparkedAge {
			q.answer(empty)
			return
		}
		q.fail(&api.OverloadedError{What: "the node's list of watchers", RetryAfter: unparkedPause})
		return
	}
	s.feeds.parked.Add(1)
	s.feeds.parkedBytes.Add(q.weight())
	s.yield()
	if !f.Park(q, q.span, q.from) {
		s.unpark(q)
		q.start()
		return
	}
	if s.stopped() { // since serve has looked
		s.refuseWaiters()
	}
}

func (s *Store) unpark(q *feedRequest) {
	s.feeds.parked.Add(-1)
	s.feeds.parkedBytes.Add(-q.weight())
}

// wakeFeeds lets requests that were parked begin again.
func (s *Store) wakeFeeds(woken tail.Woken[*feedRequest]) {
	if len(woken.Waiters) == 0 {
		return
	}
	s.exec.Go(QueueRead, func() {
		for _, q := range woken.Waiters {
			s.unpark(q)
			q.from = woken.Unchanged
			q.start()
		}
	})
}

// tickFeeds wakes the requests whose time is over. Once a second it also wakes those that fail their check, and all in a
// range that is cut off: a leader that has quiesced does not notice that it was replaced, until it has to ask its followers.
func (s *Store) tickFeeds() {
	all := s.feeds.all()
	if len(all) == 0 {
		return
	}
	now, thorough := s.opts.Monotonic(), s.ticks.Load()%housekeepingTicks == 0
	for _, f := range all {
		cutOff := thorough && !f.r.hearsMajority(now-cutOffAfter)
		if cutOff {
			f.led.Store(0)
		}
		woken, left := f.Take(func(q *feedRequest) bool { return q.until <= now || cutOff || thorough && q.check() != nil })
		if woken.Unchanged != f.applied && !cutOff {
			f.applied = woken.Unchanged
			f.led.Store(int64(now))
		}
		s.wakeFeeds(woken)
		if left == 0 && now-time.Duration(f.used.Load()) > feedKept {
			f.r.closeFeed()
		}
	}
}

// refuseFeeds answers all parked requests for changes of a store that has stopped.
func (s *Store) refuseFeeds() {
	for _, f := range s.feeds.all() {
		woken, _ := f.Take(func(*feedRequest) bool { return true })
		for _, q := range woken.Waiters {
			s.unpark(q)
			q.fail(errStopping)
		}
	}
}
