package events

import (
	"context"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/operators"
)

// attemptPause is the pause after a call that has failed (rule Y3).
const attemptPause = time.Second

// conflictsInARow is how often an optimistic call is repeated at once. Then the trigger pauses, and says why.
const conflictsInARow = 10

// trigger is the work of a trigger in one range.
type trigger struct {
	*follower
	calls raftstore.Calls
	// failures counts the attempts for the next change that have failed, and conflicts those of an optimistic
	// trigger that had to be repeated.
	failures, conflicts int
	unspent             int
	// frontiers is nil if the Range does not implement Frontiers. Rule Y9 then does not apply.
	frontiers Frontiers
	// reserved is the prefix of the reserved partition while rule Y9 applies, and nil otherwise.
	reserved []byte
}

// RunTrigger calls a trigger's function for the changes of a range until ctx ends, or until there is an error. l is the layout
// of its keyspace.
func RunTrigger(ctx context.Context, r Range, job *locuspb.Job, l keys.Layout, retention time.Duration) error {
	check, err := conditionCheck(job.Work.Options.Where, l)
	if err != nil {
		return err
	}
	f, err := follow(r, job, retention)
	t := &trigger{follower: f, calls: raftstore.Calls{
		Call:     &locuspb.CallRequest{Function: api.JobFunction(job.Work), Version: job.Version, Codec: locuspb.Codec_JSON},
		Argument: func(c *locuspb.Change) []byte { return argumentOf(c, udf.Change{Key: c.Key[l.HeaderLen():]}) },
		Strip:    l.HeaderLen(),
		Check:    check,
	}}
	t.calls.Caller, t.calls.Call.Caller = job.Owner, job.Owner
	t.calls.Call.Optimistic = job.Work.Options.Trigger.Optimistic
	if frontiers, ok := r.(Frontiers); ok {
		t.frontiers = frontiers
		t.reserved = formerPlace(job, l)
	}
	for err == nil {
		var page *locuspb.ChangesResponse
		if page, err = t.read(ctx, t.idleWait()); err != nil {
			break
		}
		if len(page.Changes) > 0 {
			err = t.handle(ctx, page)
			continue
		}
		t.done = t.done.After(page, 0)
		if t.frontiers != nil {
			t.frontiers.Passed(t.done)
		}
		err = t.idle()
	}
	return err
}

// conditionCheck returns the Calls.Check that fails a change on which a condition can't be evaluated. Pages have such changes,
// because an error in their place would stop the trigger there for ever.
func conditionCheck(where string, l keys.Layout) (func(*locuspb.Change) error, error) {
	if where == "" {
		return nil, nil
	}
	filter, err := operators.NewFilter(where)
	return func(c *locuspb.Change) (err error) {
		if !c.Deleted {
			_, err = filter.Match(c.Key[l.HeaderLen():], c.Value)
		}
		return err
	}, err
}

// handle takes steps until the changes of a page are handled, or until the page is outdated.
func (t *trigger) handle(ctx context.Context, page *locuspb.ChangesResponse) error {
	for taken := 0; taken < len(page.Changes); {
		t.Behind(max(hlc.Timestamp(page.Changes[taken].Timestamp), t.done.Oldest()))
		if taken == 0 {
			if err := t.awaitReserved(ctx, page); err != nil {
				return err
			}
		}
		most, err := t.Admit(ctx, t.unspent)
		if err != nil {
			return err
		}
		calls := t.calls
		calls.Page = page
		calls.Taken = taken
		calls.Most = most
		out, err := t.step(&raftstore.Follow{Calls: &calls})
		if err != nil || out.Stale {
			return err
		}
		if out.Taken > taken {
			t.failures, t.conflicts = 0, 0
		}
		t.unspent = max(0, most-(out.Taken-taken))
		taken = out.Taken
		t.calls.Bury = out.Burying
		if out.Err != nil {
			t.failed(out.Err)
		}
	}
	t.Behind(0)
	return nil
}

// failed waits after a call that has failed. The last attempt makes a dead task of the change.
func (t *trigger) failed(err error) {
	if err == raftstore.ErrConflict {
		t.conflicts++
		if t.conflicts%conflictsInARow != 0 {
			return
		}
	}
	if raftstore.Prevented(err) {
		t.Pause(raftstore.PreventedPause(err), err)
		return
	}
	t.failures++
	t.calls.Bury = t.failures >= raftstore.TriggerAttempts-1
	t.Pause(attemptPause, fmt.Errorf("trigger call failed, will retry: %w", err))
}

// RetriedChange returns the argument of a trigger's function for the change of a dead task. It is raftstore.Options.RetriedChange.
func RetriedChange(c *locuspb.Change, truncated bool) []byte {
	return argumentOf(c, udf.Change{Key: c.Key, Retried: true, Truncated: truncated})
}

// argumentOf completes the argument of a trigger's function, and encodes it.
func argumentOf(c *locuspb.Change, change udf.Change) []byte {
	change.Value = c.Value
	change.Deleted = c.Deleted
	change.Previous = c.Previous
	change.Timestamp, change.Expires = udf.Timestamp(c.Timestamp), udf.Timestamp(c.Expires)
	if !c.Deleted && c.Value == nil {
		change.Value = []byte{}
	}
	const rest = 128 // the names and the numbers
	argument := change.AppendJSON(make([]byte, 0, (len(c.Key)+len(c.Value)+len(c.Previous))*4/3+rest))
	if c.PreviousExpired == 0 {
		return argument
	}
	// udf.Change lacks this member, because programs convert that type to the ones of the guest SDKs.
	return fmt.Appendf(argument[:len(argument)-1], `,"previousExpired":%d}`, c.PreviousExpired)
}
