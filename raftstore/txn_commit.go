package raftstore

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/footprint"
	"github.com/locuskv/locus/raftstore/internal/keybudget"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// maxUnlockBytes bounds the undelivered writes of transactions in an anchor.
//
// Rule T15: Committed writes can always be delivered.
// A range with locks does not quiesce. A full disk may refuse a lock or a commit (rule A9), but never the message that
// releases a lock. An anchor with 16 MiB of undelivered writes rejects transactions over several ranges. Garbage
// collection of a dropped keyspace keeps its messages and waits for its locks.
//
// Without it: the anchor's keyspace is dropped right after the commit, and acknowledged writes to another keyspace are
// lost.
//
// Also enforced in eval_keyrecords.go (dropRecords) and eval_batch.go (deleteSpan).
//
// Tests: TestT15ErasingMindsTransactions, TestT15Limits.
const maxUnlockBytes = 16 << 20

// errTryAgain refuses the commit of one attempt. The coordinator drops its locks and begins another.
var errTryAgain = &api.RetryError{Reason: "the transaction has to take its locks again"}

// commit evaluates the commit of a transaction in its anchor. It returns the writes to this range, and adds a message for each
// lock in another.
func (b *batch) commit(a *try) (*locuspb.Response, []entry.DataWrite, error) {
	if err := b.checkProtectionOf(a.req.GetTransact()); err != nil {
		return nil, nil, err
	}
	if err := b.mayCommit(a); err != nil {
		a.outdated = err == errTryAgain
		return nil, nil, err
	}
	if _, err := b.checkPart(&a.own); err != nil {
		return nil, nil, err
	}
	resp, writes, err := b.writesOf(a)
	if err == nil && len(b.sent) > 0 {
		rider := cmp.Or(a.rider, &Rider{})
		err = b.q.r.roomFor(rider.own, rider.by.Depth)
	}
	if err == nil {
		err = b.mayStore(a.req, resp, writes[0], a.parts, writes[1:])
	}
	if err == nil && a.rider != nil { // it writes, so nothing may refuse the commit after it
		err = a.rider.step(b.jobs())
	}
	if err != nil {
		return nil, nil, err
	}
	if a.commit != 0 {
		invariant.Fail("range %s: an attempt commits at %s and at %s (T2)", b.q.r.id, a.commit, b.entry.TS)
	}
	if a.dropped {
		invariant.Fail("range %s: an attempt commits after it has released its locks (T2)", b.q.r.id)
	}
	anchor := message.RoutingKey(a.req)
	for i, p := range a.parts {
		if granted := hlc.Timestamp(p.grant.Granted); granted >= b.entry.TS {
			invariant.Fail("range %s: the commit at %s is not above its lock at %s (T8)", b.q.r.id, b.entry.TS, granted)
		}
		m := p.unlock()
		m.Granted, m.Commit = p.grant.Granted, uint64(b.entry.TS)
		by := causeOfCommit(a.req, a.rider)
		m.Job, m.Depth = []byte(by.Job), by.Depth
		for _, w := range writes[i+1] {
			m.Writes = append(m.Writes, &locuspb.UnlockWrite{Key: w.Key, Value: w.Value, Delete: w.Delete, Expires: uint64(w.Expires)})
		}
		b.setRecord(&keyrecord.Record{
			Kind: keyrecord.Outbox, Key: anchor, ID: p.id, Due: b.entry.TS, Revision: 1, Body: storefmt.MustMarshal(&locuspb.Message{Unlock: m}),
		})
	}
	a.commit = b.entry.TS
	if len(a.parts) > 0 {
		a.r.transactions.Post(a.advance)
	}
	b.endReservations(a.req.GetTransact().Txn)
	b.q.r.store.metrics.transactions.Add(1)
	return resp, writes[0], nil
}

// mayCommit returns an error unless an attempt's locks are good for a commit in this entry, and nobody holds its keys here.
//
// Rule T1: A transaction commits within one second of its locks.
// The anchor rejects a commit if its timestamp is more than a second above that of one of its locks, and the
// coordinator starts a new attempt. No registry of running attempts is therefore needed.
//
// Without it: a paused coordinator resumes after its locks were released, and commits half of its writes.
//
// Tests: TestT1ACommitIsWithinASecond.
func (b *batch) mayCommit(a *try) error {
	if a.refusal != nil {
		return a.refusal
	}
	for _, p := range a.parts {
		tooLate := b.entry.TS > hlc.Timestamp(p.grant.Granted).Add(locks.CommitWithin)  // rule T1
		expired := p.grant.Expires != 0 && hlc.Timestamp(p.grant.Expires) <= b.entry.TS // rule T8
		if tooLate || expired {
			return errTryAgain
		}
	}
	if len(a.parts) > 0 && b.q.r.outbox.partsBytes(unlocksJob) >= maxUnlockBytes {
		return &api.OverloadedError{What: "the delivery of transactions from range " + b.q.r.id.String(), RetryAfter: retryAfter}
	}
	if err := b.mayCommitReserved(a); err != nil {
		return err
	}
	if slices.ContainsFunc(a.own.Writes, b.overBudget) {
		return keybudget.ErrExceeded
	}
	if slices.ContainsFunc(a.own.Writes, b.taken) {
		if len(a.parts) > 0 {
			return b.later() // it holds locks, so it does not queue behind the other writers of its keys
		}
		return b.later(a.own.Writes...)
	}
	if b.q.locks.Len() == 0 {
		return nil
	}
	claim := a.own.Claim()
	holders := b.holders(&claim)
	if len(a.parts) > 0 && b.anyOlder(holders, a.age) { // a transaction without locks can wait for anybody
		a.busy = holders[0].Contested(&claim)
		return errTryAgain
	}
	return b.waitFor(holders, &claim, a.age)
}

