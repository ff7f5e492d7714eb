// Package queuefunc has the built-in function that changes a work queue on the leaseholder of its group. Package
// queuefmt describes the records, and the public package queue is the client.
//
// Enqueuing, claiming and acknowledging read single keys, so their cost does not depend on other jobs, whether live or
// deleted. Only a sweep scans (sweep.go).
//
// Invariant: a worker sleeps only after a claim has found no ready job and an empty inbox, and at most until the
// State.NextDue of that claim. Every call that makes the list of ready jobs non-empty or lowers NextDue writes the
// signal key, which the worker watches together with the inbox. So no wake-up is lost.
package queuefunc

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/udf"
)

// maxMillis is above the longest time.Duration, and keeps sums of times from overflowing.
const maxMillis = 1 << 44

// Function returns the function. It is called on the group of a queue.
func Function() udf.Function {
	f := udf.ReadWriteOf(queuefmt.Function, func(_ context.Context, tx udf.StoreTx, info udf.Info, arg []byte) ([]byte, error) {
		r, data, err := queuefmt.Decode[queuefmt.Request](arg)
		if err != nil || r.Millis < 0 || r.Millis > maxMillis {
			return nil, &api.InvalidArgumentError{Reason: "the argument is not a request of the queue package"}
		}
		c := call{tx: tx, keys: queuefmt.Keys(info.Key), now: info.Timestamp.Time().UnixMilli()}
		result := c.run(r, data)
		return result, c.err
	})
	return udf.WithUpkeep(f, addsNoJob)
}

// addsNoJob reports whether a request only moves or deletes jobs, which a nearly full disk must let workers do.
func addsNoJob(arg []byte) bool {
	r, _, err := queuefmt.Decode[queuefmt.Request](arg)
	return err == nil && r.Op != queuefmt.Enqueue
}

// call is one call of the function. After the first error it writes nothing more, and the call fails as a whole.
type call struct {
	tx    udf.StoreTx
	keys  queuefmt.Keys
	now   int64
	state queuefmt.State
	err   error
}

func (c *call) run(r queuefmt.Request, data []byte) []byte {
	before, found := load[queuefmt.State](c, c.keys.State())
	if !found {
		before.NextDue = queuefmt.Never
	}
	if r.Op == queuefmt.Take && before.Head == before.Tail {
		return queuefmt.Encode(queuefmt.Response{}, nil)
	}
	if !found {
		c.markOpened()
	}
	c.state = before
	var response queuefmt.Response
	var payload []byte
	switch r.Op {
	case queuefmt.Enqueue:
		c.put(c.keys.Payload(r.ID), data)
		c.schedule(queuefmt.Ready{ID: r.ID}, c.now+r.Millis)
		response.ID = r.ID
	case queuefmt.Claim:
		response, payload = c.claim(r)
	case queuefmt.Take:
		if response, payload = c.claim(r); !response.Found { // this outcome is kept, so another attempt is of no use
			response.Wait = queuefmt.Never
		} else if len(payload) > idempotency.MaxResultOnFullDisk/2 { // the outcome must always be kept
			payload = nil
		}
	case queuefmt.Sweep:
		response.Wait = c.refill()
	case queuefmt.Extend, queuefmt.Ack, queuefmt.Release, queuefmt.Return:
		response.Found = c.settle(r, data)
	case queuefmt.Retry, queuefmt.Discard:
		response.Found = c.removeDead(r)
	default:
		c.err = &api.InvalidArgumentError{Reason: fmt.Sprintf("this node does not know the queue operation %d", r.Op)}
	}
	if c.state != before {
		c.put(c.keys.State(), queuefmt.Encode(c.state, nil))
	}
	if before.Head == before.Tail && !c.empty() || c.state.NextDue < before.NextDue {
		c.put(c.keys.Signal(), nil)
	}
	return queuefmt.Encode(response, payload)
}

// markOpened writes the mark of queue.Open, which is missing if the keyspace was replaced while the queue was open.
func (c *call) markOpened() {
	if _, found := c.get(c.keys.Opened()); !found {
		c.put(c.keys.Opened(), []byte(queuefmt.Mark))
	}
}

func (c *call) empty() bool { return c.state.Head == c.state.Tail }

// refill sweeps if that is due, and returns the number of milliseconds until a job may be ready.
func (c *call) refill() int64 {
	more := (c.empty() || c.now >= c.state.NextSweep) && c.sweep()
	switch {
	case more || !c.empty():
		return 0
	case c.state.NextDue == queuefmt.Never:
		return queuefmt.Never
	}
	return c.state.NextDue - c.now
}

