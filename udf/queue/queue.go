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
	"slices"
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/udf"
)

// maxMillis is above the longest time.Duration, and keeps sums of times from overflowing.
const maxMillis = 1 << 44

// Function returns the function. It is called on the prefix of a queue.
//
// Invariant: it accesses only keys that begin with the key of the call. Its callers need no grant on the rest of the group.
func Function() udf.Function { return Gated(nil) }

// Gated is Function for a node. Unless gate is nil, it refuses the operations that the cluster's version lacks, and
// puts the payloads of new jobs inline as soon as that version allows it.
func Gated(gate *version.Gate) udf.Function {
	deliveries := new(atomic.Uint64)
	deliveries.Store(rand.Uint64())

	f := udf.ReadWriteOf(queuefmt.Function, func(_ context.Context, tx udf.StoreTx, info udf.Info, arg []byte) ([]byte, error) {
		r, data, err := queuefmt.Decode[queuefmt.Request](arg)
		if err != nil || r.Millis < 0 || r.Millis > maxMillis {
			return nil, &api.InvalidArgumentError{Reason: "the argument is not a request of the queue package"}
		}
		if r.Op >= queuefmt.Post && gate != nil && gate.Version() < version.Apps {
			return nil, gate.Refuse(version.Apps)
		}
		c := call{tx: tx, keys: queuefmt.Keys(info.Key), now: info.Timestamp.Time().UnixMilli(), deliveries: deliveries}
		c.inlines = gate != nil && gate.Version() >= version.InlinePayloads
		result := queuefmt.Encode(c.run(r, data))
		return result, c.err
	})
	return udf.WithUpkeep(f, addsNoJob)
}

// addsNoJob reports whether a request only moves or deletes jobs, which a nearly full disk must let workers do.
func addsNoJob(arg []byte) bool {
	r, _, err := queuefmt.Decode[queuefmt.Request](arg)
	return err == nil && r.Op != queuefmt.Enqueue && r.Op != queuefmt.Posts
}

// call is one call of the function. After the first error it writes nothing more, and the call fails as a whole.
type call struct {
	tx            udf.StoreTx
	keys          queuefmt.Keys
	now           int64
	state, stored state
	deliveries    *atomic.Uint64 // shared by all calls on the node
	// inlines says whether new jobs may have inline payloads. Existing jobs keep theirs in any case (rule R1).
	inlines bool
	// appended has the records of the last positions of the list, which are written only if the call does not claim them.
	appended [][]byte
	err      error
}

type state struct {
	queuefmt.State
	mode string
}

func (s state) encode() []byte { return queuefmt.Encode(s.State, []byte(s.mode)) }

func (c *call) run(r queuefmt.Request, data []byte) (response queuefmt.Response, rest []byte) {
	switch exists := c.open(r.Op); {
	case r.Op == queuefmt.Clear:
		response.Found = !exists && c.clear()
	case !exists && r.Op != queuefmt.Posts && (r.Op != queuefmt.Drop || c.state.mode != queuefmt.Dropped) && c.err == nil:
		c.err = &api.FunctionError{Function: queuefmt.Function, Code: queuefmt.CodeNoQueue, Message: fmt.Sprintf("%q", c.keys.Name())}
	case !exists || r.Op == queuefmt.Take && (c.empty() || c.state.mode == queuefmt.Paused):
		return response, nil
	default:
		response, rest = c.perform(r, data)
	}
	for i, record := range c.appended {
		c.put(c.keys.Position(c.state.Tail-uint64(len(c.appended)-i)), record)
	}
	if c.state != c.stored {
		c.put(c.keys.State(), c.state.encode())
	}
	if c.stored.Head == c.stored.Tail && !c.empty() || c.state.NextDue < c.stored.NextDue || c.state.mode != c.stored.mode {
		c.put(c.keys.Signal(), nil)
	}
	return response, rest
}

// open reads the state, and reports whether the queue exists.
func (c *call) open(op queuefmt.Op) bool {
	var mode []byte
	c.stored.NextDue = queuefmt.Never
	value, found := c.get(c.keys.State())
	if found {
		c.stored.State, mode, c.err = queuefmt.Decode[queuefmt.State](value)
	}
	c.stored.mode = string(mode)
	if c.state = c.stored; found && c.state.mode != queuefmt.Dropped {
		return true
	}
	switch _, marked := c.get(c.keys.Opened()); {
	case marked:
		c.state.mode = queuefmt.Active
	case found || c.keys.InApp() || op >= queuefmt.Post:
		return false
	case op != queuefmt.Take: // the keyspace was replaced while the queue was open
		c.put(c.keys.Opened(), []byte(queuefmt.Mark))
	}
	return true
}

