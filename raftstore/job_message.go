package raftstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// A function can send a call to a key of another group, in whatever range. The call takes effect exactly once, after
// that of the sender ([ ] is one entry):
//
//	range of a: [effects, outbox 7] -- Deliver(7) --> range of b: [effects of the call, receipt 7]
//	range of a: [outbox 7 removed]  <-- done -------- range of b
//	range of a: "gone as of T" <-- Settle(7), later -- range of b, which then removes receipt 7

const (
	// lateAfter is how old a Deliver may be. A receipt stays for longer than any Deliver may still arrive (rule R10).
	lateAfter = time.Minute
	// settleAfter is when a range first asks what has become of a message that it has received.
	settleAfter = time.Second
	// maxDelivered and maxDeliveredBytes bound the messages of one Deliver, and deliverTime the time that a range spends
	// on them in one entry.
	maxDelivered      = 100
	maxDeliveredBytes = 256 << 10
	deliverTime       = 2 * time.Millisecond
	// undeliveredPause is the pause after a Deliver or Settle that was not answered.
	undeliveredPause = 500 * time.Millisecond
	busyPause        = 50 * time.Millisecond
	// maxSent bounds the messages that one call sends.
	maxSent = 1000
)

// Sender is an optional part of a Tx: a call can send messages by it, if the store can deliver them.
type Sender interface {
	// Send sends a call to the key that the message names. It takes effect if the sender's call does.
	Send(m *locuspb.Message) error
}

// outgoing has the pairs of sender and receiver between which messages are being delivered, and the records of Replica.detach.
type outgoing struct {
	mu    sync.Mutex
	pairs map[string]bool
}

func (o *outgoing) claim(pair string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.pairs[pair] {
		return false
	}
	if o.pairs == nil {
		o.pairs = make(map[string]bool)
	}
	o.pairs[pair] = true
	return true
}

func (o *outgoing) free(pair string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.pairs, pair)
}

// collect adds a message to those that a call has sent so far.
func (t *checkedTx) collect(m *locuspb.Message) error {
	if t.closed {
		return errClosedTx
	}
	var err error
	if t.bytes, err = addMessageSize(t.bytes, m, len(t.sent)); err != nil {
		return err
	}
	if t.bytes > t.limit {
		return &api.LimitError{What: "bytes written by one call", Limit: int64(t.limit), Got: int64(t.bytes)}
	}
	t.sent = append(t.sent, m)
	return nil
}

// addMessageSize adds the size of a message to that of a command, which has sent some earlier ones. It refuses a message
// that is over a limit.
func addMessageSize(total int, m *locuspb.Message, earlier int) (int, error) {
	size := proto.Size(m)
	if err := cmp.Or(checkRecord(m.Key, nil), checkHeld(size, m.Argument)); err != nil {
		return total, err
	}
	if earlier == maxSent {
		return total, &api.LimitError{What: "messages sent by one call", Limit: maxSent, Got: maxSent + 1}
	}
	return total + size + keys.WriteOverhead, nil
}

func (t *evalTx) Send(m *locuspb.Message) error     { return t.collect(m) }
func (t *snapshotTx) Send(m *locuspb.Message) error { return t.collect(m) }

func decodeMessageRecord(rec *keyrecord.Record) (*locuspb.Message, error) {
	m := &locuspb.Message{}
	if err := m.UnmarshalVT(rec.Body); err != nil {
		return nil, fmt.Errorf("raftstore: message %x: %w", rec.ID, err)
	}
	m.Id = rec.ID
	return m, nil
}

// deliver is the dueHandler of messages.
func (s *Store) deliver(r *Replica, d dueRecord, done func(hlc.Timestamp)) {
	shown := r.snapshot().applied.TS // before the read, so the message is not gone as of it (rule R10)
	rec, _ := r.loadDue(&d, undeliveredPause, done)
	if rec == nil {
		return
	}
	m, err := decodeMessageRecord(rec)
	if err != nil {
		s.fatal(err)
		return
	}
	if m.Unlock != nil {
		s.deliverUnlock(r, d, m.Unlock, done)
		return
	}
	if len(m.Parts) > 0 || m.Cancel || r.seq.held.messages.Load() < s.opts.chainLimit(0) {
		s.deliverInOrder(r, d.key, m.Key, done)
		return
	}
	// A message to a procedure has no order, and must not wait behind one for which the receiver has no room (rule Q8).
	call := &locuspb.Request{RangeId: uint64(r.id), Session: sessionOfTask(d.id), Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{
		Function: m.Function, Key: m.Key, Codec: locuspb.Codec(m.Codec),
	}}}
	s.admitCall(call, func(release func(), err error) {
		if err == nil {
			release()
		}
		if call.GetProcedure() == nil {
			s.exec.Go(QueueRead, func() { s.deliverInOrder(r, d.key, m.Key, done) })
			return
		}
		alone := &locuspb.DeliverRequest{Key: m.Key, From: d.key, Shown: uint64(shown), Messages: []*locuspb.Message{m}}
		s.carryMessages(r, alone, func(ok bool) { done(againUnless(s.clock, ok)) })
	})
}

