package client

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
)

const (
	cancelRounds = 10
	tasksAtOnce  = 256
	// cancelPause is the pause between two rounds. It lets the runs that were under way create their tasks.
	cancelPause = time.Second
)

// CancelTasks deletes the waiting tasks of a function in a span, and returns their number. It also stops a function
// that keeps creating tasks of itself: during the call, and for some seconds afterwards, none of the function's tasks
// in the span begins. It needs the permission admin on the keyspace.
//
// Nodes of earlier releases do not hold the tasks back. If new ones keep appearing, the error says so.
func (k *Keyspace) CancelTasks(ctx context.Context, in Span, function string) (int, error) {
	var canceled atomic.Int64
	for round := range cancelRounds {
		found, err := k.cancelListed(ctx, in, function, &canceled)
		done := !found && round > 0 // the first round can miss tasks whose messages have not been delivered yet
		if err != nil || done {
			return int(canceled.Load()), err
		}
		if err := retry.Sleep(ctx, cancelPause); err != nil {
			return int(canceled.Load()), err
		}
	}
	return int(canceled.Load()), fmt.Errorf("locus: new tasks of %q keep appearing; stop what creates them", function)
}

// cancelListed cancels the waiting tasks of a function, adds their number to canceled, and reports whether it has found
// any. It cancels while it lists, because the request for each page renews the hold on the function's tasks.
func (k *Keyspace) cancelListed(
	ctx context.Context, in Span, function string, canceled *atomic.Int64,
) (found bool, _ error) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(tasksAtOnce)
	for t, err := range k.tasksIn(ctx, in, false, &locuspb.Task{Function: function}) {
		if err != nil {
			return found, cmp.Or(group.Wait(), err) // a failed cancellation ends ctx, and so may be the cause of err
		}
		if t.Function != function || t.State != TaskWaiting {
			continue
		}
		found = true
		group.Go(func() error {
			changed, err := k.db.changeTask(ctx, locuspb.TaskRequest_CANCEL, t.ID)
			if changed {
				canceled.Add(1)
			}
			return err
		})
	}
	return found, group.Wait()
}