func (c *call) perform(r queuefmt.Request, data []byte) (response queuefmt.Response, payload []byte) {
	switch r.Op {
	case queuefmt.Enqueue:
		c.enqueue(r, data)
		response.ID = r.ID
	case queuefmt.Claim:
		response, payload = c.claimBatch(r)
	case queuefmt.Take:
		if response, payload = c.claimBatch(r); !response.Found { // this outcome is kept, so another attempt is of no use
			response.Wait = queuefmt.Never
		} else if len(payload) > idempotency.MaxResultOnFullDisk/2 { // the outcome must always be kept
			payload = nil
		}
	case queuefmt.Sweep:
		response.Wait = c.refill(1)
	case queuefmt.Extend, queuefmt.Ack:
		response.Found = c.settle(r, nil)
		for n := 1; len(data) > 0 && n < queuefmt.MaxBatch && c.err == nil; n++ {
			var next queuefmt.Request
			next, data, c.err = queuefmt.Decode[queuefmt.Request](data)
			r.ID, r.Token = next.ID, next.Token
			payload = append(payload, queuefmt.Encode(queuefmt.Response{Found: c.settle(r, nil)}, nil)...)
		}
	case queuefmt.Release, queuefmt.Return:
		response.Found = c.settle(r, data)
	case queuefmt.Retry, queuefmt.Discard:
		response.Found = c.removeDead(r)
	case queuefmt.Posts:
		c.enqueueAll(data)
	case queuefmt.Purge:
		response.Found = c.purge()
	case queuefmt.Drop:
		c.delete(c.keys.Opened())
		c.state.mode = queuefmt.Dropped
	case queuefmt.Pause:
		c.state.mode = queuefmt.Paused
	case queuefmt.Resume:
		c.state.mode = queuefmt.Active
	default:
		c.err = &api.InvalidArgumentError{Reason: fmt.Sprintf("this node does not know the queue operation %d", r.Op)}
	}
	return response, payload
}

// enqueue adds the job of an Enqueue or a Post request.
func (c *call) enqueue(r queuefmt.Request, payload []byte) {
	job := queuefmt.Job{Ready: queuefmt.Ready{ID: r.ID}}
	if c.inlines && queuefmt.FitsInline(payload) {
		job.Inline = payload
	} else {
		c.put(c.keys.Payload(r.ID), payload)
	}
	c.schedule(job, c.now+min(r.Millis, maxMillis))
}

// enqueueAll adds the jobs of Post requests.
func (c *call) enqueueAll(posts []byte) {
	for len(posts) > 0 && c.err == nil {
		var r queuefmt.Request
		r, posts, c.err = queuefmt.Decode[queuefmt.Request](posts)
		size := min(r.Token, uint64(len(posts)))
		c.enqueue(r, posts[:size])
		posts = posts[size:]
	}
}

func (c *call) empty() bool { return c.state.Head == c.state.Tail }

// refill sweeps if that is due or too few jobs are ready, and returns the number of milliseconds until a job may be ready.
func (c *call) refill(wanted uint64) int64 {
	if c.state.mode == queuefmt.Paused {
		return queuefmt.Never
	}
	more := (c.state.Tail-c.state.Head < wanted || c.now >= c.state.NextSweep) && c.sweep()
	switch {
	case more || !c.empty():
		return 0
	case c.state.NextDue == queuefmt.Never:
		return queuefmt.Never
	}
	return c.state.NextDue - c.now
}

// claimBatch delivers the first ready jobs. It stops early if their payloads are large.
func (c *call) claimBatch(r queuefmt.Request) (queuefmt.Response, []byte) {
	wanted := 1 + min(r.Token, queuefmt.MaxBatch-1)
	if wait := c.refill(wanted); wait > 0 || c.empty() {
		return queuefmt.Response{Wait: wait}, nil
	}
	first, rest := c.claim(r)
	for rest = slices.Clip(rest); first.Found && wanted > 1 && !c.empty() && len(rest) < queuefmt.MaxPayloadLen; wanted-- {
		if next, payload := c.claim(r); next.Found {
			next.Wait = int64(len(payload))
			encoded := queuefmt.Encode(next, payload)
			rest, first.Wait = append(rest, encoded...), first.Wait+int64(len(encoded))
		}
	}
	return first, rest
}

