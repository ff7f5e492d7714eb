package raftstore

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore/internal/session"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// This file has the part of a batch that keeps the results of commands in their sessions, and answers retries with them.

// resultInBatch returns the result of an earlier attempt of the same command in this batch; nil if there is none.
func (b *batch) resultInBatch(p *locuspb.Session) *session.Result {
	if d := b.deltas[session.ID(p.Id)]; d != nil {
		return d.Find(p.Number)
	}
	return nil
}

// answerRetry answers a command that was applied or refused before with its first result.
//
// Rule B4: Proposed results count as part of the table.
// A result in the overlay deduplicates retries like one in the table, but is returned only after it has been applied.
// An entry writes at most one record per session.
//
// Results that a closed client has released count towards the table's size until an entry deletes them, so the table
// never exceeds what a split can copy. A release creates neither an entry nor a session.
//
// Without it: a retry arrives while the first attempt is being replicated, finds no result, and increments a counter
// again. Or it is answered at once from the overlay, and the entry is then lost.
//
// Tests: TestB4…, TestAReleaseCostsNothing.
func (b *batch) answerRetry(c *command, prior *session.Result) {
	if invariant.Enabled && prior.TS > b.entry.TS {
		invariant.Fail("range %s: a retry at %s finds a result from %s (B4, C1)", b.q.r.id, b.entry.TS, prior.TS)
	}
	resp := &locuspb.Response{Timestamp: uint64(prior.TS), Place: prior.Place}
	var err error
	switch {
	case prior.Kind == session.Lost:
		resp.Error = api.ToProto(api.ErrResultNotKept)
	case prior.Kind == session.Refused:
		resp.Error = &locuspb.Error{}
		if err := proto.Unmarshal(prior.Result, resp.Error); err != nil {
			b.failed = fmt.Errorf("raftstore: session result of range %s: %w", b.q.r.id, err)
			return
		}
	case message.Call(c.req) != nil || isProcedure(c.req):
		call := &locuspb.CallResponse{}
		err = proto.Unmarshal(prior.Result, call)
		resp.Result = &locuspb.Response_Call{Call: call}
	case c.req.GetTask() != nil:
		task := &locuspb.TaskResponse{}
		err = proto.Unmarshal(prior.Result, task)
		resp.Result = &locuspb.Response_Task{Task: task}
	case isCallResult(prior.Result):
		resp.Error = api.ToProto(&api.InvalidArgumentError{
			Reason: "the request id belongs to a function call that was applied before; the write did nothing and needs a request id of its own",
		})
	default:
		write := &locuspb.WriteResponse{}
		err = proto.Unmarshal(prior.Result, write)
		resp.Result = &locuspb.Response_Write{Write: write}
	}
	if err != nil { // the client chooses the kind of a retry, so this is no damage
		resp.Result, resp.Error = nil, api.ToProto(&api.InvalidArgumentError{
			Reason: "the request id belongs to another kind of command that was applied before; this one did nothing and needs a request id of its own",
		})
	}
	b.addAnswer(c, resp)
}

// isCallResult says whether a recorded result is a CallResponse with a result: its first field is bytes, which no field
// of a WriteResponse is. A client that was sent a CallResponse as a WriteResponse could not decode it. It would close
// the connection, which fails all other requests on it, and send the command again.
func isCallResult(kept []byte) bool {
	number, kind, _ := protowire.ConsumeTag(kept)
	return number == 1 && kind == protowire.BytesType
}

// freeResults makes room in a full session table. A command that was refused because the table is full still carries
// its session's floor, below which the client waits for no result.
func (b *batch) freeResults(p *locuspb.Session, refused error) {
	var full *api.OverloadedError
	if !errors.As(refused, &full) {
		return
	}
	b.q.r.store.metrics.crowded.Add(1)
	if d := b.deltas[session.ID(p.Id)]; d != nil && d.Floor >= p.Floor {
		return
	}
	if b.q.sessions.Frees(session.ID(p.Id), p.Floor) {
		d := b.delta(session.ID(p.Id))
		d.Floor = max(d.Floor, p.Floor)
		b.bytes += session.Overhead
	}
}

// delta returns the batch's change of a session.
func (b *batch) delta(id session.ID) *session.Delta {
	d := b.deltas[id]
	if d == nil {
		if b.deltas == nil {
			b.deltas = make(map[session.ID]*session.Delta)
		}
		d = &session.Delta{}
		b.deltas[id] = d
		b.order = append(b.order, id)
		b.pending.Add(id, session.Overhead)
	}
	return d
}

// resultOf encodes the part of a response that a session keeps for retries.
func resultOf(resp *locuspb.Response) []byte {
	if call := resp.GetCall(); call != nil {
		encoded, _ := call.MarshalVT() // it never fails, and needs no reflection
		return encoded
	}
	if t := resp.GetTask(); t != nil {
		return storefmt.MustMarshal(t)
	}
	if w := resp.GetWrite(); w.SizeVT() > 0 { // a write that tells nothing of what it replaced has an empty result
		return storefmt.MustMarshal(w)
	}
	return nil
}

// maxKeptResult is the size of the largest result that is kept for a retry (rule B3).
const maxKeptResult = 4 << 10

// recordResult adds a command's result to its session, for retries. A result above maxKeptResult is not kept (rule B3).
func (b *batch) recordResult(p *locuspb.Session, kind session.ResultKind, result []byte) {
	if p == nil {
		return
	}
	d := b.delta(session.ID(p.Id))
	if d.Find(p.Number) != nil {
		invariant.Fail("range %s: command %d of session %x ran twice in one entry (I7)", b.q.r.id, p.Number, p.Id)
	}
	d.Floor, d.TS = max(d.Floor, p.Floor), max(d.TS, hlc.Timestamp(p.FirstAttempt))
	if len(result) > maxKeptResult {
		result = nil
		if kind == session.Applied {
			kind = session.Lost
		} else {
			result = storefmt.MustMarshal(api.ToProto(&api.InternalError{Reason: "refused; the reason was too long to keep"}))
		}
	}
	r := session.Result{Number: p.Number, Place: uint32(len(b.answers)), Kind: kind, Result: result, TS: b.entry.TS}
	d.Add(r)
	b.bytes += session.Overhead + len(result)
	b.pending.Add(session.ID(p.Id), r.Size())
}

// droppedPerEntry and droppedPerCommand bound the session records that one entry deletes. A command adds at most one
// session, so the table shrinks while more sessions have ended than begin.
const (
	droppedPerEntry   = 64
	droppedPerCommand = 2
)

// pruneSessions makes room in the session table, with a bounded number of deletions per entry. It deletes sessions that
// have ended, and what clients that have closed do not need any more.
//
// It usually runs at the end of a batch that writes anything. Once the table is half full it runs before the commands
// are evaluated, and its deletions are reason enough for an entry. Otherwise, when all commands are refused because the
// table is full, nothing would make room.
func (b *batch) pruneSessions(commands int) {
	t := b.q.sessions
	b.pruned = true
	most := droppedPerEntry + droppedPerCommand*commands
	writes := t.Expire(b.entry.TS, most)
	for _, r := range b.q.takeReleased(most - len(writes)) {
		// A session that has ended, or never wrote to this range, is not in the table.
		switch {
		case r.ended:
			writes = t.Drop(writes, r.id)
		case t.Frees(r.id, r.floor):
			d := b.delta(r.id)
			d.Floor = max(d.Floor, r.floor)
		}
	}
	b.entry.Local = append(b.entry.Local, writes...)
}
