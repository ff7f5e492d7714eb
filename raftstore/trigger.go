package raftstore

import (
	"bytes"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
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
	// Argument returns the function's argument for a change. It runs on the sequencer.
	Argument func(*locuspb.Change) []byte
	// Strip is the number of bytes before the key of the keyspace in a global key.
	Strip int
	// Check, if set, runs before each call, on the sequencer. Its error counts as that of the call, which is not made.
	Check func(*locuspb.Change) error
	// Bury: a change whose call fails becomes a dead task, until a call succeeds. Otherwise the step ends before it, and so
	// do the later changes wait for it: a retry that ran beside them could handle k=1 after k=2.
	Bury bool

	// attempt is the run of the next call, if Call is optimistic. Such a step has no other call.
	attempt *attempt
}

// ErrConflict ends a step of an optimistic trigger before a change: others have written what its call had read.
var ErrConflict = &api.RetryError{Reason: "other writes changed what the trigger's function had read"}

// callID returns what the id of the call for a change is made of. It is the same if the call has to run again.
func callID(job []byte, c *locuspb.Change) *locuspb.Session {
	return jobCallID(job, binary.BigEndian.AppendUint64(bytes.Clone(c.Key), c.Timestamp))
}

// attemptCall runs the next call of an optimistic trigger beside the sequencer (rule A7), and returns the step that commits it.
func (s *Store) attemptCall(id ids.RangeID, f Follow) (*Follow, error) {
	r := s.replica(id)
	if r == nil || r.snapshot().desc == nil {
		return nil, &api.RangeNotFoundError{Range: id}
	}
	calls := *f.Calls
	change, call := calls.Page.Changes[calls.Taken], proto.CloneOf(calls.Call)
	call.Key, call.Argument = change.Key, calls.Argument(change)
	a, _, err := s.attempt(r, &locuspb.Request{
		BoundsEpoch: r.snapshot().desc.Epoch.Bounds, Session: callID(f.Job, change), Op: &locuspb.Request_Call{Call: call},
	})
	if api.CodeOf(err) == api.CodeLimit { // the function has read too much, which is its own error
		a, err = &attempt{err: err}, nil
	}
	if asksForRetry(err) { // from a step that error would say that it may still be applied
		err = &api.UnavailableError{Reason: err.Error()}
	}
	calls.attempt, calls.Most, f.Calls = a, 1, &calls
	return &f, err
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
		id := callID(job, change)
		if call.Key = change.Key; c.attempt == nil {
			call.Argument = c.Argument(change)
		}
		var writes []entry.DataWrite
		err := c.check(change)
		if err == nil {
			writes, err = b.callFor(call, id, by.depth, c.attempt)
		}
		switch {
		case err == ErrLocked && !first, err == nil && !first && b.bytes+callBytes(writes, b.sent, change.Key) > b.q.r.store.opts.MaxCommandBytes:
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
			if out.Err = b.bury(c, change, by, err); out.Err != nil {
				return out, counts
			}
			counts.Fail(change.Key, err)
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

// callFor runs a trigger's function for one change, or validates the run that it has had. Its messages are in b.sent.
func (b *batch) callFor(call *locuspb.CallRequest, id *locuspb.Session, depth uint32, a *attempt) (writes []entry.DataWrite, err error) {
	if depth > maxDepth {
		return nil, &api.LimitError{What: "length of a chain of triggers and messages", Limit: maxDepth, Got: int64(depth)}
	}
	if a == nil {
		_, writes, err = b.call(&command{req: &locuspb.Request{Session: id}}, call)
	} else if valid, failed := b.validate(a); failed == ErrLocked {
		err = failed
	} else if failed != nil {
		b.failed, err = failed, failed
	} else if !valid {
		err = ErrConflict
	} else {
		_, writes, err = b.finishAttempt(a, false)
	}
	if err == nil && len(b.sent) > 0 {
		err = b.roomFor(false)
	}
	if err != nil {
		b.sent = nil
	}
	return writes, err
}

// bury makes a dead task of a change whose call has failed.
func (b *batch) bury(calls *Calls, c *locuspb.Change, by cause, failure error) error {
	if err := b.roomFor(false); err != nil {
		return err
	}
	// The task names no version: whoever retries it has mended the function.
	task := &locuspb.Task{
		Function: calls.Call.Function, Codec: uint32(calls.Call.Codec), Optimistic: calls.Call.Optimistic, Job: []byte(by.job), Depth: by.depth,
		Created: uint64(b.entry.TS), State: locuspb.Task_DEAD, Attempts: TriggerAttempts, Error: shortError(failure),
		Change: &locuspb.Change{
			Key: c.Key[calls.Strip:], Value: c.Value, Deleted: c.Deleted, Timestamp: c.Timestamp, Expires: c.Expires, Previous: c.Previous,
		},
	}
	if len(c.Value)+len(c.Previous) > keys.MaxValueLen {
		task.Change.Previous, task.Truncated = nil, true
	}
	id := callIDOf(callID(task.Job, c))
	b.setRecord(&keyrecord.Record{Kind: keyrecord.Task, Key: c.Key, ID: id[:], Revision: 1, Body: mustMarshal(task)})
	return nil
}
