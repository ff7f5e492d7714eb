package raftstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/footprint"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/session"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// closeLag is the distance between the timestamp of an ordinary entry and the timestamp that it closes. Reads that are
// at least this stale need no coordination, and commands never wait for them.
const closeLag = time.Second

// batch is one evaluation: it evaluates some commands on one state, and their writes become one entry.
type batch struct {
	q       *sequencer
	reader  *evalReader
	desc    *topology.Descriptor
	entry   *entry.Batch
	answers []answer
	current *command // the one being evaluated
	// at is the position in entry.Data of each key that the entry's current part writes. called has the other keys that
	// calls have taken in that part, and lockQueues the keys that locks have written as their queues (rule A5).
	at                 map[string]int
	called, lockQueues map[string]bool
	// collided: a function had to run again for a taken key. separate: see Separator.
	collided, separate bool
	// queues: the current command waits behind the postponed commands of its keys. postponed: it has to wait.
	queues, postponed bool
	// causes has those of the part's writes that no client has made, by position in entry.Data.
	causes map[int]jobeval.Cause
	// recordsAt is the position of each key record of the part in entry.Records.
	recordsAt map[string]int
	// recordWrites counts the writes of key records.
	recordWrites int
	// sent are the messages of the call that has just run, and posted counts those that the entry has.
	sent   []*locuspb.Message
	posted uint64
	// deltas are the changes of sessions. order has their ids in the order of their first commands.
	deltas  map[session.ID]*session.Delta
	order   []session.ID
	pending session.Pending // what the deltas add to the session table
	pruned  bool            // pruneSessions was called
	// closing: the batch needs an entry even if it writes nothing, because a timestamp has to be closed, or because a
	// record's expiry was judged by the entry's timestamp, which therefore has to be in the log (rule C7).
	closing bool
	// stopped says what the command waits for that has just got ErrLocked. unlocked has the locks that the entry ends.
	stopped  lockWait
	unlocked []*locks.Lock
	// rode counts the unlocks that have waited for an entry (rule T34).
	rode   int
	bytes  int   // the approximate size of the entry so far
	failed error // an error of the engine, which stops the store
}

// empty says whether the batch needs no entry.
func (b *batch) empty() bool {
	e := b.entry
	return e.Kind == entry.KindBatch && len(e.Data) == 0 && len(e.Local) == 0 && len(e.Records) == 0 && e.Sweep == nil && !b.closing
}