// deliverInOrder delivers all messages from one key to another.
func (s *Store) deliverInOrder(r *Replica, from, to []byte, done func(hlc.Timestamp)) {
	pair := string(keyrecord.EncodeKey(keyrecord.Outbox, from, to))
	if !r.outgoing.claim(pair) { // the one who delivers comes to this message, too
		done(s.clock.Now().Add(busyPause))
		return
	}
	s.deliverNext(r, from, to, func(ok bool) {
		r.outgoing.free(pair)
		done(againUnless(s.clock, ok))
	})
}

// againUnless returns when the dueHandler of a message or receipt is called again: never if it has succeeded.
func againUnless(clock *hlc.Clock, ok bool) hlc.Timestamp {
	if ok {
		return 0
	}
	return clock.Now().Add(undeliveredPause)
}

// deliverNext delivers the next messages from one key to another until there are none.
func (s *Store) deliverNext(r *Replica, from, to []byte, ended func(ok bool)) {
	req, err := r.undelivered(from, to)
	if err != nil || len(req.Messages) == 0 {
		ended(err == nil)
		return
	}
	next := func(ok bool) {
		if !ok {
			ended(false)
			return
		}
		s.exec.Go(QueueRead, func() { s.deliverNext(r, from, to, ended) })
	}
	switch first := req.Messages[0]; {
	case !isEnqueue(first):
		s.carryMessages(r, req, next)
	case hlc.Timestamp(binary.BigEndian.Uint64(first.Id)).Add(enqueueDelay) > s.clock.Now(): // an ID begins with its timestamp
		ended(false)
	default:
		r.submitJob(func(e jobEval) error { return e.combine(from, req.Messages) }, func(err error) { next(err == nil) })
	}
}

// carryMessages sends one Deliver, and deletes the messages that have arrived. ok says that there were any.
func (s *Store) carryMessages(r *Replica, req *locuspb.DeliverRequest, ended func(ok bool)) {
	ids := make([][]byte, len(req.Messages))
	for i, m := range req.Messages {
		ids[i] = m.Id
	}
	s.opts.Carry(&locuspb.Request{Op: &locuspb.Request_Deliver{Deliver: req}}, func(resp *locuspb.Response) {
		answer := resp.GetDeliver()
		delivered := int(answer.GetDone())
		switch {
		case api.Code(resp.GetError().GetCode()) == api.CodeKeyspaceNotFound:
			delivered = len(ids) // a call to a dropped keyspace has no effect
		case resp.GetError() != nil || answer == nil:
			ended(false)
			return
		}
		// If the request was late, the range of the sender has been idle. An entry brings its timestamp up to date.
		r.submitJob(func(e jobEval) error {
			if answer.GetLate() {
				e.forceEntry()
			}
			return e.delivered(req.From, ids[:min(delivered, len(ids))], answer.GetPartsLeft())
		}, func(err error) { ended(err == nil && delivered > 0) })
	})
}

// undelivered returns the next messages from one key to another. Either all of them are enqueues, or none is.
//
// Rule Q2: Messages from one key to another are delivered in order.
// Each delivery starts with the oldest message that is not known to be delivered, and the next one is sent when it is
// answered. The target runs the messages for which it has no receipt.
//
// Without it: a function sends a put and then a delete of an index entry. The messages are reordered, leaving a
// dangling entry.
//
// Tests: TestQ2MessagesKeepTheirOrder.
func (r *Replica) undelivered(from, to []byte) (*locuspb.DeliverRequest, error) {
	v, err := r.acquireReadPoint(r.snapshot().desc.Epoch.Bounds, 0)
	if err != nil {
		return nil, err
	}
	defer v.release()
	out := &locuspb.DeliverRequest{Key: to, From: from, Shown: uint64(v.at)}
	if !v.desc.Span.Contains(from) {
		return out, nil // a split has moved them
	}
	size, enqueues := 0, false
	var failed error
	err = r.messages(v.seq, keys.KeySpan(from), func(rec *keyrecord.Record) bool {
		m, err := decodeMessageRecord(rec)
		failed = err
		if err != nil {
			return false
		}
		if bytes.Equal(m.Key, to) {
			if n := len(out.Messages); n > 0 && bytes.Compare(out.Messages[n-1].Id, m.Id) >= 0 {
				invariant.Fail("Q2: range %s: message %x is delivered after %x", r.id, m.Id, out.Messages[n-1].Id)
			}
			if len(out.Messages) == 0 {
				enqueues = isEnqueue(m)
			} else if isEnqueue(m) != enqueues {
				return false
			}
			out.Messages, size = append(out.Messages, m), size+len(rec.Body)
		}
		return (len(out.Messages) < maxDelivered || enqueues && len(out.Messages) < maxCombined) && size < maxDeliveredBytes
	})
	if err = cmp.Or(err, failed); err != nil {
		r.store.fatal(err)
	}
	return out, err
}

