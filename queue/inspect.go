//go:build !wasip1

package queue

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// Counts are the numbers of jobs in each state.
type Counts struct {
	Ready    int // including those whose delay has ended
	Delayed  int
	InFlight int // including those whose timeout has expired, until a claim takes them back
	Dead     int
}

// Counts counts the jobs at one timestamp. It reads a small record for each job that is delayed, in flight or dead, or
// that a transaction has enqueued since the last claim.
func (q *Queue) Counts(ctx context.Context) (Counts, error) {
	s, err := inventory.DescribeQueue(ctx, q.ks, q.ref.Name, nil)
	return Counts{s.Ready, s.Delayed, s.InFlight, s.Dead}, err
}

// DeadLetter is a job that was not acknowledged in any of its deliveries. It stays until it is retried or discarded.
type DeadLetter struct {
	ID         string
	Payload    []byte
	Deliveries int
	Reason     string // why the last delivery failed
	Died       time.Time
}

// DeadLetters yields the dead letters in the order of their IDs. An error ends the sequence. The body of the loop may
// call Retry and Discard.
func (q *Queue) DeadLetters(ctx context.Context) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		for item, err := range q.ks.Scan(ctx, q.ks.Prefix(q.keys.DeadLetters())) {
			var letter DeadLetter
			if err == nil {
				letter, err = q.deadLetter(ctx, item.Value)
			}
			if errors.Is(err, client.ErrNotFound) {
				continue // it was removed after the scan began
			}
			if !yield(letter, err) || err != nil {
				return
			}
		}
	}
}

func (q *Queue) deadLetter(ctx context.Context, record []byte) (DeadLetter, error) {
	d, reason, err := queuefmt.Decode[queuefmt.Dead](record)
	if err != nil {
		return DeadLetter{}, err
	}
	payload, err := q.ks.Get(ctx, q.keys.Payload(d.ID))
	return DeadLetter{d.ID.String(), payload.Value, int(d.Deliveries), string(reason), time.UnixMilli(d.Died)}, err
}

// Retry makes a dead letter ready again, and resets its count of deliveries.
func (q *Queue) Retry(ctx context.Context, id string) error {
	return q.change(ctx, id, queuefmt.Request{Op: queuefmt.Retry}, nil, ErrNoDeadLetter)
}

// Discard deletes a dead letter.
func (q *Queue) Discard(ctx context.Context, id string) error {
	return q.change(ctx, id, queuefmt.Request{Op: queuefmt.Discard}, nil, ErrNoDeadLetter)
}
