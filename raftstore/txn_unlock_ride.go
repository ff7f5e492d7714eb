package raftstore

import (
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// maxRide is how long the unlock of a commit waits for an entry that its range writes anyway. It is well below
// undeliveredPause, after which the anchor looks at the message again, and below the second after which a lock asks for
// its outcome.
const maxRide = 200 * time.Millisecond

// maxRiders bounds the unlocks that ride on one store. Each takes one of the 1024 slots of its sender's stream, which
// also carries the requests that commits wait for (rule T9), and the unlocks that are awaited.
const maxRiders = 512

// ride is what a sequencer needs to decide whether unlocks wait. Only the evaluation uses it, except for awaited.
type ride struct {
	// awaited is the timestamp of the newest lock that has been in somebody's way. A follower reports locks and stale
	// reads with the same message, so a stale read raises it too.
	awaited atomic.Uint64
	// granted is the timestamp of the last lock. frequent: it came within maxRide of the one before.
	granted  hlc.Timestamp
	frequent bool
	// alarmSet: the sequencer will be scheduled by the time at which the first waiting unlock is due.
	alarmSet bool
}

func (r *ride) noteGrant(ts hlc.Timestamp) {
	r.frequent = ts < r.granted.Add(maxRide)
	r.granted = ts
}

// ridesLocked reports whether all waiting commands are unlocks that can wait for another entry. Job steps,
// slow calls and postponed commands have entries of their own, which take no unlock along.
//
// Rule T34: An unlock rides on the next entry, unless its lock may be in somebody's way.
// The unlock of a commit waits for up to 200 ms, or until the tick after that if the Executor is no Timer. It does so
// only if the range has no reservations, and has granted its last two locks within 200 ms, so that another entry is
// likely. At most 512 unlocks ride on a store. After a ride, the entry may wait for a cohort like any other (rule A13).
//
// A read, feed or command that meets a lock, on any replica, hurries the unlocks of that lock and of all earlier ones,
// whether or not they have arrived. Locks of the next three seconds (Options.RidePause) do not ride. A response
// that waits for the delivery of its commit (rule T9) hurries nothing, and may be late by one ride.
//
// A command that meets a lock whose unlock has ridden on the same entry is never refused for it (rule T4). It is
// evaluated again at once (rule T6), and its entry does not wait for that of the unlock.
//
// Without it: a transaction over two ranges writes three entries instead of two. Or a follower's read, a watcher or
// the next transaction on the key waits for 200 ms.
//
// Also enforced in hurry, and in txn_lock.go (anyOlder).
//
// Tests: TestT34…; the simulation.
func (q *sequencer) ridesLocked(now time.Duration) bool {
	s := q.r.store
	if !q.ride.frequent || !q.reserved.Empty() {
		return false
	}
	from := hlc.Timestamp(q.ride.awaited.Load()).Add(s.opts.RidePause)
	for _, c := range q.mu.waiting {
		if hlc.Timestamp(c.req.GetUnlock().GetGranted()) <= from { // it is 0 for all other commands
			return false
		}
		if c.ridesUntil == 0 && !q.beginRide(c, now) {
			return false
		}
	}
	left := q.mu.waiting[0].ridesUntil - now
	if left > 0 && !q.ride.alarmSet {
		q.ride.alarmSet = true
		s.after(max(left, time.Millisecond), func() {
			q.queue.Post(func() {
				q.ride.alarmSet = false
				q.schedule()
			})
		})
	}
	return left > 0
}

// beginRide makes an unlock ride, unless the store has too many that do.
func (q *sequencer) beginRide(c *command, now time.Duration) bool {
	s := q.r.store
	if s.riders.Add(1) > maxRiders {
		s.riders.Add(-1)
		return false
	}
	done := c.done
	c.done = func(resp *locuspb.Response) {
		s.riders.Add(-1)
		done(resp)
	}
	c.ridesUntil = now + maxRide
	s.metrics.rides.Add(1)
	return true
}

// hurry is called when the lock with a timestamp is in somebody's way. A follower tells its leader, unless it has told
// it of this lock or a later one. The leader also counts that as a stale read (rule D12). If the message is lost, the
// unlock rides for at most maxRide. REQUIRES: no mutex is held.
func (q *sequencer) hurry(granted hlc.Timestamp) {
	awaited := &q.ride.awaited
	for {
		old := awaited.Load()
		if uint64(granted) <= old {
			return
		}
		if awaited.CompareAndSwap(old, uint64(granted)) {
			break
		}
	}
	q.schedule()
	s := q.r.snapshot()
	reportStaleRead(q.r, &s, granted)
}

// hurryAll is hurry for several locks.
func (q *sequencer) hurryAll(held []*locks.Lock) {
	for _, l := range held {
		q.hurry(l.Granted)
	}
}