// delivered deletes messages that their receiver has, and sends the parts anew that it has left.
func (e jobEval) delivered(from []byte, ids [][]byte, partsLeft []uint32) error {
	for i, id := range ids {
		rec := e.dueNow(&dueRecord{kind: keyrecord.Outbox, key: from, id: id, revision: 1})
		if rec == nil {
			continue
		}
		e.DropRecord(rec)
		if i < len(partsLeft) && partsLeft[i] > 0 {
			m, err := decodeMessageRecord(rec)
			if err != nil {
				return e.Fail(err)
			}
			if err := e.PostPartsLeft(from, m, int(partsLeft[i])); err != nil {
				return err
			}
		}
	}
	return nil
}

// receive evaluates a Deliver: it runs the calls that have not run here yet, in order, and writes their receipts. It
// ends early if a call can't run at present.
//
// Rule R10: Late duplicates of a message are rejected.
// A delivery carries the applied timestamp at which the sender's range still contained the message. The target rejects
// the delivery if its own entry is more than a minute later. It deletes a receipt only in an entry that is more than a
// minute after a timestamp at which the sender no longer had the message.
//
// Without it: a duplicate arrives two hours late, finds no receipt, and runs the call again.
//
// Tests: TestR10LateDuplicates; simulation.
func (e jobEval) receive(d *locuspb.DeliverRequest) (*locuspb.Response, error) {
	answer := &locuspb.DeliverResponse{}
	resp := &locuspb.Response{Result: &locuspb.Response_Deliver{Deliver: answer}}
	if e.TS > hlc.Timestamp(d.Shown).Add(lateAfter) {
		answer.Late = true
		return resp, nil
	}
	began := e.Elapsed()
	for _, m := range d.Messages {
		if answer.Done > 0 && (e.Full() || e.Elapsed()-began > deliverTime) {
			break
		}
		if answer.Done > 0 && e.b.nextPart() { // the messages to a key usually write the same keys (rule A5)
			e = e.b.jobs()
		}
		receipt, err := e.Record(keyrecord.Receipt, d.Key, m.Id)
		if err != nil {
			return nil, e.Fail(err)
		}
		if receipt == nil {
			if receipt, err = e.receiveOne(d, m); err != nil {
				if answer.Done > 0 && e.Failure() == nil {
					break
				}
				return nil, err
			}
		}
		answer.Done, answer.PartsLeft = answer.Done+1, append(answer.PartsLeft, receipt.PartsLeft())
	}
	return resp, nil
}

// receiveOne lets a message take effect, and returns its receipt.
func (e jobEval) receiveOne(d *locuspb.DeliverRequest, m *locuspb.Message) (_ *keyrecord.Record, err error) {
	left := 0
	switch {
	case len(m.Parts) > 0:
		left, err = e.MergeParts(d.Key, m.Parts)
	case m.Cancel:
		err = e.Cancel(d.Key, m)
	default:
		err = e.runMessage(d.Key, m)
	}
	if err != nil {
		return nil, err
	}
	receipt := &keyrecord.Record{Kind: keyrecord.Receipt, Key: d.Key, ID: m.Id, Due: e.TS.Add(settleAfter), Revision: 1, Body: d.From}
	if left > 0 {
		invariant.Check(left < len(m.Parts), "V1: none of the %d parts of message %x was merged", left, m.Id)
		receipt.Pieces = []keyrecord.Piece{{Span: keys.KeySpan(d.Key), Data: binary.AppendUvarint(nil, uint64(left))}}
	}
	e.SetRecord(receipt)
	return receipt, nil
}

