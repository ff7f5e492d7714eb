package sink

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/retry"
)

// releaseTime bounds the last report of an owner. An interrupted command has 2 s to end.
const releaseTime = 1500 * time.Millisecond

// owner is a process from its claim until it is replaced or ends. One goroutine delivers changes (delivery.go), and another
// reports to the cluster, so that a slow receiver does not cost the process its lease.
type owner struct {
	*process
	wake chan struct{} // of capacity 1: a report was answered

	// reporting is held during a report, so that the cluster gets positions in order. It guards process.cluster and stall.
	reporting machine.Mutex
	stall     trouble
	mu        struct {
		sync.Mutex
		next   client.SinkReport // what the next report says
		status client.SinkStatus // the last answer
		// resolved is the last mark of the watch, and markDue the time by which the next one should have arrived. markDue is
		// zero unless the owner waits for a watch that has given a mark.
		resolved client.Timestamp
		markDue  time.Time
	}
}

func newOwner(p *process, position client.Position, status client.SinkStatus) *owner {
	o := &owner{process: p, wake: make(chan struct{}, 1), stall: trouble{notes: &p.notes, party: "the changes"}}
	o.mu.next.Position = position
	o.learn(status)
	return o
}

// run delivers changes until there is an error, and then releases the sink.
func (o *owner) run(whole context.Context) error {
	ctx, cancel := context.WithCancelCause(whole)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for retry.Sleep(ctx, o.o.reportEvery()) == nil {
			if _, err := o.report(ctx, nil); err != nil {
				cancel(err)
			}
		}
	})
	cancel(o.deliver(ctx))
	reporter.Wait()
	err := context.Cause(ctx)
	if !errors.Is(err, errReplaced) {
		o.release(whole)
	}
	return err
}

func (o *owner) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTime)
	defer cancel()
	next, _ := o.state()
	if _, err := o.job.Report(ctx, client.SinkReport{Position: next.Position, Release: true}); err != nil && !final(err) {
		o.notes.say("could not save its last position, so some changes will be sent again: %s", reason(err))
	}
}

// report makes one report, which pauses the job if failure is not nil. If the cluster does not answer, saved is false.
// An error ends the time of the owner.
func (o *owner) report(ctx context.Context, failure error) (saved bool, _ error) {
	o.reporting.Lock()
	defer o.reporting.Unlock()
	next, _ := o.state()
	if failure != nil && !errors.As(failure, &next.Lost) {
		next.Pause = failure.Error()
	}
	if since, stalled := o.stalled(); stalled {
		next.Pending, next.WaitsFor = since, errStalled.Error()
		o.stall.failed(errStalled)
	} else {
		o.stall.succeeded()
	}
	status, err := o.job.Report(ctx, next)
	if stop := o.answered(ctx, err); stop != nil || err != nil {
		return false, stop
	}
	if !status.Owner {
		return false, errReplaced
	}
	o.learn(status)
	return true, nil
}

// reportNow repeats a report until the cluster has answered it.
func (o *owner) reportNow(ctx context.Context, failure error) error {
	for {
		if saved, err := o.report(ctx, failure); saved || err != nil {
			return err
		}
		if err := retry.Sleep(ctx, o.o.reportEvery()); err != nil {
			return err
		}
	}
}

// learn takes an answer of the cluster.
func (o *owner) learn(status client.SinkStatus) {
	o.mu.Lock()
	wasPaused, wasHeld := o.mu.status.Paused, o.mu.status.NotHeld == nil
	o.mu.status = status
	o.mu.Unlock()
	switch {
	case status.Paused && !wasPaused && status.Lost:
		o.notes.say(`is paused until "locus job resume %s --existing" (all records but no deletes, so clear the receiver's copy first) `+
			"or --from-now (only new changes): %s", o.o.Name, status.Reason)
	case status.Paused && !wasPaused && status.Reason != "":
		o.notes.say("is paused until \"locus job resume %s\": %s", o.o.Name, status.Reason)
	case status.Paused && !wasPaused:
		o.notes.say("is paused")
	case wasPaused && !status.Paused:
		o.notes.say("was resumed")
	}
	switch held := status.NotHeld == nil; {
	case wasHeld && !held:
		o.notes.say("cannot hold its position, and loses changes if it falls behind the retention window: %s", reason(status.NotHeld))
	case held && !wasHeld:
		o.notes.say("holds its position again")
	}
	mailbox.Signal(o.wake)
}

// mayWork waits until the job is not paused, and no other process can have taken over.
func (o *owner) mayWork(ctx context.Context) error {
	for ctx.Err() == nil {
		if _, status := o.state(); !status.Paused && time.Now().Before(status.Until) {
			return nil
		}
		select {
		case <-o.wake:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (o *owner) state() (client.SinkReport, client.SinkStatus) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.next, o.mu.status
}

// expectMark says by when the watch should give the mark after resolved. The zero time expects none.
func (o *owner) expectMark(resolved client.Timestamp, due time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.resolved, o.mu.markDue = resolved, due
}

// stalled reports whether a mark is overdue, and returns the last one. A watch waits for an unavailable range without an
// error, so nothing else tells such a wait from a span without changes.
func (o *owner) stalled() (since client.Timestamp, _ bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.resolved, !o.mu.markDue.IsZero() && time.Now().After(o.mu.markDue)
}

// update changes what the next report says.
func (o *owner) update(f func(next *client.SinkReport)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f(&o.mu.next)
}
