package raftstore

import (
	"bytes"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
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
func (e jobEval) trigger(job []byte, c *Calls) (out Followed, counts FollowCounts) {
	out.Taken, out.Burying = c.Taken, c.Bury
	most, until := stepKeys, e.elapsed()+stepTime
	if c.Most > 0 {
		most = min(c.Most, stepKeys)
	}
	call := proto.CloneOf(c.Call)
	for _, change := range c.Page.Changes[c.Taken:min(len(c.Page.Changes), c.Taken+most)] {
		first := out.Taken == c.Taken
		if !first && (e.size() >= stepBytes || e.elapsed() >= until) {
			break
		}
		by := cause{job: string(job), depth: change.Depth + 1}
		id := callID(job, change)
		if call.Key = change.Key; c.attempt == nil {
			call.Argument = c.Argument(change)
		}
		var made effects
		err := c.check(change, by.depth)
		if err == nil {
			made, err = e.invoke(invocation{call: call, id: id, attempt: c.attempt})
		}
		switch {
		case err == ErrLocked && !first, err == nil && !first && e.size()+made.size(change.Key) > e.r.store.opts.MaxCommandBytes:
			return out, counts // the call runs again in the next step
		case err == nil:
			if len(made.writes) > 0 || len(made.sent) > 0 {
				counts.Changed++
			}
			e.emit(made, change.Key, by)
			out.Burying = false
		case e.failure() != nil || Prevented(err) || !out.Burying && by.depth <= maxDepth:
			out.Err = err
			return out, counts
		default:
			if out.Err = e.deadLetter(c, change, by, err); out.Err != nil {
				return out, counts
			}
			counts.Fail(change.Key, err)
		}
		counts.Visited++
		out.Taken++
	}
	return out, counts
}

// check returns an error if the function must not be called for a change.
func (c *Calls) check(change *locuspb.Change, depth uint32) (err error) {
	if c.Check != nil {
		err = c.Check(change)
	}
	if err == nil && depth > maxDepth {
		err = &api.LimitError{What: "length of a chain of triggers and messages", Limit: maxDepth, Got: int64(depth)}
	}
	return err
}

// deadLetter makes a dead task of a change whose call has failed.
func (e jobEval) deadLetter(calls *Calls, c *locuspb.Change, by cause, failure error) error {
	if err := e.r.roomFor(false); err != nil {
		return err
	}
	// The task names no version: whoever retries it has fixed the function.
	task := &locuspb.Task{
		Function: calls.Call.Function, Codec: uint32(calls.Call.Codec), Optimistic: calls.Call.Optimistic, Job: []byte(by.job), Depth: by.depth,
		Created: uint64(e.ts), State: locuspb.Task_DEAD, Attempts: TriggerAttempts, Error: shortError(failure),
		Change: &locuspb.Change{
			Key: c.Key[calls.Strip:], Value: c.Value, Deleted: c.Deleted, Timestamp: c.Timestamp, Expires: c.Expires, Previous: c.Previous,
		},
	}
	if len(c.Value)+len(c.Previous) > keys.MaxValueLen {
		task.Change.Previous, task.Truncated = nil, true
	}
	id := callIDOf(callID(task.Job, c))
	e.setRecord(&keyrecord.Record{Kind: keyrecord.Task, Key: c.Key, ID: id[:], Revision: 1, Body: storefmt.MustMarshal(task)})
	return nil
}
