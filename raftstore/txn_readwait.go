package raftstore

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// Reads, fresh timestamps and change feeds wait here for locks. They hold nothing meanwhile, and begin again afterwards.

const (
	// maxLockWaiters bounds the reads of a store that wait for locks.
	maxLockWaiters = 1 << 14
	// readerWait is how long a read waits. With the second that a linearizable one may wait before, that is maxLockWait.
	readerWait = maxLockWait - locks.CommitWithin
	// followerWait replaces it on a follower, which may be cut off.
	followerWait = time.Second
)

// lockGoal says what is waited for.
type lockGoal int

const (
	ended         lockGoal = iota // the locks have ended on this replica
	endedOrBehind                 // each has ended, or the clock is above any commit of its transaction (rule T11)
)

type lockWaiter struct {
	r     *Replica
	locks []*locks.Lock
	key   []byte // one that is waited for
	goal  lockGoal
	since time.Duration // on the store's monotonic clock
	done  func(error)
	err   error
}

// lockWaiters has the waiters of a store. Order of locks: mu, then Replica.mu.
type lockWaiters struct {
	length atomic.Int32
	mu     sync.Mutex
	list   []*lockWaiter
}

// awaitLocks calls done once: with nil when the goal is reached, or when the locks have left this replica. It does not wait.
// start is the beginning of the span in which the locks were found.
func (r *Replica) awaitLocks(held []*locks.Lock, start []byte, goal lockGoal, done func(error)) {
	s := r.store
	all, w := &s.lockWaiters, &lockWaiter{r: r, locks: held, key: held[0].WriteFrom(start), goal: goal, since: s.opts.Monotonic(), done: done}
	s.metrics.lockWaits.Add(1)
	r.seq.hurryAll(held)
	all.mu.Lock()
	if all.length.Add(1) > maxLockWaiters { // counted first, so that an entry which is published from now on looks at the list
		w.err = r.lockedTooLong(w.key)
	}
	over := w.err != nil || w.over(w.since)
	if over {
		all.length.Add(-1)
	} else {
		all.list = append(all.list, w)
	}
	all.mu.Unlock()
	if over {
		done(w.err)
	}
}

// over reports whether the waiting has ended, and sets err if it has failed.
func (w *lockWaiter) over(now time.Duration) bool {
	s, st := w.r.store, w.r.snapshot()
	w.locks = slices.DeleteFunc(w.locks, func(l *locks.Lock) bool {
		return !st.locks.Holds(l) || w.goal == endedOrBehind && s.clock.Now() > l.Deadline()
	})
	switch {
	case s.stopped():
		w.err = errStopping
	case st.gone:
		w.err = &api.RangeNotFoundError{Range: w.r.id}
	case len(w.locks) == 0:
	case !st.leaseholder && now-w.since >= followerWait:
		w.err = w.r.notLeaseholder()
	case now-w.since >= readerWait:
		w.err = w.r.lockedTooLong(w.key)
	default:
		return false
	}
	return true
}

// wakeLockWaiters answers the waiters of a replica that need not wait any more; with nil those of all replicas.
func (s *Store) wakeLockWaiters(of *Replica) {
	all := &s.lockWaiters
	if all.length.Load() == 0 {
		return
	}
	var woken []*lockWaiter
	now := s.opts.Monotonic()
	all.mu.Lock()
	all.list = slices.DeleteFunc(all.list, func(w *lockWaiter) bool {
		over := (of == nil || w.r == of) && w.over(now)
		if over {
			woken = append(woken, w)
		}
		return over
	})
	all.length.Add(-int32(len(woken)))
	if n := int(all.length.Load()); n != len(all.list) {
		invariant.Fail("%d reads wait for locks, but %d are counted (T10)", len(all.list), n)
	}
	all.mu.Unlock()
	for _, w := range woken {
		w.r.noteLockWait(w.key, now-w.since)
		w.done(w.err)
	}
}
