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
	// cancelPause is the time in which the runs that were under way create their tasks.
	cancelPause = time.Second
)

// CancelTasks deletes the waiting tasks of a function in a span, and returns their number. It also ends a function that
// keeps creating tasks of itself: meanwhile, and for some seconds afterwards, none of the function's tasks in the
// span begins. It needs the permission admin on the keyspace.
//
// Nodes of earlier releases do not hold the tasks back. If new ones keep appearing, the error says so.
func (k *Keyspace) CancelTasks(ctx context.Context, in Span, function string) (int, error) {
	var canceled atomic.Int64
	for round := range cancelRounds {
		found, err := k.cancelListed(ctx, in, function, &canceled)
		ended := !found && round > 0 // the first round can miss the tasks that are still messages
		if err == nil && !ended {
			err = retry.Sleep(ctx, cancelPause)
		}
		if err != nil || ended {
			return int(canceled.Load()), err
		}
	}
	return int(canceled.Load()), fmt.Errorf("locus: new tasks of %q keep appearing; stop what creates them", function)
}

// cancelListed cancels the tasks while it lists them, because each page of the list holds the function's tasks back
// anew.
func (k *Keyspace) cancelListed(
	ctx context.Context, in Span, function string, n *atomic.Int64,
) (found bool, _ error) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(tasksAtOnce)
	for t, err := range k.tasksIn(ctx, in, false, &locuspb.Task{Function: function}) {
		if err != nil {
			return found, cmp.Or(group.Wait(), err)
		}
		if t.Function != function || t.State != TaskWaiting {
			continue
		}
		found = true
		group.Go(func() error {
			changed, err := k.db.changeTask(ctx, locuspb.TaskRequest_CANCEL, t.ID)
			if changed {
				n.Add(1)
			}
			return err
		})
	}
	return found, group.Wait()
}