// command evaluates one command.
func (b *batch) command(c *command) {
	if b.failed != nil {
		return
	}
	b.current, b.separate = c, false
	if c.writer != nil {
		c.writer.Resume()
	}
	if c.closeTo != 0 || c.closeNow {
		b.close(c)
		return
	}
	if c.act != nil {
		b.act(c)
		return
	}
	if err := b.checkRoute(c.req); err != nil {
		c.fail(err)
		return
	}
	b.avoidCollision(c)
	sess := c.req.Session
	if c.req.GetCall().GetDryRun() {
		// A dry run uses its session and number only as the call's id. It neither looks for a result under the number
		// nor records one, because the real call may have the same number, before or after.
		sess = nil
	}
	keyed := c.req.Idempotency != nil
	if keyed && b.answerKeyed(c) {
		return
	}
	if sess != nil && c.task == nil {
		prior, err := b.q.sessions.Check(sess, b.entry.TS, &b.pending, b.isInternal(c.req))
		if err != nil {
			b.freeResults(sess, err)
			c.fail(err)
			return
		}
		if prior == nil {
			prior = b.resultInBatch(sess)
		}
		if prior != nil {
			b.answerRetry(c, prior)
			return
		}
	}
	if c.task != nil {
		sess = nil // it has the task's id, for Tx.CallID
		if rec := b.jobs().dueNow(&c.task.dueRecord); rec == nil || rec.Due > b.entry.TS {
			b.addAnswer(c, &locuspb.Response{})
			return
		}
	}
	if c.attempt != nil {
		ok, err := b.validate(c.attempt)
		if err == ErrLocked {
			b.block(c)
			return
		}
		if err != nil {
			b.failed = err
			return
		}
		if !ok {
			// The call runs again once this batch is answered. By then the writes that it conflicts with are applied,
			// so that its next snapshot shows them, or they were given up together with this batch.
			b.addAnswer(&command{timeline: c.timeline, done: func(*locuspb.Response) { c.attempt.rerun() }}, &locuspb.Response{})
			return
		}
	}
	recorded := b.recordWrites
	b.sent = nil
	resp, writes, err := b.run(c)
	if err == ErrLocked {
		if b.recordWrites != recorded {
			invariant.Fail("range %s: a command that waits for a lock has written key records (T5)", b.q.r.id)
		}
		b.block(c)
		return
	}
	if err == ErrLeftHome {
		c.leave()
		return
	}
	if err == nil && len(b.sent) > 0 && c.try == nil { // a commit looks before it writes its messages
		err = b.q.r.roomFor(c.task != nil, c.task.depth())
	}
	if err == nil && c.try == nil && len(writes)+len(b.sent) > 0 {
		err = b.mayStore(c.req, resp, writes, nil, nil)
	}
	if err == nil && isVerdict(c.req) {
		err = b.roomForVerdict(c.req)
	}
	if c.task != nil && b.failed == nil {
		err = b.jobs().endTask(c.task, resp.GetCall().GetResult(), jobeval.Effects{Writes: writes, Sent: b.sent}, err)
		resp = &locuspb.Response{}
		writes = nil
		b.sent = nil
	}
	switch {
	case b.failed != nil:
		return
	case err != nil:
		resp = &locuspb.Response{Error: api.ToProto(err)}
		if keepsRefusal(c.req, sess) && !asksForRetry(err) && !lacksRoom(err) {
			b.recordResult(sess, session.Refused, refusalOf(c.req, resp.Error))
		}
	default:
		b.post(b.sent, message.RoutingKey(c.req), c.cause().Depth)
		b.assertUnlocked(writes)
		b.addCaused(writes, c.cause())
		if resp.GetCall() != nil {
			b.takeCalled(c.req)
		}
		resp.Timestamp, resp.Place = uint64(b.entry.TS), uint32(len(b.answers))
		// The result of a retry is recorded even if it wrote nothing. An earlier attempt may still arrive, and must not
		// write anything after the client was told that there was nothing to write.
		if len(writes) > 0 || sess.GetRetry() || b.recordWrites > recorded || isProcedure(c.req) {
			b.recordResult(sess, session.Applied, resultOf(resp))
		}
	}
	if keyed {
		b.keepOutcome(c.req, resp, err == nil && (len(writes) > 0 || b.recordWrites > recorded))
	}
	b.addAnswer(c, resp)
}

// act evaluates a command of the store's own. An error is the answer: whatever the command has written by then stays, so
// it has to decide before it writes.
func (b *batch) act(c *command) {
	resp, err := c.act(b)
	if b.failed != nil {
		return
	}
	if err == ErrLocked {
		b.block(c)
		return
	}
	if err != nil {
		b.addAnswer(c, &locuspb.Response{Error: api.ToProto(err)})
		return
	}
	resp.Timestamp = uint64(b.entry.TS)
	b.addAnswer(c, resp)
}

// isInternal says whether a command comes from the cluster itself: it deletes a span, as for a dropped keyspace, or
// writes to the system range, as the placement driver does. Such commands may exceed the limit of the session table
// (rule B3), because without them nothing would make room when clients have filled it.
func (b *batch) isInternal(req *locuspb.Request) bool {
	return b.q.r.id == ids.SystemRange || req.GetWrite().GetDeleteSpan()
}

// asksForRetry says whether an error tells the client to send the command again. It must not be recorded as the
// command's result, or the client would get it for ever.
func asksForRetry(err error) bool { return api.CodeOf(err) == api.CodeRetry }

// lacksRoom says whether an error lasts only until a queue or a disk has room. It is not recorded as a result either.
func lacksRoom(err error) bool {
	code := api.CodeOf(err)
	return code == api.CodeOverloaded || code == api.CodeDiskFull
}

