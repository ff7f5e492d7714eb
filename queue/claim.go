package queue

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/queuefmt"
)

// grace is how long a claim that has been sent may outlast its context. Abandoning it at once would hide the job for
// a visibility timeout whenever a worker shuts down.
const grace = time.Second

// Claim waits until a job is ready and delivers it. It does not poll.
//
// If ctx ends while a request is under way, Claim waits up to a second for the response, and may still return a job.
// If a response is lost, the job is delivered again after the visibility timeout.
func (q *Queue) Claim(ctx context.Context) (*Job, error) {
	if job, _, err := q.claim(ctx); job != nil || err != nil {
		return job, err
	}
	return q.waiters.wait(ctx, q.claim)
}

// TryClaim is like Claim, but returns ErrNoJob instead of waiting.
func (q *Queue) TryClaim(ctx context.Context) (*Job, error) {
	job, _, err := q.claim(ctx)
	if job == nil && err == nil {
		return nil, ErrNoJob
	}
	return job, err
}

// claim returns a job, or the time until one may become due.
func (q *Queue) claim(ctx context.Context) (*Job, time.Duration, error) {
	calls, cancel := withGrace(ctx)
	defer cancel()
	request := queuefmt.Request{
		Op: queuefmt.Claim, Millis: millis(q.options.VisibilityTimeout), MaxDeliveries: uint32(q.options.MaxDeliveries),
	}
	for ctx.Err() == nil {
		if q.waiters.isClosed() {
			return nil, 0, ErrClosed
		}
		r, payload, err := q.call(calls, request, nil)
		switch {
		case errors.Is(err, client.ErrResultNotKept): // that job returns after its timeout
		case err != nil && ctx.Err() != nil:
			return nil, 0, ctx.Err()
		case err != nil:
			return nil, 0, err
		case r.Found:
			return &Job{Receipt: Receipt{q.ref, r.ID.String(), r.Token}, Payload: payload, Deliveries: int(r.Deliveries), q: q}, 0, nil
		case r.Wait > 0:
			return nil, time.Duration(min(r.Wait, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond, nil
		}
	}
	return nil, 0, ctx.Err()
}

// withGrace returns a context that is canceled a little later than ctx.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	return longer, func() { stop(); cancel() }
}
