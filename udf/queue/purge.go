package queuefunc

import (
	"time"

	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// rememberDrop is how long a dropped queue keeps refusing the handles that were open when it was dropped. Outside an
// app, those handles would otherwise create the queue again, as they do after its keyspace was replaced.
const rememberDrop = 24 * time.Hour

// purge deletes up to sweepJobs jobs in each state, and reports whether there may be more. It deletes all records of a
// job together, so the queue is valid between two calls, and a worker that holds a deleted job finds that its delivery
// has ended.
func (c *call) purge() (more bool) {
	jobs := 0
	remove := func(key []byte, id queuefmt.ID) {
		c.delete(key)
		c.delete(c.keys.Payload(id))
		jobs++
	}

	for !c.empty() && jobs < sweepJobs {
		job, _ := c.pop()
		c.delete(c.keys.Payload(job.ID))
		jobs++
	}
	for _, job := range scan[queuefmt.Incoming](c, c.keys.Inbox(), c.keys.Inbox()) {
		remove(c.keys.Incoming(job.record.ID), job.record.ID)
	}
	for _, job := range scan[queuefmt.Dead](c, c.keys.DeadLetters(), c.keys.DeadLetters()) {
		remove(c.keys.Dead(job.record.ID), job.record.ID)
	}
	for _, job := range scan[queuefmt.Timer](c, c.keys.Timers(), c.keys.Timer(c.state.NextDue, queuefmt.ID{})) {
		t := job.record
		remove(c.keys.Timer(t.Due, t.ID), t.ID)
		if t.InFlight {
			c.delete(c.keys.Position(t.Token))
		}
	}
	return jobs >= sweepJobs
}

// clear is purge for a queue that does not exist, such as a dropped one. After the last job, it deletes the queue's
// signal. It also deletes the state, except outside an app, where the state expires after rememberDrop.
func (c *call) clear() (more bool) {
	if c.purge() {
		return true
	}

	c.stored = c.state // so that run does not write the state again
	c.delete(c.keys.Signal())
	if c.keys.InApp() {
		c.delete(c.keys.State())
	} else if c.err == nil {
		c.err = c.tx.Put(c.keys.State(), c.state.encode(), rememberDrop)
	}
	return false
}
