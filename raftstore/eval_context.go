package raftstore

import (
	"cmp"
	"encoding/binary"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// jobs returns the batch as the job_ files see it. This file implements their evalContext.
func (b *batch) jobs() jobEval { return jobEval{b, b.q.r, b.desc, b.entry.TS} }

// jobCommand returns a command that evaluates act, and calls done with the result once its entry is applied.
func jobCommand[T any](act func(jobEval) (T, error), done func(T, error)) *command {
	var result T
	return &command{
		act: func(b *batch) (_ *locuspb.Response, err error) {
			result, err = act(b.jobs())
			return &locuspb.Response{}, err
		},
		done: func(resp *locuspb.Response) { done(result, api.FromProto(resp.Error)) },
	}
}

// submitJob queues a command that is like a jobCommand but has no result.
func (r *Replica) submitJob(act func(jobEval) error, done func(error)) {
	r.seq.submit(&command{
		act:  func(b *batch) (*locuspb.Response, error) { return &locuspb.Response{}, act(b.jobs()) },
		done: func(resp *locuspb.Response) { done(api.FromProto(resp.Error)) },
	})
}

func (b *batch) reader() *view  { return b.view }
func (b *batch) size() int      { return b.bytes }
func (b *batch) forceEntry()    { b.closing = true }
func (b *batch) failure() error { return b.failed }

func (b *batch) fail(err error) error {
	b.failed = cmp.Or(b.failed, err)
	return err
}

func (b *batch) invoke(in invocation) (out effects, err error) {
	if in.attempt == nil {
		tx := b.newTx(in.id)
		tx.only, tx.known = in.only, in.known
		_, err = b.evaluate(in.call, tx)
		out = effects{tx.writes, tx.sent}
	} else {
		switch valid, err := b.validate(in.attempt); {
		case err == ErrLocked:
			return out, err
		case err != nil:
			return out, b.fail(err)
		case !valid:
			return out, ErrConflict
		}
		_, out.writes, err = b.finishAttempt(in.attempt, false)
		out.sent, b.sent = b.sent, nil
	}
	if err == nil && len(out.sent) > 0 {
		err = b.q.r.roomFor(in.own) // calls can send faster than their messages are delivered (rule Q4)
	}
	return out, err
}

func (b *batch) emit(out effects, from []byte, by cause) {
	b.addCaused(out.writes, by)
	b.post(out.sent, from, by.depth)
}

// post writes the messages of a successful call to the outbox. from is the key that it was called on, depth the number
// of calls that led to it by messages.
func (b *batch) post(sent []*locuspb.Message, from []byte, depth uint32) {
	for _, m := range sent {
		b.posted++
		id := binary.BigEndian.AppendUint64(nil, uint64(b.entry.TS))
		id = binary.BigEndian.AppendUint64(id, b.posted)
		id = binary.BigEndian.AppendUint64(id, uint64(b.q.r.id))
		m.Depth = depth + 1
		b.setRecord(&keyrecord.Record{Kind: keyrecord.Outbox, Key: from, ID: id, Due: b.entry.TS, Revision: 1, Body: storefmt.MustMarshal(m)})
	}
}

func (b *batch) closeIfUnchanged(span keys.Span, since hlc.Timestamp) bool {
	if since < b.q.lastData {
		return false
	}
	if len(b.q.locks.ExclusiveIn(span)) > 0 {
		return false // the end of a lock may bring a change below this entry (rule T13)
	}
	b.entry.Closed = b.entry.TS
	return true
}
