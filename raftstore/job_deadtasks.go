package raftstore

import (
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// A leaseholder counts the dead tasks of its range by reading all tasks, because an entry that deletes a task does not say
// what it was. It does so only if a task has died, or if there are dead ones and any task has changed. So a range without
// dead tasks is never read for it.

// longestDeadPause bounds the pause between two rounds of counting, which is recountPause times as long as a round.
const longestDeadPause = time.Minute

// deadTasks is the number of a range's dead tasks.
type deadTasks struct {
	count    atomic.Uint64
	stale    atomic.Bool // the tasks have to be counted again
	counting atomic.Bool
}

// isDead reports whether a record is a dead task: all other tasks are due at some time.
func isDead(kind keyrecord.Kind, due hlc.Timestamp) bool { return kind == keyrecord.Task && due == 0 }

// mayHaveChanged is called when tasks may have been deleted or retried, or have moved to another range.
func (d *deadTasks) mayHaveChanged() {
	if d.counting.Load() || d.count.Load() > 0 { // in this order: a count is stored before counting ends
		d.stale.Store(true)
	}
}

// countDeadDue counts in those of some replicas whose numbers are stale, one after another. REQUIRES: the ticker.
func (s *Store) countDeadDue(among []*Replica) {
	c := &s.deadRounds
	began := s.opts.Monotonic()
	if c.running.Load() || began < time.Duration(c.notBefore.Load()) {
		return
	}
	var stale []*Replica
	for _, r := range among {
		if r.dead.stale.Load() && r.snapshot().leaseholder {
			stale = append(stale, r)
		}
	}
	if len(stale) == 0 {
		return
	}
	c.running.Store(true)
	s.countDead(stale, func() {
		ended := s.opts.Monotonic()
		c.notBefore.Store(int64(ended + min(recountPause*(ended-began), longestDeadPause)))
		c.running.Store(false)
	})
}

func (s *Store) countDead(ranges []*Replica, done func()) {
	if len(ranges) == 0 || s.stopped() {
		done()
		return
	}
	s.exec.Go(QueueRead, func() {
		r := ranges[0]
		r.dead.counting.Store(true)
		r.dead.stale.Store(false) // before the read point, so that a later entry sets it again
		next := func() {
			r.dead.counting.Store(false)
			s.countDead(ranges[1:], done)
		}
		v, err := r.acquireReadPoint(r.snapshot().desc.Epoch.Bounds, 0)
		if err != nil { // the range is just being split, for example
			r.dead.stale.Store(true)
			next()
			return
		}
		r.countDeadFrom(v, v.desc.Span.Start, 0, next)
	})
}

// countDeadFrom adds the dead tasks from a key on to those before it, and continues in another step.
func (r *Replica) countDeadFrom(v *readPoint, from []byte, dead uint64, done func()) {
	s := r.store
	if s.stopped() {
		v.release()
		done()
		return
	}
	var last, next []byte
	read := 0
	at := s.storedReader(v.seq)
	err := at.records(keyrecord.Task, keys.Span{Start: from, End: v.desc.Span.End}, func(rec *keyrecord.Record) bool {
		if read >= recordsPerScan && string(rec.Key) != string(last) {
			next = rec.Key
			return false
		}
		read, last = read+1, rec.Key
		if isDead(rec.Kind, rec.Due) {
			dead++
		}
		return true
	})
	if err == nil && next != nil {
		s.exec.Go(QueueRead, func() { r.countDeadFrom(v, next, dead, done) })
		return
	}
	v.release()
	if err != nil {
		s.fatal(err)
	}
	r.dead.count.Store(dead)
	done()
}