// writesOf returns the response of a transaction, and its writes: first those to the anchor, then those of each part.
func (b *batch) writesOf(a *try) (*locuspb.Response, [][]entry.DataWrite, error) {
	if call := a.req.GetTransact().Call; call != nil {
		return b.callOnKeys(a, call)
	}
	outcome := a.req.GetTransact().Outcome
	if outcome.GetError() != nil {
		return nil, nil, api.FromProto(outcome.Error)
	}
	var records []*locuspb.GetResponse
	for _, add := range a.own.Adds {
		r, found, err := b.reader.get(add.Key)
		if err != nil {
			return nil, nil, b.fail(err)
		}
		records = append(records, getResponse(found, message.Addend(r.Value), r.TS, r.Expires))
	}
	writes := make([][]entry.DataWrite, 1+len(a.parts))
	var err error
	if writes[0], err = b.writesOfPart(&a.own, records); err != nil {
		return nil, nil, err
	}
	for i, p := range a.parts {
		if writes[i+1], err = b.writesOfPart(&p.Part, p.grant.Records); err != nil {
			return nil, nil, err
		}
	}
	b.sent = a.req.GetTransact().Messages
	if outcome != nil {
		return &locuspb.Response{Result: &locuspb.Response_Call{Call: outcome.Result}}, writes, nil
	}
	return &locuspb.Response{Result: &locuspb.Response_Write{Write: &locuspb.WriteResponse{}}}, writes, nil
}

// writesOfPart returns the writes of a part in key order. records has the current record for each of its adds.
//
// Rule T23: Adds are evaluated at the commit.
// The anchor computes each sum in the commit's entry, from its own record or from the one that came with the key's
// exclusive lock. Such a record must not have expired by the commit's timestamp (rule T8). An invalid sum rejects the
// whole transaction. A lock returns at most 20 bytes for each value, because no limit counts the old values. The sum
// keeps the record's expiry, which is a part of the entry or the unlock message, so replicas of any release apply it alike.
//
// Without it: two transactions add to the same old value, and one of the updates is lost.
//
// Also enforced in txn_lock.go (lock).
//
// Tests: TestT23AddsAreEvaluatedAtTheCommit, TestT23ALockReturnsOnlyIntegers.
func (b *batch) writesOfPart(p *footprint.Part, records []*locuspb.GetResponse) ([]entry.DataWrite, error) {
	if len(records) != len(p.Adds) {
		return nil, &api.InternalError{Reason: "a range granted a lock without the records that the transaction adds to"}
	}
	writes := make([]entry.DataWrite, 0, len(p.Writes))
	for _, m := range p.Mutations {
		writes = append(writes, b.writeOf(m))
	}
	for i, add := range p.Adds {
		sum, err := message.Sum(add.Key, records[i].GetValue(), records[i].GetFound(), add.Delta)
		if err != nil {
			return nil, err
		}
		writes = append(writes, entry.DataWrite{Key: add.Key, Value: sum, Expires: hlc.Timestamp(records[i].GetExpires())})
	}
	if len(p.Adds) > 0 {
		slices.SortFunc(writes, func(x, y entry.DataWrite) int { return bytes.Compare(x.Key, y.Key) })
	}
	return writes, nil
}

// checkPart returns an error unless what a part of a transaction has read is unchanged, and its conditions hold. expires is when
// the first of these records expires; 0: none does.
func (b *batch) checkPart(p *footprint.Part) (expires hlc.Timestamp, err error) {
	saw := func(r record) {
		if r.Expires != 0 && (expires == 0 || r.Expires < expires) {
			expires = r.Expires
		}
	}
	for reads := p.Reads; len(reads) > 0; {
		n := 1
		for n < len(reads) && bytes.Equal(reads[n-1].End, reads[n].Key) && len(reads[n].End) > 0 {
			n++
		}
		changed, err := b.changed(reads[:n], saw)
		if err != nil {
			return 0, b.fail(err)
		}
		if changed != nil {
			return 0, b.q.r.conflict(changed)
		}
		reads = reads[n:]
	}
	for _, c := range p.Conditions {
		r, err := b.condition(c)
		if err != nil {
			return 0, err
		}
		saw(r)
	}
	return expires, nil
}

