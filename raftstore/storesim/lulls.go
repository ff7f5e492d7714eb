package storesim

import (
	"time"
)

// lull is a period in which the workloads begin no writes, because only ranges at rest merge. Faults, reads, watchers,
// triggers and windows go on. Jobs stop halfway and tasks stay pending, so that merges have their records to carry.
type lull struct {
	begin, end time.Duration // as planned; a step of a merge may end it earlier
	active     bool
	waiting    []func()
}

// planLull plans the next lull, unless it would begin after the faults.
func (r *run) planLull() {
	c, w := r.c, r.c.W
	l := &lull{begin: w.Now() + w.Between(10*time.Second, 30*time.Second) + c.retention}
	l.end = l.begin + 2*c.retention + w.Between(10*time.Second, 30*time.Second)
	c.lull = l
	w.After(l.begin-w.Now(), "lull", func() {
		if r.chaos {
			r.beginLull()
		}
	})
	w.After(l.end-w.Now(), "the lull ends", func() {
		if c.lull == l {
			r.endLull()
		}
	})
}

func (r *run) beginLull() {
	c, w := r.c, r.c.W
	c.lull.active = true
	r.chooseHome()
	if w.Chance(0.8) { // a hold from before the last write prevents all merges
		clear(c.holds.confirmed)
	}
	for range 2 { // they repeat their commands after the lull (rule M7)
		v := r.newVisitor(time.Second)
		v.identityUses = 2
		v.incrementOnce()
	}
}

// endLull lets all writers go on at about the same time.
func (r *run) endLull() {
	l, w := r.c.lull, r.c.W
	if !l.active {
		return
	}
	l.active = false
	for _, f := range l.waiting {
		w.After(w.Between(0, 50*time.Millisecond), "after the lull", f)
	}
	for _, cl := range r.clients {
		cl.startSoon()
	}
	r.planLull()
}

// postpones reports whether the lull is active. If so, f runs at its end.
func (l *lull) postpones(f func()) bool {
	if l.active {
		l.waiting = append(l.waiting, f)
	}
	return l.active
}

// avoid returns a time, or the planned end of the lull if the time is within it.
func (l *lull) avoid(t time.Duration) time.Duration {
	if t < l.begin {
		return t
	}
	return max(t, l.end)
}

// readInLull reads at some consistency level. That is in addition to the client's number of operations.
func (cl *Client) readInLull() {
	w := cl.c.W
	cl.busy = true
	switch x := w.Rand.IntN(10); {
	case x < 2:
		cl.snapshot()
	case x < 4:
		cl.stale()
	default:
		cl.get(cl.keys[w.Rand.IntN(len(cl.keys))], x < 6, cl.rest)
	}
}