// checkRoute refuses a command that was queued at another bounds epoch, or whose first key is in another range.
//
// Rule B5: Sessions move with the data.
// A command goes to a single range. Its retry goes, undivided, to the range that now contains its first key. A split
// copies the session table to both sides, and Raft snapshots include it.
//
// Without it: a command is applied, its response is lost, and the range splits. The retry reaches the new range, which
// has no result for it, and runs again.
//
// Also enforced in snapshot.go.
//
// Tests: TestB5SplitsCopySessions, TestB5SnapshotsCarrySessions.
func (b *batch) checkRoute(req *locuspb.Request) error {
	if req.BoundsEpoch == b.desc.Epoch.Bounds && b.desc.Span.Contains(message.RoutingKey(req)) {
		return nil
	}
	return &api.EpochMismatchError{Range: b.q.r.id, Routes: b.q.r.store.routesOf(b.desc)}
}

// full says whether the entry has reached its size limit and takes no further command.
func (b *batch) full() bool { return b.bytes >= b.q.r.store.opts.MaxEntryBytes }

// addAnswer adds the response that a command gets once the batch's entry is applied. Commands that only read wait for
// that, too, because they may have seen writes in the overlay (rule A3).
func (b *batch) addAnswer(c *command, resp *locuspb.Response) {
	b.answers = append(b.answers, answer{cmd: c, resp: resp})
}

// close evaluates a command that closes a timestamp.
func (b *batch) close(c *command) {
	if c.closeTo >= b.entry.TS {
		c.fail(&api.ClockOffsetError{Remote: c.closeTo, Local: b.entry.TS})
		return
	}
	b.entry.Closed = max(b.entry.Closed, c.closeTo)
	if c.closeNow {
		b.entry.Closed = b.entry.TS
	}
	b.closing = true
	b.addAnswer(c, &locuspb.Response{Timestamp: uint64(b.entry.TS)})
}

// finish adds outcomes, the causes of its writes and the changes of sessions to the entry.
func (b *batch) finish(commands int) {
	b.writeOutcomes()
	b.recordCauses()
	b.removeSpent()
	if !b.pruned && (len(b.entry.Data) > 0 || len(b.order) > 0) {
		b.pruneSessions(commands)
	}
	for _, id := range b.order {
		b.entry.Local = append(b.entry.Local, b.q.sessions.Record(id, b.entry.Base, b.deltas[id])...)
	}
}

// add puts the writes of one command into the entry and the overlay. Of several writes to a key, the last one remains.
func (b *batch) add(writes []entry.DataWrite) {
	if b.at == nil {
		b.at = make(map[string]int)
		b.called, b.lockQueues = make(map[string]bool), make(map[string]bool)
	}
	own := len(b.entry.Data)
	for _, w := range writes {
		key := string(w.Key)
		i, repeated := b.at[key]
		invariant.Check(!repeated || i >= own || b.sharesQueue(w.Key), "a command replaces the version of another command (A5)")
		if repeated && !(b.separate && b.cut()) {
			b.entry.Data[i] = w
		} else {
			b.countReplaced(w.Key)
			b.q.chargeVersion(&w, b.entry.TS)
			b.at[key] = len(b.entry.Data)
			b.entry.Data = append(b.entry.Data, w)
		}
		if bytes.Equal(w.Key, lockQueueOf(b.current.req)) {
			b.lockQueues[key] = true
		}
		b.reader.overlay.Put(key, w, b.entry.Timestamp(&w), b.entry.Base)
		b.bytes += w.Size()
	}
}

