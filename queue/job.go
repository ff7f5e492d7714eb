//go:build !wasip1

package queue

import (
	"context"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// Job is one delivery of a job. The delivery owns the job until it is acknowledged or released, or until a claim
// finds that its visibility timeout has expired. After that, its methods return ErrNotOwner.
type Job struct {
	Receipt
	Payload []byte
	// Deliveries counts the deliveries of the job, including this one.
	Deliveries int

	q     *Queue
	batch []*Job // in the first job of a claim: all its jobs
}

// Delivery returns the delivery that a result of Receipt.Text names, without its Payload and Deliveries. It sends no request.
func (q *Queue) Delivery(receipt string) (*Job, error) {
	r, err := q.ref.ParseReceipt(receipt)
	if err != nil {
		return nil, err
	}
	return &Job{Receipt: r, q: q}, nil
}

// Ack deletes the job, because its work is done.
func (j *Job) Ack(ctx context.Context) error { return j.settle(ctx, queuefmt.Ack, 0, nil) }

// Extend makes the visibility timeout expire d from now.
func (j *Job) Extend(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return invalid("a delivery must be extended by a positive duration, not %s; use Release to end it", d)
	}
	return j.settle(ctx, queuefmt.Extend, d, nil)
}

// Release gives the job back, to be delivered again after a delay. If this was its last delivery, it becomes a dead
// letter with the given reason.
func (j *Job) Release(ctx context.Context, delay time.Duration, reason string) error {
	if len(reason) > MaxReasonLen {
		reason = strings.ToValidUTF8(reason[:MaxReasonLen], "")
	}
	return j.settle(ctx, queuefmt.Release, delay, []byte(reason))
}

// Return gives the job back at once without counting this delivery, as a worker does when it shuts down.
func (j *Job) Return(ctx context.Context) error { return j.settle(ctx, queuefmt.Return, 0, nil) }

func (j *Job) settle(ctx context.Context, op queuefmt.Op, d time.Duration, data []byte) error {
	return j.q.change(ctx, j.ID, queuefmt.Request{Op: op, Token: j.Token, Millis: queuefmt.Millis(d)}, data, ErrNotOwner)
}
