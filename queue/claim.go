//go:build !wasip1

package queue

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// grace is how long a claim that has been sent may outlast its context. Abandoning it at once would hide the job for
// a visibility timeout whenever a worker shuts down.
const grace = time.Second

// outagePause is the time between claims that fail. The client has retried each for its whole timeout, unless a rate
// limit or a full disk has refused it.
const outagePause = time.Second

// missingPatience is how long Claim waits for a keyspace that does not exist. Without it, only the workers that happen
// to ask between a drop and the creation that follows it would end, and their pool would shrink unnoticed.
const missingPatience = 30 * time.Second

// Claim waits until a job is ready and delivers it. It does not poll. It also waits through outages, rate limits and
// full disks, which it logs with slog. If another keyspace takes the name of the queue's, as after a restore, Claim goes
// on there. It returns *client.KeyspaceNotFoundError or ErrNoQueue once the keyspace or the queue has been gone for 30 seconds.
//
// If ctx ends while a request is under way, Claim waits up to a second for the response, and may still return a job.
// If a response is lost, the job is delivered again after the visibility timeout.
func (q *Queue) Claim(ctx context.Context) (*Job, error) {
	var missingSince time.Time
	claim := func(ctx context.Context) (*Job, time.Duration, error) {
		job, wait, err := q.claim(ctx)
		if err == nil {
			missingSince = time.Time{}
		}
		return job, wait, err
	}
	for {
		job, _, err := claim(ctx)
		if job == nil && err == nil {
			job, err = q.waiters.wait(ctx, claim)
		}
		if isMissing(err) && missingSince.IsZero() {
			missingSince = time.Now()
		}
		passing := isOutage(err) || isMissing(err) && time.Since(missingSince) < missingPatience
		if !passing {
			return job, err
		}
		if ctx.Err() == nil {
			q.warn("cannot claim a job", err)
		}
		if err := q.pause(ctx); err != nil {
			return nil, err
		}
	}
}

// pause waits before a refused request is repeated. It returns an error if ctx ends or the queue is closed.
func (q *Queue) pause(ctx context.Context) error {
	select {
	case <-time.After(outagePause):
		return nil
	case <-q.waiters.closed:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TryClaim is like Claim, but returns ErrNoJob instead of waiting.
func (q *Queue) TryClaim(ctx context.Context) (*Job, error) {
	job, _, err := q.claim(ctx)
	if job == nil && err == nil {
		return nil, ErrNoJob
	}
	return job, err
}

// Poll is like Claim, but returns ErrNoJob after waiting for d, and does not wait through errors. If ctx ends just as it
// gets a job, it gives the job back, unless a retry with the same idempotency key can get it.
func (q *Queue) Poll(ctx context.Context, d time.Duration) (*Job, error) {
	waiting, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	job, _, err := q.claim(ctx)
	if job == nil && err == nil && waiting.Err() == nil {
		// A claim that has been sent outlasts d, so that its job is not lost for a visibility timeout.
		job, err = q.waiters.wait(waiting, func(context.Context) (*Job, time.Duration, error) { return q.claim(ctx) })
		if err == waiting.Err() {
			err = nil
		}
	}
	if job != nil && ctx.Err() != nil && (idempotency.From(ctx) == nil || q.extra > 0) {
		returning, cancel := retry.Outlast(ctx, grace)
		defer cancel()
		for _, j := range job.batch {
			_ = j.Return(returning) // otherwise it returns after its timeout
		}
		job = nil
	}
	if job == nil {
		return nil, cmp.Or(err, ctx.Err(), ErrNoJob)
	}
	return job, nil
}

// claim returns a job, or the time until one may become due.
func (q *Queue) claim(ctx context.Context) (*Job, time.Duration, error) {
	calls, cancel := retry.Outlast(ctx, grace)
	defer cancel()
	request := queuefmt.Request{
		Op: queuefmt.Claim, Millis: queuefmt.Millis(q.options.VisibilityTimeout), MaxDeliveries: uint32(q.options.MaxDeliveries), Token: q.extra,
	}
	for ctx.Err() == nil {
		if q.waiters.isClosed() {
			return nil, 0, ErrClosed
		}
		r, payload, err := q.attempt(calls, request)
		switch {
		case errors.Is(err, client.ErrResultNotKept): // that job returns after its timeout
		case err != nil && ctx.Err() != nil:
			return nil, 0, ctx.Err()
		case err != nil:
			return nil, 0, err
		case r.Found:
			job, err := q.jobsOf(r, payload)
			return job, 0, err
		case r.Wait > 0:
			return nil, time.Duration(min(r.Wait, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond, nil
		}
	}
	return nil, 0, ctx.Err()
}

// attempt makes one claim. With an idempotency key, only a claim that delivers a job has its outcome kept.
func (q *Queue) attempt(ctx context.Context, request queuefmt.Request) (queuefmt.Response, []byte, error) {
	if idempotency.From(ctx) == nil || q.extra > 0 {
		return q.call(idempotency.Without(ctx), request, nil)
	}
	request.Op = queuefmt.Take
	r, payload, err := q.call(idempotency.OnlyWrites(ctx), request, nil)
	switch {
	case err != nil || len(payload) > 0:
		return r, payload, err
	case r.Found:
		item, err := q.ks.Get(ctx, q.keys.Payload(r.ID))
		if errors.Is(err, client.ErrNotFound) {
			err = ErrNotOwner
		}
		return r, item.Value, err
	case r.Wait == queuefmt.Never:
		return r, nil, ErrNoJob
	}
	return q.call(idempotency.Without(ctx), queuefmt.Request{Op: queuefmt.Sweep}, nil)
}

// isOutage reports whether a request may succeed later.
func isOutage(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, new(*client.AmbiguousError)) ||
		errors.As(err, new(*client.UnavailableError)) || errors.As(err, new(*client.OverloadedError)) || isDiskFull(err)
}

func isDiskFull(err error) bool { return errors.As(err, new(*client.DiskFullError)) }

func isMissing(err error) bool {
	return errors.As(err, new(*client.KeyspaceNotFoundError)) || errors.Is(err, ErrNoQueue)
}