// run evaluates a command on the batch's state, and returns its response and its writes. It adds only key records and
// the writes of messages to the batch, and nothing if it fails.
func (b *batch) run(c *command) (*locuspb.Response, []entry.DataWrite, error) {
	switch op := c.req.Op.(type) {
	case *locuspb.Request_Write:
		return b.write(op.Write, c.req.Session)
	case *locuspb.Request_Call:
		if c.attempt != nil {
			return b.finishAttempt(c.attempt, op.Call.DryRun)
		}
		return b.call(c, op.Call)
	case *locuspb.Request_Procedure:
		return b.runAtHome(c.home)
	case *locuspb.Request_Task:
		resp, err := b.jobs().changeTask(op.Task, c.req.Session)
		return resp, nil, err
	case *locuspb.Request_Deliver:
		resp, err := b.jobs().receive(op.Deliver)
		return resp, nil, err
	case *locuspb.Request_Settle:
		resp, err := b.jobs().settleMessage(op.Settle)
		return resp, nil, err
	case *locuspb.Request_Transact:
		return b.commit(c.try)
	case *locuspb.Request_Lock:
		resp, err := b.lock(op.Lock)
		return resp, nil, err
	case *locuspb.Request_Unlock:
		return b.unlock(op.Unlock), nil, nil
	}
	return nil, nil, &api.InvalidArgumentError{Reason: "the request is not a command"}
}

func (b *batch) write(w *locuspb.WriteRequest, by *locuspb.Session) (*locuspb.Response, []entry.DataWrite, error) {
	resp := &locuspb.Response{Result: &locuspb.Response_Write{Write: &locuspb.WriteResponse{}}}
	if w.DeleteSpan {
		return b.deleteSpan(w, resp)
	}
	if err := cmp.Or(b.checkProtection(w.Mutations...), b.checkProtection(w.Extra...)); err != nil {
		return nil, nil, err
	}
	if err := b.mayMutate(w); err != nil {
		return nil, nil, err
	}
	if b.q.locks.Len() > 0 {
		if err := b.mayAccess(claimOf(w)); err != nil {
			return nil, nil, err
		}
	}
	for _, cond := range w.Conditions {
		if _, err := b.condition(cond); err != nil {
			return nil, nil, err
		}
	}
	writes := make([]entry.DataWrite, 0, len(w.Mutations)+len(w.Extra))
	for _, m := range w.Mutations {
		if !b.desc.Span.Contains(m.Key) {
			return nil, nil, api.ErrNotOneGroup
		}
		writes = append(writes, b.writeOf(m))
	}
	if w.TellReplaced && (!w.PresumedNew || b.shared(by)) {
		replaced, err := b.replaced(w.Mutations)
		if err != nil {
			return nil, nil, err
		}
		resp.GetWrite().Replaced = proto.Uint64(uint64(replaced))
	}
	writes, err := b.appendExtra(writes, w, resp.GetWrite())
	return resp, writes, err
}

// claimOf returns the keys that a write needs.
func claimOf(w *locuspb.WriteRequest) locks.Claim {
	p := footprint.Part{Conditions: w.Conditions}
	for _, m := range w.Mutations {
		p.Writes = append(p.Writes, m.Key)
	}
	return p.Claim()
}

// writeOf returns what a mutation writes. A put of a record that has expired already is a delete.
func (b *batch) writeOf(m *locuspb.Mutation) entry.DataWrite {
	if m.Delete || m.ExpiresMs <= 0 {
		return entry.DataWrite{Key: m.Key, Value: m.Value, Delete: m.Delete, Expires: b.expiry(m.TtlMs, m.Delete)}
	}
	if at := hlc.Timestamp(0).AddMillis(m.ExpiresMs); at > b.entry.TS {
		return entry.DataWrite{Key: m.Key, Value: m.Value, Expires: at}
	}
	return entry.DataWrite{Key: m.Key, Delete: true}
}

// expiry is the time at which a record with a time to live expires; 0: never. It counts from the entry's timestamp, not
// from a clock (rule C7).
func (b *batch) expiry(ttlMillis int64, deleted bool) hlc.Timestamp {
	if ttlMillis <= 0 || deleted {
		return 0
	}
	return b.entry.TS.AddMillis(ttlMillis)
}

