package raftstore

import (
	"bytes"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/keyrecord"
)

// TriggerAttempts is how often a trigger's function is called for a change before that becomes a dead task (rule Y3).
const TriggerAttempts = 3

// Calls are the calls of a trigger's function for the changes of a page. A step makes as many of them as it has time for.
type Calls struct {
	// Call is made on the key of each change. The function may write the key's group, and send messages.
	Call *locuspb.CallRequest
	// Page has the changes, with their causes. Earlier steps have handled Taken of them.
	Page  *locuspb.ChangesResponse
	Taken int
	// Most bounds the calls of the step; 0: stepKeys.
	Most int
	// Argument returns the function's argument for a change. For a dead task it must not be longer than keys.MaxValueLen. It
	// runs on the sequencer.
	Argument func(c *locuspb.Change, forTask bool) []byte
	// Check, if set, runs before each call, on the sequencer. Its error counts as that of the call, which is not made.
	Check func(*locuspb.Change) error
	// Bury: a change whose call fails becomes a dead task, until a call succeeds. Otherwise the step ends before it, and so
	// do the later changes wait for it: a retry that ran beside them could handle k=1 after k=2.
	Bury bool
}

// trigger makes the calls of one step.
func (b *batch) trigger(job []byte, c *Calls) (out Followed, counts FollowCounts) {
	out.Taken, out.Burying = c.Taken, c.Bury
	most, until := stepKeys, b.q.timer.Elapsed()+stepTime
	if c.Most > 0 {
		most = min(c.Most, stepKeys)
	}
	call := proto.CloneOf(c.Call)
	for _, change := range c.Page.Changes[c.Taken:min(len(c.Page.Changes), c.Taken+most)] {
		first := out.Taken == c.Taken
		if !first && (b.bytes >= stepBytes || b.q.timer.Elapsed() >= until) {
			break
		}
		by := cause{job: string(job), depth: change.Depth + 1}
		id := jobCallID(job, binary.BigEndian.AppendUint64(bytes.Clone(change.Key), change.Timestamp))
		call.Key, call.Argument = change.Key, c.Argument(change, false)
		var writes []entry.DataWrite
		err := c.check(change)
		if err == nil {
			writes, err = b.callFor(call, id, by.depth)
		}
		switch {
		case err == nil && !first && b.bytes+callBytes(writes, b.sent, change.Key) > b.q.r.store.opts.MaxCommandBytes:
			b.sent = nil
			return out, counts // the call runs again in the next step
		case err == nil:
			if len(writes) > 0 || len(b.sent) > 0 {
				counts.Changed++
			}
			b.addCaused(writes, by)
			b.post(change.Key, by.depth)
			out.Burying = false
		case b.failed != nil || Prevented(err) || !out.Burying && by.depth <= maxDepth:
			out.Err = err
			return out, counts
		default:
			call.Argument = c.Argument(change, true)
			if out.Err = b.bury(call, id, by, err); out.Err != nil {
				return out, counts
			}
			counts.Failed++
		}
		counts.Visited++
		out.Taken++
	}
	return out, counts
}

func (c *Calls) check(change *locuspb.Change) error {
	if c.Check == nil {
		return nil
	}
	return c.Check(change)
}

// callFor runs a trigger's function for one change. Its messages are in b.sent.
func (b *batch) callFor(call *locuspb.CallRequest, id *locuspb.Session, depth uint32) ([]entry.DataWrite, error) {
	if depth > maxDepth {
		return nil, &api.LimitError{What: "length of a chain of triggers and messages", Limit: maxDepth, Got: int64(depth)}
	}
	tx := b.newTx(id)
	_, err := b.evaluate(call, tx)
	if err == nil && len(tx.sent) > 0 {
		err = b.roomFor(false)
	}
	if err != nil {
		return nil, err
	}
	b.sent = tx.sent
	return tx.writes, nil
}

// bury makes a dead task of a call that has failed.
func (b *batch) bury(call *locuspb.CallRequest, id *locuspb.Session, by cause, failure error) error {
	if err := b.roomFor(false); err != nil {
		return err
	}
	if len(call.Argument) > keys.MaxValueLen {
		return &api.InternalError{Reason: "the argument of a trigger's dead task is too large"}
	}
	// The task names no version: whoever retries it has mended the function.
	task := &locuspb.Task{
		Function: call.Function, Argument: call.Argument, Codec: uint32(call.Codec), Job: []byte(by.job), Depth: by.depth,
		Created: uint64(b.entry.TS), State: locuspb.Task_DEAD, Attempts: TriggerAttempts, Error: shortError(failure),
	}
	taskID := callIDOf(id)
	b.setRecord(&keyrecord.Record{Kind: keyrecord.Task, Key: call.Key, ID: taskID[:], Revision: 1, Body: mustMarshal(task)})
	return nil
}