// claim delivers the first ready job. REQUIRES: there is one.
func (c *call) claim(r queuefmt.Request) (queuefmt.Response, []byte) {
	job, found := c.pop()
	payload := job.Inline
	if found && len(payload) == 0 {
		payload, found = c.get(c.keys.Payload(job.ID))
	}
	if !found { // the job was deleted by hand, which must not block the queue
		return queuefmt.Response{}, nil
	}

	job.Deliveries++
	d := queuefmt.Timer{
		Ready: job.Ready, Due: c.now + r.Millis, Token: c.newToken(),
		InFlight: true, Last: job.Deliveries >= r.MaxDeliveries,
	}
	c.own(d, job.Inline)
	return queuefmt.Response{Found: true, Ready: job.Ready, Token: d.Token}, payload
}

// pop removes the first position from the list, and returns its job. REQUIRES: the list is not empty.
func (c *call) pop() (job queuefmt.Job, found bool) {
	var record []byte
	if c.state.Tail-c.state.Head == uint64(len(c.appended)) {
		record, found = c.appended[0], true
		c.appended = c.appended[1:]
	} else {
		record, found = c.get(c.keys.Position(c.state.Head))
		c.delete(c.keys.Position(c.state.Head))
	}
	c.state.Head++

	if found && c.err == nil {
		job, _, c.err = queuefmt.DecodeReady(record)
	}
	return job, found && c.err == nil
}

// newToken returns the token of a delivery. A stored counter would not do, because a restore or a recovery takes it
// back, and the job's next delivery would then have the token of one that a worker still holds. So each node counts in
// memory, from a random number. Random tokens would scatter the records of deliveries, which the engine writes and
// skips faster if they are neighbors. Tokens lie above all positions, and JSON numbers represent them exactly.
func (c *call) newToken() uint64 { return 1<<52 | c.deliveries.Add(1)%(1<<52) }

// settle extends or ends a delivery, and reports whether it owned the job.
func (c *call) settle(r queuefmt.Request, reason []byte) bool {
	record, _ := c.get(c.keys.Position(r.Token))
	d, owns := queuefmt.DeliveryOf(r.ID, record)
	if !owns {
		return false
	}

	timer := c.keys.Timer(d.Due, d.ID)
	var inline []byte
	if d.Inline && r.Op != queuefmt.Ack { // the payload moves on with the job
		record, _ = c.get(timer)
		_, inline, _ = queuefmt.Decode[queuefmt.Timer](record) // a timer that was deleted by hand takes the job with it
	}
	c.delete(timer)

	switch r.Op {
	case queuefmt.Extend:
		d.Due = c.now + r.Millis
		c.own(d.Timer, inline)
	case queuefmt.Ack:
		c.delete(c.keys.Position(d.Token))
		if !d.Inline {
			c.delete(c.keys.Payload(d.ID))
		}
	case queuefmt.Return:
		d.Deliveries, d.Last = d.Deliveries-1, false
		c.fail(d.Timer, inline, c.now, nil)
	default:
		c.fail(d.Timer, inline, c.now+r.Millis, reason)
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
		c.schedule(queuefmt.Job{Ready: queuefmt.Ready{ID: r.ID}}, c.now)
	} else {
		c.delete(c.keys.Payload(r.ID))
	}
	return true
}

// fail ends a delivery whose timer has been deleted. The job is due again, unless it has no deliveries left.
func (c *call) fail(t queuefmt.Timer, inline []byte, due int64, reason []byte) {
	c.delete(c.keys.Position(t.Token))
	if !t.Last {
		c.schedule(queuefmt.Job{Ready: t.Ready, Inline: inline}, due)
		return
	}

	c.put(c.keys.Dead(t.ID), queuefmt.Encode(queuefmt.Dead{Ready: t.Ready, Died: c.now}, reason))
	if len(inline) > 0 { // clients read the payload of a dead letter themselves
		c.put(c.keys.Payload(t.ID), inline)
	}
}

// schedule appends a job to the ready ones, or sets a timer if it is not due yet.
func (c *call) schedule(job queuefmt.Job, due int64) {
	if due > c.now {
		c.setTimer(queuefmt.Timer{Ready: job.Ready, Due: due}, job.Inline)
		return
	}
	c.appended = append(c.appended, queuefmt.EncodeReady(job, due, c.now))
	c.state.Tail++
}

// own writes the two records of a delivery.
func (c *call) own(d queuefmt.Timer, inline []byte) {
	c.put(c.keys.Position(d.Token), queuefmt.Delivery{Timer: d, Inline: len(inline) > 0}.Encode())
	c.setTimer(d, inline)
}

func (c *call) setTimer(t queuefmt.Timer, inline []byte) {
	c.put(c.keys.Timer(t.Due, t.ID), queuefmt.Encode(t, inline))
	c.state.NextDue = min(c.state.NextDue, t.Due)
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