// condition returns the record of a condition's key, and an error unless the condition holds.
func (b *batch) condition(c *locuspb.Condition) (record, error) {
	if !b.desc.Span.Contains(c.Key) {
		return record{}, api.ErrNotOneGroup
	}
	rec, found, err := b.reader.get(c.Key)
	if err != nil {
		return rec, b.fail(err)
	}
	ok := false
	switch c.Kind {
	case locuspb.Condition_ABSENT:
		ok = !found
	case locuspb.Condition_VALUE:
		ok = found && bytes.Equal(rec.Value, c.Value)
	case locuspb.Condition_TIMESTAMP:
		ok = found && uint64(rec.TS) == c.Timestamp
	}
	if ok {
		return rec, nil
	}
	return rec, &api.ConditionError{Key: c.Key, Exists: found, Value: rec.Value, Timestamp: rec.TS, Expires: rec.Expires}
}

// deleteSpan deletes the first keys of a span, up to the request's limit. The response says whether there are more.
func (b *batch) deleteSpan(w *locuspb.WriteRequest, resp *locuspb.Response) (*locuspb.Response, []entry.DataWrite, error) {
	span := api.SpanFromProto(w.Span).Intersect(b.desc.Span)
	limit := int(min(w.Limit, maxDeleteSpan))
	if limit <= 0 || span.Empty() {
		return nil, nil, &api.InvalidArgumentError{Reason: "deleting a span needs a limit and a span that overlaps the range"}
	}
	if err := b.mayScan(span); err != nil { // the end of the lock may bring a write
		return nil, nil, err
	}
	var writes []entry.DataWrite
	more, size := false, 0
	err := b.reader.scan(span, func(r record) bool {
		if len(writes) == limit || size > b.q.r.store.opts.MaxEntryBytes {
			more = true
			return false
		}
		w := entry.DataWrite{Key: bytes.Clone(r.Key), Delete: true}
		writes, size = append(writes, w), size+w.Size()
		return true
	})
	if err == nil && b.mayAdd(writes) != nil {
		return nil, nil, ErrLocked
	}
	if err == nil && !more {
		more, err = b.dropRecords(span, limit-len(writes))
	}
	if err != nil {
		return nil, nil, b.fail(err)
	}
	if !more {
		b.q.expiring.Load().Hurry() // the scan above has skipped the records that have expired
	}
	resp.GetWrite().More = more
	return resp, writes, nil
}

// maxDeleteSpan bounds the keys that one command may delete.
const maxDeleteSpan = 4096

// call runs a function on the sequencer.
func (b *batch) call(c *command, call *locuspb.CallRequest) (*locuspb.Response, []entry.DataWrite, error) {
	tx := b.newTx(c.req.Session)
	result, err := b.evaluate(call, tx)
	if err != nil {
		return nil, nil, err
	}
	resp := &locuspb.Response{Result: &locuspb.Response_Call{Call: result}}
	if call.DryRun {
		var planned []optimisticWrite
		for _, w := range tx.writes {
			ttl := int64(0)
			if w.Expires != 0 {
				ttl = w.Expires.Sub(b.entry.TS).Milliseconds()
			}
			planned = append(planned, optimisticWrite{DataWrite: w, ttlMillis: ttl})
		}
		result.Writes = dryWrites(planned)
		return resp, nil, nil
	}
	b.sent, b.separate = tx.sent, tx.separate
	return resp, tx.writes, nil
}

// dryWrites returns the writes that a dry run reports: the last one to each key, ordered by key. Their size has the
// same bound as that of a real call's writes (Options.MaxCommandBytes).
func dryWrites(planned []optimisticWrite) []*locuspb.Mutation {
	last := make(map[string]*locuspb.Mutation, len(planned))
	for _, w := range planned {
		last[string(w.Key)] = &locuspb.Mutation{Key: w.Key, Value: w.Value, Delete: w.Delete, TtlMs: w.ttlMillis}
	}
	out := make([]*locuspb.Mutation, 0, len(last))
	for _, key := range slices.Sorted(maps.Keys(last)) {
		out = append(out, last[key])
	}
	return out
}