// changed returns a key whose record is not what adjoining reads have found; nil if there is none. It calls saw with each record.
func (b *batch) changed(reads []*locuspb.Read, saw func(record)) (key []byte, err error) {
	if first := reads[0]; len(first.End) == 0 {
		r, _, err := b.reader.get(first.Key)
		saw(r)
		if !r.is(first) {
			key = first.Key
		}
		return key, err
	}
	span := keys.Span{Start: reads[0].Key, End: reads[len(reads)-1].End}
	records := slices.DeleteFunc(slices.Clone(reads), func(r *locuspb.Read) bool { return r.Timestamp == 0 })
	err = b.reader.scan(span, func(r record) bool {
		switch {
		case len(records) == 0 || bytes.Compare(r.Key, records[0].Key) < 0:
			key = bytes.Clone(r.Key) // it was added
		case !bytes.Equal(r.Key, records[0].Key) || r.TS != hlc.Timestamp(records[0].Timestamp):
			key = records[0].Key
		default:
			saw(r)
			records = records[1:]
		}
		return key == nil
	})
	if key == nil && len(records) > 0 {
		key = records[0].Key
	}
	return key, err
}

// transactionSize estimates the bytes of a transaction's commit. It refuses one that is over its limits before anything is
// locked (rule A6).
func transactionSize(t *locuspb.TransactRequest, limit int) (int, error) {
	if call := t.Call; call != nil {
		switch n := len(call.Keys); {
		case n > api.MaxCallKeys:
			return 0, &api.LimitError{What: "keys of one call", Limit: api.MaxCallKeys, Got: int64(n)}
		case n == 0 || !bytes.Equal(call.Keys[0], call.Key) || len(t.Mutations)+len(t.Conditions)+len(t.Reads)+len(t.Adds)+len(t.Anchor)+len(t.Messages) > 0:
			return 0, &api.InvalidArgumentError{Reason: "a transaction with a call needs the call's keys, and must contain nothing else"}
		case call.DryRun || call.Optimistic:
			return 0, &api.InvalidArgumentError{Reason: "a call on several keys can't be a dry run, nor optimistic"}
		}
		return checkSize(keys.CallBytes(call.Key, call.Argument), limit)
	}
	size, err := transactionWriteSize(t)
	for i := 0; i < len(t.Messages) && err == nil; i++ {
		size, err = addMessageSize(size, t.Messages[i], i)
	}
	if err == nil {
		size, err = checkSize(size, limit)
	}
	if err != nil {
		return 0, err
	}
	n := len(t.Reads) + len(t.Conditions)
	keyBytes := 0
	endBytes := 0
	for _, r := range t.Reads {
		if len(r.End) > 0 && bytes.Compare(r.Key, r.End) >= 0 {
			return 0, &api.InvalidArgumentError{Reason: "a span that the transaction has read ends before it begins"}
		}
		keyBytes, endBytes = keyBytes+len(r.Key), endBytes+len(r.End)
	}
	for _, c := range t.Conditions {
		keyBytes += len(c.Key)
	}
	// A transaction may have a condition on each of its writes, besides its reads.
	if most := api.MaxTransactionReads + len(t.Mutations); n > most {
		return 0, &api.LimitError{What: "records read by one transaction", Limit: api.MaxTransactionReads, Got: int64(n)}
	}
	if most := api.MaxTransactionReadBytes + size; keyBytes > most || endBytes > 2*most {
		return 0, &api.LimitError{What: "bytes of the keys read by one transaction", Limit: api.MaxTransactionReadBytes, Got: int64(keyBytes)}
	}
	return size + n*readWeight, nil
}

// transactionWriteSize checks the mutations and adds of a transaction, and estimates the size of their writes. Only one
// that sends messages, or stores an outcome at its anchor, may have neither.
func transactionWriteSize(t *locuspb.TransactRequest) (size int, err error) {
	size = keys.WriteOverhead
	if len(t.Mutations) > 0 || len(t.Adds)+len(t.Messages) == 0 && t.Outcome == nil && len(t.Anchor) == 0 {
		size, err = writeSize(t.Mutations)
	}
	if err != nil || len(t.Adds) == 0 {
		return size, err
	}
	const longestSum = len("-9223372036854775808")
	added := make(map[string]bool, len(t.Adds))
	for _, a := range t.Adds {
		if err := checkRecord(a.Key, nil); err != nil {
			return 0, err
		}
		added[string(a.Key)] = true
		size += len(a.Key) + longestSum + keys.WriteOverhead
	}
	if len(added) < len(t.Adds) || slices.ContainsFunc(t.Mutations, func(m *locuspb.Mutation) bool { return added[string(m.Key)] }) {
		return 0, &api.InvalidArgumentError{Reason: "a transaction that adds to a key must not have another write of that key"}
	}
	return size, nil
}
