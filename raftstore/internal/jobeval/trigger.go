package jobeval

import (
	"bytes"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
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
	// Bury: a change whose call fails becomes a dead task, until a call succeeds. Otherwise the step ends before it, and the
	// later changes wait (rule Y3).
	Bury bool
	// Procedure and Caller are those of the dead tasks.
	Procedure bool
	Caller    string
}

// ErrConflict ends a step of an optimistic trigger before a change: others have written what its call had read.
var ErrConflict = &api.RetryError{Reason: "other writes changed what the trigger's function had read"}

// ChangeCallID returns the id of a trigger's call for a change. It is the same if the call has to run again.
func ChangeCallID(job []byte, c *locuspb.Change) []byte {
	return callID(job, binary.BigEndian.AppendUint64(bytes.Clone(c.Key), c.Timestamp))
}

// Attempt returns the effects of an optimistic call that has already run beside the sequencer (rule A7). It returns
// ErrConflict if what the call has read has changed since.
type Attempt func() (Effects, error)

// trigger makes the calls of one step.
//
// Rule Y3: Later changes wait for a failing change.
// If the function or the condition fails on a change, it is attempted three times, one second apart. The change then
// becomes a dead task, in the same entry that advances the frontier past it. Subsequent changes get one attempt each
// until a call succeeds. Failures that the cluster causes do not count (rule Q1).
//
// Without it: the retry of k=1 runs after k=2. Or one record that is too large for a regular expression blocks the
// trigger forever.
//
// Tests: TestY3LaterChangesWait, TestY3APreventedCallIsNoAttempt, TestY3Attempts,
// TestATriggerPassesARecordThatItsConditionFailsOn.
func (e Eval) trigger(job []byte, c *Calls, attempt Attempt) (out Followed, counts FollowCounts) {
	out.Taken, out.Burying = c.Taken, c.Bury
	most, until := stepKeys, e.Elapsed()+StepTime
	if c.Most > 0 {
		most = min(c.Most, stepKeys)
	}
	call := proto.CloneOf(c.Call)
	for _, change := range c.Page.Changes[c.Taken:min(len(c.Page.Changes), c.Taken+most)] {
		first := out.Taken == c.Taken
		if !first && (e.Size() >= StepBytes || e.Elapsed() >= until) {
			break
		}
		by := Cause{Job: string(job), Depth: change.Depth + 1}
		call.Key = change.Key
		if attempt == nil {
			call.Argument = c.Argument(change)
		}
		var made Effects
		err := c.check(change, by.Depth)
		if err == nil && attempt != nil {
			made, err = attempt()
		} else if err == nil {
			made, err = e.Invoke(Invocation{Call: call, ID: ChangeCallID(job, change)})
		}
		if err == nil && made.AddData() {
			err = e.RoomOnDisk(change.Key)
		}
		switch {
		case err == ErrLocked && !first, err == nil && !first && e.Size()+made.Size(change.Key) > e.MaxCommandBytes:
			out.Stopped = err == ErrLocked
			return out, counts // the call runs again in the next step
		case err == nil:
			if len(made.Writes) > 0 || len(made.Sent) > 0 {
				counts.Changed++
			}
			e.Emit(made, change.Key, by)
			out.Burying = false
		case e.Failure() != nil || Prevented(err) || !out.Burying && by.Depth <= MaxDepth:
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
	if err == nil && depth > MaxDepth {
		err = &api.LimitError{What: "length of a chain of triggers and messages", Limit: MaxDepth, Got: int64(depth)}
	}
	return err
}

// deadLetter makes a dead task of a change whose call has failed.
//
// The task stores the change instead of the function's argument, because the largest value would not fit once encoded
// as JSON.
func (e Eval) deadLetter(calls *Calls, c *locuspb.Change, by Cause, failure error) error {
	if err := e.RoomFor(); err != nil {
		return err
	}
	if err := e.RoomOnDisk(c.Key); err != nil {
		return err
	}
	// The task names no version: whoever retries it has fixed the function.
	task := &locuspb.Task{
		Function: calls.Call.Function, Codec: uint32(calls.Call.Codec), Optimistic: calls.Call.Optimistic, Job: []byte(by.Job), Depth: by.Depth,
		Created: uint64(e.TS), State: locuspb.Task_DEAD, Attempts: TriggerAttempts, Error: ShortError(failure),
		Procedure: calls.Procedure, Caller: calls.Caller, Origin: calls.Call.Origin,
		Change: &locuspb.Change{
			Key: c.Key[calls.Strip:], Value: c.Value, Deleted: c.Deleted, Timestamp: c.Timestamp, Expires: c.Expires,
			Previous: c.Previous, PreviousExpired: c.PreviousExpired,
		},
	}
	if len(c.Value)+len(c.Previous) > keys.MaxValueLen {
		task.Change.Previous, task.Truncated = nil, true
	}
	id := ChangeCallID(task.Job, c)
	e.SetRecord(&keyrecord.Record{Kind: keyrecord.Task, Key: c.Key, ID: id, Revision: 1, Body: storefmt.MustMarshal(task)})
	return nil
}
