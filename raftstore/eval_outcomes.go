package raftstore

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/fulldisk"
)

// Rule B8: The outcome of an idempotency key commits with its command.
// It is in a key record at the command's first key, so it follows that key through splits, merges and snapshots. The
// record is its own, or a bundle (rule B10). The sequencer looks for it in the overlay and the engine, before it looks
// at the session. A command that finds it does nothing, and its response waits for the delivery of the first command's
// writes (rule T9). Refusals that depend on the data are outcomes too, and so are results without writes.
//
// Without it: a response is lost, the caller sends the request to another node, and a counter rises by two. Or the retry
// is told that its condition has failed, and a delayed copy then succeeds.
//
// Also enforced in txn_coordinator.go (transact, locked) and client/idempotency.go.
//
// Tests: TestB8…, in raftstore and internal/suites/httpapi.

// outcomeKept is the time after which the outcome of an idempotency key may be deleted (gc_outcomes.go).
const outcomeKept = time.Hour

// timeLeft returns for how long after now the outcome of a key is needed.
//
// Rule B9: An outcome with a deadline is kept for as long as its key is accepted.
// A command that finds no outcome is refused from its key's deadline on. An outcome is deleted only by an entry at or above
// that deadline, and later entries have higher timestamps. Before cluster version 17, every outcome is kept for an hour,
// because the next leaseholder might not know deadlines.
//
// A refusal does not show that no copy has taken effect, even to a client that has sent only one, because a proxy may
// have sent the request twice. So it says for how long all clocks have been past the deadline. A client gives the write
// a new key only if it made the old one within that time. Every copy was then evaluated after the deadline, and the
// copies that are still under way will be too, so all are refused. The client compares two durations, and needs no
// right clock. A node of an earlier release gives no time, and the client then reports an unknown outcome.
//
// Without it: a copy of a write waits in a proxy until its outcome has been deleted, and then takes effect again, or
// its refusal makes the client repeat the write under a new key.
//
// Also enforced in the HTTP clients (retry.ts, _retry.py).
//
// Tests: TestB9….
func timeLeft(k *locuspb.Idempotency, now hlc.Timestamp) time.Duration {
	if k.UntilMs == 0 {
		return outcomeKept
	}
	return min(time.UnixMilli(k.UntilMs).Sub(now.Time()), outcomeKept)
}

// answerKeyed answers a command whose idempotency key has an outcome or has expired, and reports whether the command is finished.
func (b *batch) answerKeyed(c *command) bool {
	k := c.req.Idempotency
	body, err := b.findOutcome(c.req, k.Id)
	if body == nil && err == nil && k.UnboundId != nil {
		body, err = b.findOutcome(c.req, k.UnboundId)
	}
	if b.fail(err) != nil {
		return true
	}
	if body == nil {
		left := timeLeft(k, b.entry.TS)
		if left <= 0 {
			// This clock may be ahead by the maximum offset, and that of an earlier copy's leaseholder behind by as
			// much.
			expired := &api.KeyExpiredError{For: -left - 2*b.q.r.store.clock.MaxOffset()}
			b.addAnswer(c, &locuspb.Response{Error: api.ToProto(expired)})
		}
		return left <= 0
	}
	resp := &locuspb.Response{}
	if kept, same := bytes.CutPrefix(body, k.Request); !same {
		resp.Error = api.ToProto(api.ErrKeyReused)
	} else if err := resp.UnmarshalVT(bytes.Clone(kept)); err != nil {
		b.failed = fmt.Errorf("raftstore: outcome of an idempotency key in range %s: %w", b.q.r.id, err)
	}
	b.addAnswer(c, resp)
	return true
}

// findOutcome returns the stored outcome of a command under one of its IDs, or nil if there is none.
func (b *batch) findOutcome(req *locuspb.Request, id []byte) ([]byte, error) {
	key := message.RoutingKey(req)
	if until := req.Idempotency.UntilMs; until != 0 {
		if body, err := b.q.outcomes.Find(b.reader.record, key, until, id); body != nil || err != nil {
			return body, err
		}
	}

	own, err := b.reader.record(keyrecord.Outcome, key, id)
	if own == nil {
		return nil, err
	}
	return own.Body, err
}