// runMessage runs the call of a message. It returns an error if the message has to be delivered again.
func (e jobEval) runMessage(key []byte, m *locuspb.Message) error {
	call := &locuspb.CallRequest{Function: m.Function, Version: m.Version, Key: key, Argument: m.Argument, Codec: locuspb.Codec(m.Codec)}
	call.Caller, call.Origin = m.Caller, m.Origin
	err := api.FromProto(m.Refused)
	if m.Depth > jobeval.MaxDepth {
		err = &api.LimitError{What: "length of a chain of messages", Limit: jobeval.MaxDepth, Got: int64(m.Depth)}
	}
	if err == nil && !m.Procedure {
		var out jobeval.Effects
		out, err = e.Invoke(jobeval.Invocation{Call: call, ID: m.Id, Own: true, Depth: m.Depth})
		if e.Failure() != nil {
			return e.Failure()
		}
		if err == nil {
			e.Emit(out, key, jobeval.Cause{Depth: m.Depth})
		}
	}
	missing := api.CodeOf(err) == api.CodeFunctionNotFound
	switch {
	case err == nil && !m.Procedure:
	case Prevented(err) && !missing:
		return err
	default:
		if full := e.b.q.r.roomToAdopt(m.Depth); full != nil {
			return full
		}
		e.adopt(key, m, err, missing)
	}
	return nil
}

// adopt makes a task of a message whose call has failed, or without an error of one to a procedure. A missing
// function does not count as an attempt.
//
// Rule Q3: The target handles a failed message.
// If the function fails, the target commits the receipt together with a task that retries the call. The sender treats
// the message as delivered, and later messages do not wait for the task.
//
// Without it: one broken function fills the outboxes of all its senders.
//
// Tests: TestQ3AnErrorIsTheTargets.
func (e jobEval) adopt(key []byte, m *locuspb.Message, err error, missing bool) {
	task := &locuspb.Task{
		Function: m.Function, Argument: m.Argument, Codec: m.Codec, Depth: m.Depth, Created: uint64(e.TS), Procedure: m.Procedure, Caller: m.Caller,
		Origin: m.Origin,
	}
	due := e.TS
	if err != nil {
		task.Attempts = 1
		task.Error = jobeval.ShortError(err)
		due = e.TS.Add(firstTaskPause)
	}
	if m.Later {
		due = max(due, e.TS.AddMillis(max(m.DelayMs, 0)))
	}
	if missing {
		task.Attempts = 0
	}
	if m.Depth > jobeval.MaxDepth {
		task.State, due = locuspb.Task_DEAD, 0
	}
	id := m.Id
	if len(m.Task) == jobeval.CallIDLen {
		id = m.Task
	}
	e.SetRecord(&keyrecord.Record{Kind: keyrecord.Task, Key: key, ID: id, Due: due, Revision: 1, Body: storefmt.MustMarshal(task)})
}

// settle is the dueHandler of receipts. It asks the sender's range what has become of the message. Once that is gone as
// of T, no Deliver that arrives in an entry above T + lateAfter is accepted, so the receipt is not needed there (rule R10).
func (s *Store) settle(r *Replica, d dueRecord, done func(hlc.Timestamp)) {
	rec, _ := r.loadDue(&d, undeliveredPause, done)
	if rec == nil {
		return
	}
	written := func(err error) { done(againUnless(s.clock, err == nil)) }
	if rec.Revision > 1 { // the message is gone
		r.submitJob(func(e jobEval) error { return e.forget(d) }, written)
		return
	}
	req := &locuspb.SettleRequest{Key: rec.Body, Id: rec.ID}
	s.opts.Carry(&locuspb.Request{Op: &locuspb.Request_Settle{Settle: req}}, func(resp *locuspb.Response) {
		answer := resp.GetSettle()
		if answer == nil || answer.Open {
			done(againUnless(s.clock, false))
			return
		}
		r.submitJob(func(e jobEval) error {
			if rec := e.dueNow(&d); rec != nil {
				rec.Revision, rec.Due = rec.Revision+1, hlc.Timestamp(answer.Gone).Add(lateAfter)+1
				e.SetRecord(rec)
			}
			return nil
		}, written)
	})
}

// settleMessage answers a Settle, which asks whether the sender still has a message.
//
// Rule R9: Queries about a message's status are linearizable.
// The response is sent only after everything that its evaluation observed has been applied.
//
// Without it: the entry that removes a delivered message is still in flight when the sender reports the message as
// gone, so the target deletes its receipt. The entry is lost, and the next leaseholder delivers the message again.
//
// Tests: TestR9SettleWaitsForWhatItHasSeen, TestR9AReceiptOutlivesALostEntry.
func (e jobEval) settleMessage(q *locuspb.SettleRequest) (*locuspb.Response, error) {
	rec, err := e.Record(keyrecord.Outbox, q.Key, q.Id)
	if err != nil {
		return nil, e.Fail(err)
	}
	gone := e.logged()
	if deadline := hlc.Timestamp(q.Deadline); rec == nil && gone <= deadline && deadline < e.TS {
		// The clock does not decide: the next leader's may be behind, and it would accept the commit (rule T2).
		gone = e.TS
		e.forceEntry()
	}
	return &locuspb.Response{Result: &locuspb.Response_Settle{Settle: &locuspb.SettleResponse{Open: rec != nil, Gone: uint64(gone)}}}, nil
}
