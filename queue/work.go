//go:build !wasip1

package queue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/retry"
)

// Work claims jobs and calls handle for one at a time, until ctx ends, the queue is closed, or Claim fails. Call it in
// several goroutines to work on several jobs.
//
// While handle runs, Work extends the delivery. If it finds that the delivery has ended, it cancels the handler's
// context with the cause ErrNotOwner. If handle returns nil, Work acknowledges the job, unless handle already has.
// Otherwise it releases the job for a second, doubling with each delivery up to about an hour. If handle fails after ctx
// has ended, or with *client.DiskFullError, the job is ready again at once, and the delivery does not count.
//
// If handle panics, Work logs the stack, releases the job with the panic as the reason, and goes on. It does the same if
// handle calls runtime.Goexit, except that the goroutine then exits. Errors that Work survives are logged with slog.
func (q *Queue) Work(ctx context.Context, handle func(context.Context, *Job) error) error {
	for {
		job, err := q.Claim(ctx)
		if err != nil {
			return err
		}
		q.process(ctx, job, handle)
	}
}

// process runs the handler and ends the delivery, however the handler ends. A panic that ended the process would use up
// a delivery of every other job that the process is working on.
func (q *Queue) process(ctx context.Context, job *Job, handle func(context.Context, *Job) error) {
	failure, returned := errGoexit, false
	defer func() {
		if returned {
			q.finish(ctx, job, failure)
			return
		}
		if p := recover(); p != nil {
			failure = fmt.Errorf("panic: %v", p)
		}
		slog.Error("queue: a handler has crashed", "keyspace", q.ref.Keyspace, "queue", q.ref.Name, "job", job.ID,
			"error", failure, "stack", string(debug.Stack()))
		q.persist(ctx, job.backOff(failure))
	}()
	failure = q.whileExtending(ctx, job, handle)
	returned = true
}

var errGoexit = errors.New("the handler called runtime.Goexit")

// finish ends a delivery whose handler has returned.
func (q *Queue) finish(ctx context.Context, job *Job, failure error) {
	switch {
	case failure == nil:
		q.persist(ctx, job.Ack)
	case ctx.Err() != nil: // the worker is shutting down, which is not the job's fault
		q.persist(ctx, job.Return)
	case isDiskFull(failure): // nor is this, and it may outlast all deliveries of all jobs
		q.warn("cannot finish a job", failure)
		q.persist(ctx, job.Return)
		_ = q.pause(ctx) // the next claim returns the same error
	default:
		q.persist(ctx, job.backOff(failure))
	}
}

// backOff returns the request that releases a job after a failure.
func (j *Job) backOff(failure error) func(context.Context) error {
	return func(ctx context.Context) error {
		return j.Release(ctx, time.Second<<min(j.Deliveries-1, 12), failure.Error())
	}
}

// persist repeats the request that ends a delivery through an outage, so that a job that is done is not done again.
func (q *Queue) persist(ctx context.Context, settle func(context.Context) error) {
	settling, cancel := retry.Outlast(ctx, grace)
	defer cancel()
	for {
		err := settle(settling)
		q.warn("cannot acknowledge or release a job", err)
		if !isOutage(err) || q.pause(ctx) != nil {
			return
		}
	}
}

func (q *Queue) whileExtending(ctx context.Context, job *Job, handle func(context.Context, *Job) error) error {
	owning, lose := context.WithCancelCause(ctx)
	defer lose(nil)
	// A handler may finish its job after ctx has ended, so the extensions last until it returns.
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	var extender sync.WaitGroup
	defer extender.Wait()
	defer stop()
	extender.Go(func() {
		for timeout := q.options.VisibilityTimeout; ; {
			if retry.Sleep(running, timeout/3) != nil {
				return
			}
			if err := job.Extend(running, timeout); errors.Is(err, ErrNotOwner) {
				lose(err)
				return
			} else if running.Err() == nil {
				q.warn("cannot extend a delivery", err)
			}
		}
	})
	return handle(owning, job)
}

func (q *Queue) warn(message string, err error) {
	if err != nil && !errors.Is(err, ErrNotOwner) {
		slog.Warn("queue: "+message, "keyspace", q.ref.Keyspace, "queue", q.ref.Name, "error", err)
	}
}