// checkedTx is the part that the two kinds of Tx have in common. It checks which keys a call accesses and how much it
// writes.
type checkedTx struct {
	r       *Replica
	desc    *topology.Descriptor
	session *locuspb.Session
	only    keys.Span // the only keys that the call may write; without a start there is no such limit
	bytes   int       // written so far
	limit   int       // of bytes
	closed  bool
	failed  error // an error of the engine
	sent    []*locuspb.Message
}

var errClosedTx = &api.InvalidArgumentError{Reason: "the transaction of a call was used after the call had ended"}

func (t *checkedTx) check(key []byte) error {
	if t.closed {
		return errClosedTx
	}
	if !t.desc.Span.Contains(key) {
		return api.ErrNotOneGroup
	}
	return nil
}

func (t *checkedTx) checkSpan(span keys.Span) error {
	if t.closed {
		return errClosedTx
	}
	if !t.desc.Span.ContainsSpan(span) {
		return api.ErrNotOneGroup
	}
	return nil
}

// admit checks a write: its key, its size, and the size of all writes of the call.
func (t *checkedTx) admit(w entry.DataWrite) error {
	if err := t.check(w.Key); err != nil {
		return err
	}
	if t.only.Start != nil && !t.only.Contains(w.Key) {
		return api.ErrNotOneGroup
	}
	return t.count(w)
}

// count checks the size of a write, and that of all writes of the call.
func (t *checkedTx) count(w entry.DataWrite) error {
	if err := checkRecord(w.Key, w.Value); err != nil {
		return err
	}
	if t.bytes += w.Size(); t.bytes > t.limit {
		return &api.LimitError{What: "bytes written by one call", Limit: int64(t.limit), Got: int64(t.bytes)}
	}
	return nil
}

// CallID returns the command's session and number, which are the same for every attempt.
func (t *checkedTx) CallID() [24]byte { return callIDOf(t.session) }

func callIDOf(s *locuspb.Session) (id [24]byte) {
	if s != nil {
		copy(id[:16], s.Id)
		binary.BigEndian.PutUint64(id[16:], s.Number)
	}
	return id
}

// Range returns the range that evaluates the call.
func (t *checkedTx) Range() ids.RangeID { return t.r.id }

// change evaluates a descriptor change. It is the only command of its batch, and no entry is in flight (rule A2).
func (b *batch) change(c *command) {
	ch := c.change
	if b.desc.Epoch != ch.epoch {
		c.fail(&api.EpochMismatchError{Range: b.q.r.id, Routes: b.q.r.store.routesOf(b.desc)})
		return
	}
	if b.q.r.snapshot().applied.Merge != ch.mergeFrom {
		c.fail(errMerging)
		return
	}
	if ch.merge != nil {
		b.mergeStep(c)
		return
	}
	left, right, err := ch.build(b.desc)
	if err != nil {
		c.fail(err)
		return
	}
	assertChange(b.desc, left, right)
	if right != nil {
		if b.maySplit() != nil {
			b.block(c)
			return
		}
		if err := b.cutRecords(right.Span.Start); err != nil {
			c.fail(err)
			return
		}
	}
	b.entry.Payload = storefmt.EncodeChange(left, right)
	if right != nil {
		b.entry.Kind = entry.KindSplit
		b.entry.Closed = b.entry.TS // all timestamps of the child are above it (rule C1)
		b.q.r.freeze()
	} else {
		b.entry.Kind = entry.KindReplicas
	}
	b.addAnswer(c, &locuspb.Response{Timestamp: uint64(b.entry.TS)})
}

// checkRecord checks the sizes of a record's global key and its value. A global key may be 6 bytes longer than a user's
// key: 4 for the keyspace id, and 2 for the bucket of a hash-partitioned keyspace.
func checkRecord(key, value []byte) error {
	if len(key) > keys.MaxKeyLen+6 {
		return &api.LimitError{What: "key length", Limit: keys.MaxKeyLen, Got: int64(len(key))}
	}
	if len(value) > keys.MaxValueLen {
		return &api.LimitError{What: "value length", Limit: keys.MaxValueLen, Got: int64(len(value))}
	}
	return nil
}