// claim delivers the first ready job.
func (c *call) claim(r queuefmt.Request) (queuefmt.Response, []byte) {
	if wait := c.refill(); c.empty() {
		return queuefmt.Response{Wait: wait}, nil
	}
	position := c.state.Head
	c.state.Head++
	job, found := load[queuefmt.Ready](c, c.keys.Position(position))
	payload, complete := c.get(c.keys.Payload(job.ID))
	c.delete(c.keys.Position(position))
	if !found || !complete { // the job was deleted by hand, which must not block the queue
		return queuefmt.Response{}, nil
	}
	job.Deliveries++
	token := newToken()
	c.own(queuefmt.Timer{Ready: job, Due: c.now + r.Millis, InFlight: true, Last: job.Deliveries >= r.MaxDeliveries, Token: token})
	return queuefmt.Response{Found: true, Ready: job, Token: token}, payload
}

// newToken returns the token of a delivery. It is random, because a restore or a recovery takes back any counter, and
// the job's next delivery would then have the token of one that a worker still holds. Tokens lie above all positions,
// and JSON numbers represent them exactly.
func newToken() uint64 { return 1<<52 | rand.Uint64N(1<<52) }

// settle extends or ends a delivery, and reports whether it owned the job.
func (c *call) settle(r queuefmt.Request, reason []byte) bool {
	record, _ := c.get(c.keys.Position(r.Token))
	d, owns := queuefmt.DeliveryOf(r.ID, record)
	if !owns {
		return false
	}
	c.delete(c.keys.Timer(d.Due, d.ID))
	switch r.Op {
	case queuefmt.Extend:
		d.Due = c.now + r.Millis
		c.own(d)
	case queuefmt.Ack:
		c.delete(c.keys.Position(d.Token))
		c.delete(c.keys.Payload(d.ID))
	case queuefmt.Return:
		d.Deliveries, d.Last = d.Deliveries-1, false
		c.fail(d, c.now, nil)
	default:
		c.fail(d, c.now+r.Millis, reason)
	}
	return true
}

// removeDead retries or discards a dead letter, and reports whether it existed.
func (c *call) removeDead(r queuefmt.Request) bool {
	if _, found := c.get(c.keys.Dead(r.ID)); !found {
		return false
	}
	c.delete(c.keys.Dead(r.ID))
	if r.Op == queuefmt.Retry {
		c.schedule(queuefmt.Ready{ID: r.ID}, c.now)
	} else {
		c.delete(c.keys.Payload(r.ID))
	}
	return true
}

// fail ends a delivery whose timer has been deleted. The job is due again, unless it has no deliveries left.
func (c *call) fail(t queuefmt.Timer, due int64, reason []byte) {
	c.delete(c.keys.Position(t.Token))
	if t.Last {
		c.put(c.keys.Dead(t.ID), queuefmt.Encode(queuefmt.Dead{Ready: t.Ready, Died: c.now}, reason))
	} else {
		c.schedule(t.Ready, due)
	}
}

// schedule appends a job to the ready ones, or sets a timer if it is not due yet.
func (c *call) schedule(job queuefmt.Ready, due int64) {
	if due > c.now {
		c.setTimer(queuefmt.Timer{Ready: job, Due: due})
		return
	}
	c.put(c.keys.Position(c.state.Tail), queuefmt.EncodeReady(job, due, c.now))
	c.state.Tail++
}

func (c *call) own(d queuefmt.Timer) {
	c.put(c.keys.Position(d.Token), queuefmt.Encode(d, nil))
	c.setTimer(d)
}

func (c *call) setTimer(t queuefmt.Timer) {
	c.put(c.keys.Timer(t.Due, t.ID), queuefmt.Encode(t, nil))
	c.state.NextDue = min(c.state.NextDue, t.Due)
}

func load[R queuefmt.Record](c *call, key []byte) (r R, found bool) {
	value, found := c.get(key)
	if found {
		r, _, c.err = queuefmt.Decode[R](value)
	}
	return r, found && c.err == nil
}

func (c *call) get(key []byte) (value []byte, found bool) {
	if c.err == nil {
		value, found, c.err = c.tx.Get(key)
	}
	return value, found && c.err == nil
}

func (c *call) put(key, value []byte) {
	if c.err == nil {
		c.err = c.tx.Put(key, value, 0)
	}
}

func (c *call) delete(key []byte) {
	if c.err == nil {
		c.err = c.tx.Delete(key)
	}
}
