package queue

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/queuefmt"
	"github.com/locuskv/locus/internal/retry"
)

// Work claims jobs and calls handle for one at a time, until ctx ends, the queue is closed, or Claim fails. Call it in
// several goroutines to work on several jobs.
//
// While handle runs, Work extends the delivery. If it finds that the delivery has ended, it cancels the handler's
// context with the cause ErrNotOwner. If handle returns nil, Work acknowledges the job, unless handle already has.
// Otherwise it releases the job for a second, doubling with each delivery up to about an hour. If handle fails
// after ctx has ended, the job is ready again at once, and the delivery does not count. Errors that Work survives are
// logged with slog.
func (q *Queue) Work(ctx context.Context, handle func(context.Context, *Job) error) error {
	for {
		job, err := q.Claim(ctx)
		if err != nil {
			return err
		}
		q.warn("cannot acknowledge or release a job", q.process(ctx, job, handle))
	}
}

func (q *Queue) process(ctx context.Context, job *Job, handle func(context.Context, *Job) error) error {
	failure := q.whileExtending(ctx, job, handle)
	settling, cancel := retry.Outlast(ctx, grace)
	defer cancel()
	switch {
	case failure == nil:
		return job.Ack(settling)
	case ctx.Err() != nil: // the worker is shutting down, which is not the job's fault
		return job.settle(settling, queuefmt.Return, 0, nil)
	}
	return job.Release(settling, time.Second<<min(job.Deliveries-1, 12), failure.Error())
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