// keepOutcome stores the response to a command under its idempotency key, if it is final.
func (b *batch) keepOutcome(req *locuspb.Request, resp *locuspb.Response, wrote bool) {
	k := req.Idempotency
	s := b.q.r.store
	key := message.RoutingKey(req)
	if !wrote && k.OnlyWrites || resp.Error != nil && !isFinalRefusal(req, resp.Error) {
		return
	}
	kept := &locuspb.Response{Timestamp: uint64(b.entry.TS), Place: resp.Place, Error: resp.Error, Result: resp.Result}
	if len(k.Result) > 0 {
		kept.Result = &locuspb.Response_Call{Call: &locuspb.CallResponse{Result: k.Result}}
	}
	limit, full := idempotency.MaxResult, s.opts.Disks.Full(b.desc, key)
	if full != nil {
		limit = idempotency.MaxResultOnFullDisk // a command that has passed rule A9 adds no more than to its session
	} else if api.Code(resp.Error.GetCode()) == api.CodeConditionFailed {
		limit = max(limit, kept.SizeVT()) // it has one record, which fits into the engine
	}
	if kept.SizeVT() > limit {
		if resp.Error != nil {
			return
		}
		kept.Result, kept.Error = nil, api.ToProto(api.ErrResultNotKept)
	}
	if full != nil && !wrote && !isVerdict(req) && s.takeRoom(fulldisk.Expiring, commandBytes+kept.SizeVT(), full) != nil {
		return
	}
	keep := outcomeKept
	if s.opts.Gate.Version() >= version.Views {
		keep = timeLeft(k, b.entry.TS)
	}
	encoded, _ := kept.MarshalVT() // it never fails
	own := &keyrecord.Record{
		Kind: keyrecord.Outcome, Key: key, ID: k.Id, Due: b.entry.TS.Add(keep), Revision: 1,
		Body: slices.Concat(k.Request, encoded),
	}

	// A bundled outcome takes memory until it is deleted, so only one with a near deadline may be bundled.
	if keep > outcomeScanEvery || s.opts.Gate.Version() < version.Bundles {
		b.setRecord(own)
		return
	}
	b.q.outcomes.Add(own, k.UntilMs)
	b.bytes += len(key) + len(own.Body) + keys.WriteOverhead
}

// writeOutcomes adds the outcomes that may share bundles to the entry, after its last command.
func (b *batch) writeOutcomes() {
	records, err := b.q.outcomes.Flush(b.reader.record, b.entry.TS)
	if b.fail(err) != nil {
		return
	}
	for _, r := range records {
		b.setRecord(r)
	}
}

// isVerdict reports whether a request only stores the result of a transaction that has written nothing.
func isVerdict(req *locuspb.Request) bool {
	t, k := req.GetTransact(), req.Idempotency
	return t != nil && len(k.GetResult()) > 0 && !k.OnlyWrites && t.Call == nil &&
		len(t.Mutations)+len(t.Conditions)+len(t.Reads)+len(t.Adds)+len(t.Messages) == 0
}

// roomForVerdict returns the error of a full disk that cannot keep a verdict. The client must not get the verdict then,
// because it would run the transaction again under a new key, and a delayed copy could commit as well.
func (b *batch) roomForVerdict(req *locuspb.Request) error {
	s := b.q.r.store
	if full := s.opts.Disks.Full(b.desc, message.RoutingKey(req)); full != nil {
		return s.takeRoom(fulldisk.Expiring, commandBytes+min(len(req.Idempotency.Result), idempotency.MaxResultOnFullDisk), full)
	}
	return nil
}

// isFinalRefusal reports whether an error is the verdict of a condition or a function. The rejection of a transaction's
// commit is not, because its client or its procedure may run it again (rules T14 and T25).
func isFinalRefusal(req *locuspb.Request, e *locuspb.Error) bool {
	t := req.GetTransact()
	switch api.Code(e.Code) {
	case api.CodeConditionFailed, api.CodeFunction, api.CodeFuelExhausted, api.CodeNotOneGroup:
		return t == nil || t.Call != nil || t.Outcome.GetError() != nil
	}
	return false
}
