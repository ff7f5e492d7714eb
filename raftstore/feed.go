package raftstore

import (
	"iter"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/feed"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/internal/tail"
)

// Package internal/feed answers requests for changes. This file connects it to the store and its replicas, and has all the
// code that takes Replica.mu for it.

// Feed has what a node adds to a request for changes. The zero value adds nothing.
type Feed struct {
	// Match selects records, by their global keys and their values (rule W8). It is not called concurrently.
	Match func(key, value []byte) (bool, error)
	// Check is called before and after a page is read, and now and then while the request is parked. Its error is the answer.
	// It must be quick, and must not call the store.
	Check func() error
	// Pacer says when a page may be made.
	Pacer Pacer
	// NoRoom treats the request as if the store had no room to park it.
	NoRoom bool
}

// WatchBytes returns what a request for changes counts towards Options.WaitingBytes while it is parked.
func WatchBytes(req *locuspb.Request) int64 { return feed.Weight(req.GetChanges()) }

// Pacer bounds the memory of pages that are made for one client and not yet sent. One entry may wake thousands of its requests.
type Pacer interface {
	// Enter calls f, at once or later, when there is room for a page. It does not wait.
	Enter(f func())
	// Leave is called once for each f, after the page was answered or found empty.
	Leave()
}

// ReadChanges answers a request for changes. It calls done exactly once, on an arbitrary worker, unless the Pacer never has room.
func (s *Store) ReadChanges(req *locuspb.Request, f Feed, done func(*locuspb.Response)) {
	r, err := s.replicaFor(req)
	if err != nil {
		done(&locuspb.Response{Id: req.Id, Error: api.ToProto(err)})
		return
	}
	s.feeds.Read(feedRange{r}, feed.Request{Req: req, Wait: waitOf(req), Match: f.Match, Check: f.Check, Pacer: f.Pacer, NoRoom: f.NoRoom, Done: done})
}

// CheckWatchers calls Feed.Check for all parked requests.
func (s *Store) CheckWatchers() { s.feeds.Recheck() }

// Watchers returns the number of requests that are parked until a key changes.
func (s *Store) Watchers() int {
	requests, _ := s.feeds.Parked()
	return int(requests)
}

// openFeed returns the range's feed, and begins one if necessary; nil if this replica is not the leaseholder.
func (r *Replica) openFeed() *feed.Watched {
	r.mu.RLock()
	w := r.mu.feed
	r.mu.RUnlock()
	if w != nil {
		return w
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := &r.mu.state; r.mu.feed == nil && s.leaseholder && !s.gone {
		r.mu.feed = r.store.feeds.Watch(feedRange{r}, s.applied.TS)
	}
	return r.mu.feed
}

// closeFeed ends the range's feed, if it has one. The requests that were parked begin again (rule W6).
func (r *Replica) closeFeed() {
	r.mu.Lock()
	woken := r.closeFeedLocked()
	r.mu.Unlock()
	r.store.feeds.Wake(woken)
}

func (r *Replica) closeFeedLocked() (woken feed.Woken) {
	if r.mu.feed != nil {
		woken, r.mu.feed = r.mu.feed.Close(), nil
	}
	return woken
}

// feedLocked tells the range's feed of an entry, in the critical section that makes the entry visible (rule W5).
func (r *Replica) feedLocked(o *outcome) (woken feed.Woken) {
	switch {
	case r.mu.feed == nil || !o.accepted:
		return woken
	case o.absorbed != nil:
		return r.closeFeedLocked() // the tail lacks the changes of the absorbed range
	case o.child != nil:
		return r.closeFeedLocked() // the requests are for keys that the range may not have any more
	}
	return r.mu.feed.Add(tail.Entry{Batch: o.entry, Seq: o.seq, Bytes: o.bytes}, o.locks)
}

// feedStore implements feed.Store.
type feedStore struct{ s *Store }

func (f feedStore) Go(step func())  { f.s.exec.Go(QueueRead, step) }
func (f feedStore) Yield()          { f.s.yield() }
func (f feedStore) Fatal(err error) { f.s.fatal(err) }

func (f feedStore) ClusterVersion() uint32 { return uint32(f.s.opts.Gate.Version()) }

func (f feedStore) Stopped() error {
	if f.s.stopped() {
		return errStopping
	}
	return nil
}

// feedRange implements feed.Range.
type feedRange struct{ r *Replica }

func (f feedRange) ID() ids.RangeID               { return f.r.id }
func (f feedRange) TooOld(ts hlc.Timestamp) error { return f.r.tooOld(ts) }
func (f feedRange) NotLeaseholder() error         { return f.r.notLeaseholder() }
func (f feedRange) Watch() *feed.Watched          { return f.r.openFeed() }
func (f feedRange) Unwatch()                      { f.r.closeFeed() }

func (f feedRange) CutOff() bool { return !f.r.hearsMajority(f.r.store.opts.Monotonic() - cutOffAfter) }

func (f feedRange) AwaitExpiries(until hlc.Timestamp) {
	f.r.seq.expiriesAwaited.Store(uint64(until))
	f.r.store.dueQueues.sweeper.schedule(f.r)
}

func (f feedRange) ConfirmLeadership(token hlc.Timestamp, done func(error)) {
	f.r.confirmLeadership(nil, token, nil, done)
}

func (f feedRange) WhenClosed(ts hlc.Timestamp, done func(error)) { f.r.whenClosed(ts, done) }

func (f feedRange) CloseNow(done func(error)) {
	f.r.seq.submit(&command{closeNow: true, done: func(resp *locuspb.Response) { done(api.FromProto(resp.Error)) }})
}

func (f feedRange) AwaitLocks(held []*locks.Lock, start []byte, done func(error)) {
	f.r.awaitLocks(held, start, ended, done)
}

func (f feedRange) DeletedAt(key []byte, seq ids.Seq) (hlc.Timestamp, error) {
	return f.r.store.deletedAt(key, seq)
}

func (f feedRange) Role() (leaseholder bool, applied hlc.Timestamp) {
	s := f.r.snapshot()
	return s.leaseholder, s.applied.TS
}

func (f feedRange) WithState(span keys.Span, bounds uint64, use func(feed.State) error) (err error) {
	r := f.r
	defer func() { // after the unlock, because the routes need Store.mu
		if moved, ok := err.(*api.EpochMismatchError); ok {
			moved.Routes = r.store.routesOf(r.snapshot().desc)
		}
	}()
	r.mu.RLock()
	defer r.mu.RUnlock()
	s := &r.mu.state
	if err := r.servable(s, bounds); err != nil {
		return err
	}
	if !s.desc.Span.ContainsSpan(span) {
		return &api.EpochMismatchError{Range: r.id}
	}
	return use(feed.State{Applied: s.applied.TS, LastRecord: s.lastRecord, Visible: s.visible, Locks: s.locks, LocksSince: s.locksSince, History: r.history})
}

func (f feedRange) Complete(s feed.State, span keys.Span, seq ids.Seq, at hlc.Timestamp) ([]*locks.Lock, iter.Seq2[keys.Span, ids.Seq], error) {
	v := &readPoint{r: f.r, seq: seq, at: at, locks: s.Locks, visible: s.Visible, locksSince: s.LocksSince}
	held, err := v.complete(span)
	if len(v.late) == 0 {
		return held, nil, err
	}
	return held, func(yield func(keys.Span, ids.Seq) bool) {
		v.pieces(storefmt.DataSpan(span), false)(func(piece keys.Span, of *readPoint) bool {
			return yield(piece, of.seq)
		})
	}, err
}
