package queuefunc

import (
	"bytes"
	"cmp"

	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/udf"
)

const (
	// sweepJobs bounds the jobs that one sweep takes from the inbox, and those that it takes from the timers.
	sweepJobs = 256
	// sweepMillis is the time between sweeps while jobs are ready. A scan reads a whole batch of records, and waits
	// for the locks of transactions, which is too slow for every claim.
	sweepMillis = 100
)

// sweep moves on the jobs in the inbox and those whose timers are due. It reports whether it has left some.
func (c *call) sweep() (more bool) {
	more = c.sweepInbox()
	c.sweepTimers()
	switch more = more || c.state.NextDue <= c.now; {
	case more:
		c.state.NextSweep = c.now
	case !c.empty(): // otherwise the next claim sweeps anyway, and this one need not write
		c.state.NextSweep = c.now + sweepMillis
	}
	return more
}

// sweepInbox always begins at the start of the inbox, because a slow transaction, or a producer whose clock is behind,
// commits a key below those that were already taken. The store's gap cache skips the deleted records.
func (c *call) sweepInbox() (more bool) {
	jobs := scan[queuefmt.Incoming](c, c.keys.Inbox(), c.keys.Inbox())
	for _, job := range jobs {
		c.delete(c.keys.Incoming(job.record.ID))
		ready := queuefmt.Job{Ready: queuefmt.Ready{ID: job.record.ID}, Inline: job.rest}
		c.schedule(ready, job.written+job.record.Delay)
	}
	return len(jobs) == sweepJobs
}

// sweepTimers begins at State.NextDue, so it never visits a deleted timer that an earlier sweep has passed.
func (c *call) sweepTimers() {
	if c.state.NextDue > c.now {
		return
	}
	timers := scan[queuefmt.Timer](c, c.keys.Timers(), c.keys.Timer(c.state.NextDue, queuefmt.ID{}))
	for _, found := range timers {
		t := found.record
		c.state.NextDue = t.Due
		if t.Due > c.now {
			return
		}
		c.delete(c.keys.Timer(t.Due, t.ID))
		if t.InFlight {
			c.fail(t, found.rest, t.Due, []byte("the visibility timeout expired"))
		} else {
			c.schedule(queuefmt.Job{Ready: t.Ready, Inline: found.rest}, t.Due)
		}
	}
	if len(timers) < sweepJobs {
		c.state.NextDue = queuefmt.Never
	}
}

type scanned[R queuefmt.Record] struct {
	record  R
	rest    []byte // what follows the record
	written int64
}

// scan returns up to sweepJobs records with a prefix, from start on.
func scan[R queuefmt.Record](c *call, prefix, start []byte) (found []scanned[R]) {
	if c.err != nil {
		return nil
	}
	end := append([]byte(nil), prefix...)
	end[len(end)-1]++ // a prefix ends with a slash
	var damaged error
	err := c.tx.Scan(udf.Span{Start: start, End: end}, func(batch []byte) bool {
		records := packed.NewReader(batch)
		for damaged == nil && len(found) < sweepJobs && records.Next() {
			s := scanned[R]{written: records.Timestamp().Millis()}
			s.record, s.rest, damaged = queuefmt.Decode[R](records.Value())
			s.rest = bytes.Clone(s.rest) // the batch is valid only during this call
			found = append(found, s)
		}
		damaged = cmp.Or(damaged, records.Err())
		return damaged == nil && len(found) < sweepJobs
	})
	c.err = cmp.Or(err, damaged)
	return found
}
