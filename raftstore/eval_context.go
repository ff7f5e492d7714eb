package raftstore

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// jobEval is the only access that jobs, tasks and messages have to the batch under evaluation. It is valid on the
// sequencer, for the duration of one command.
type jobEval struct {
	jobeval.Eval
	b *batch // for the methods in this file
}

func (b *batch) jobs() jobEval {
	j, opts := jobBatch{b}, &b.q.r.store.opts
	return jobEval{b: b, Eval: jobeval.Eval{
		Reader: jobReader{b.reader}, Locks: j, Entry: j, Range: j, Span: b.desc.Span, TS: b.entry.TS,
		MaxEntryBytes: opts.MaxEntryBytes, MaxCommandBytes: opts.MaxCommandBytes, Windows: opts.Windows,
	}}
}

// logged returns the range's last timestamp before this entry.
func (e jobEval) logged() hlc.Timestamp { return e.b.reader.logged }

// forceEntry makes the batch propose an entry even if it writes nothing, which puts its timestamp in the log.
func (e jobEval) forceEntry() { e.b.closing = true }

// dueNow returns a record that a command was made for, if it is still the same and belongs to this range; otherwise
// nil.
//
// Rule R8: Revisions only increase.
// Every write that changes a task, a receipt or a job's progress increments the record's revision, and so does every
// write that may change when a window is due. When records are joined, the result gets their highest revision plus one.
// A command that acts on a record specifies the expected revision, and does nothing if it differs.
//
// Without it: both the old and the new leaseholder run the same task.
//
// Tests: TestR8ATaskThatIsStartedTwiceRunsOnce, TestR8AnOldStepDoesNothing, TestR8JoinedProgressHasANewRevision.
func (e jobEval) dueNow(d *dueRecord) *keyrecord.Record {
	rec, err := d.load(e.b.reader, e.Span)
	e.Fail(err)
	return rec
}

// attempted returns an optimistic run as a jobeval.Attempt; nil if a is nil.
func (e jobEval) attempted(a *attempt) jobeval.Attempt {
	if a == nil {
		return nil
	}
	b := e.b
	return func() (out jobeval.Effects, err error) {
		switch valid, err := b.validate(a); {
		case err == ErrLocked:
			return out, err
		case err != nil:
			return out, b.fail(err)
		case !valid:
			return out, ErrConflict
		}
		_, out.Writes, err = b.finishAttempt(a, false)
		out.Sent, b.sent = b.sent, nil
		if err == nil && len(out.Sent) > 0 {
			err = b.q.r.roomFor(false, 0)
		}
		return out, err
	}
}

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

// jobReader implements jobeval.Reader.
type jobReader struct{ v *evalReader }

func (r jobReader) Scan(span keys.Span, f func(jobeval.Record) bool) error {
	return r.v.scan(span, func(rec record) bool { return f(jobeval.Record(rec)) })
}

func (r jobReader) Record(kind keyrecord.Kind, key, id []byte) (*keyrecord.Record, error) {
	return r.v.record(kind, key, id)
}

func (r jobReader) Records(kind keyrecord.Kind, span keys.Span, f func(*keyrecord.Record) bool) error {
	return r.v.records(kind, span, f)
}

// jobBatch implements jobeval.Locks, jobeval.Entry and jobeval.Range.
type jobBatch struct{ *batch }

func (b jobBatch) MayScan(span keys.Span) error   { return b.mayScan(span) }
func (b jobBatch) MayWrite(key []byte) error      { return b.mayWrite(key) }
func (b jobBatch) SetRecord(r *keyrecord.Record)  { b.setRecord(r) }
func (b jobBatch) DropRecord(r *keyrecord.Record) { b.dropRecord(r) }
func (b jobBatch) Size() int                      { return b.bytes }
func (b jobBatch) Fail(err error) error           { return b.fail(err) }
func (b jobBatch) Failure() error                 { return b.failed }
func (b jobBatch) Elapsed() time.Duration         { return b.q.timer.Elapsed() }
func (b jobBatch) RoomFor() error                 { return b.q.r.roomFor(false, 0) }
func (b jobBatch) RoomForParts(job []byte) error  { return b.q.r.roomForParts(job) }

func (b jobBatch) Misrouted() error {
	return &api.EpochMismatchError{Range: b.q.r.id, Routes: b.q.r.store.routesOf(b.desc)}
}

func (b *batch) fail(err error) error {
	b.failed = cmp.Or(b.failed, err)
	return err
}

func (b jobBatch) Invoke(in jobeval.Invocation) (jobeval.Effects, error) {
	tx := b.newTx(sessionOfTask(in.ID))
	tx.only, tx.known = in.Only, record(in.Known)
	_, err := b.evaluate(in.Call, tx)
	if err == nil && len(tx.sent) > 0 {
		err = b.q.r.roomFor(in.Own, in.Depth) // calls can send faster than their messages are delivered (rule Q4)
	}
	return jobeval.Effects{Writes: tx.writes, Sent: tx.sent}, err
}

func (b jobBatch) Emit(out jobeval.Effects, from []byte, by jobeval.Cause) {
	b.addCaused(out.Writes, by)
	b.post(out.Sent, from, by.Depth)
}

// post writes the messages of a successful call to the outbox. from is the key that it was called on, depth the number
// of calls that led to it by messages. A later call begins a new chain.
func (b *batch) post(sent []*locuspb.Message, from []byte, depth uint32) {
	for _, m := range sent {
		b.posted++
		id := binary.BigEndian.AppendUint64(nil, uint64(b.entry.TS))
		id = binary.BigEndian.AppendUint64(id, b.posted)
		id = binary.BigEndian.AppendUint64(id, uint64(b.q.r.id))
		if !m.Later {
			m.Depth = depth + 1
		} else if b.desc.Span.Contains(m.Key) && b.q.r.roomToAdopt(0) == nil { // it needs no delivery
			m.Id, m.Procedure = id, true
			b.jobs().adopt(m.Key, m, nil, false)
			continue
		}
		due := b.entry.TS
		if isEnqueue(m) {
			due = due.Add(enqueueDelay)
		}
		b.setRecord(&keyrecord.Record{Kind: keyrecord.Outbox, Key: from, ID: id, Due: due, Revision: 1, Body: storefmt.MustMarshal(m)})
	}
}

func (b jobBatch) CloseIfUnchanged(span keys.Span, since hlc.Timestamp) bool {
	if since < b.q.lastData {
		return false
	}
	if len(b.q.locks.ExclusiveIn(span)) > 0 {
		return false // the end of a lock may bring a change below this entry (rule T13)
	}
	if len(b.entry.Data) > 0 {
		invariant.Fail("Y5: range %s: a frontier passes the %d writes of its own entry", b.q.r.id, len(b.entry.Data))
	}
	b.entry.Closed = b.entry.TS
	return true
}
