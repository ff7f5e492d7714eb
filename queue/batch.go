//go:build !wasip1

package queue

import (
	"context"
	"time"

	"github.com/locuskv/locus/internal/admin/queueclient"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// PollBatch is like Poll, but claims up to limit jobs in one command. It returns as soon as there is a job. A batch has
// at most 256 jobs, and fewer if they are large. With a limit above 1 it ignores an idempotency key, as AckBatch does.
func (q *Queue) PollBatch(ctx context.Context, limit int, d time.Duration) ([]*Job, error) {
	batched := *q
	batched.extra = uint64(max(limit, 1) - 1)
	job, err := batched.Poll(ctx, d)
	if err != nil {
		return nil, err
	}
	return job.batch, nil
}

// AckBatch acknowledges several deliveries. Each receipt is a result of Receipt.Text. It returns the receipts of the
// deliveries that had already ended. It ignores an idempotency key.
func (q *Queue) AckBatch(ctx context.Context, receipts []string) (ended []string, _ error) {
	return q.settleBatch(ctx, receipts, queuefmt.Request{Op: queuefmt.Ack})
}

// ExtendBatch makes the visibility timeouts of several deliveries expire d from now. It takes and returns receipts as
// AckBatch does.
func (q *Queue) ExtendBatch(ctx context.Context, receipts []string, d time.Duration) (ended []string, _ error) {
	return q.settleBatch(ctx, receipts, queuefmt.Request{Op: queuefmt.Extend, Millis: queuefmt.Millis(d)})
}

// settleBatch sends the request r for each receipt, and returns the receipts of the deliveries that had already ended.
func (q *Queue) settleBatch(ctx context.Context, receipts []string, r queuefmt.Request) (ended []string, err error) {
	for len(receipts) > 0 {
		var requests, responses []byte
		for _, receipt := range receipts[:min(len(receipts), queuefmt.MaxBatch)] {
			if r.ID, r.Token, err = queuefmt.ParseReceipt(receipt); err != nil {
				return ended, invalid("%v", err)
			}
			requests = append(requests, queuefmt.Encode(r, nil)...)
		}

		// Each response settles one receipt. A node of an earlier release handles only the first request of a call, so
		// the receipts without a response are sent again.
		responses, err = function.Call(idempotency.Without(ctx), q.ks.Group([]byte(q.keys)), requests)
		for {
			var response queuefmt.Response
			response, responses, err = queueclient.Decode(responses, err) // also translates the error of the call
			if err != nil {
				return ended, err
			}
			if !response.Found {
				ended = append(ended, receipts[0])
			}
			receipts = receipts[1:]
			if len(responses) == 0 {
				break
			}
		}
	}
	return ended, nil
}

// jobsOf decodes the jobs that a claim has delivered, and returns the first one, with all of them as its batch. r is
// the first response. rest has its payload, followed by the response and the payload of each further job.
func (q *Queue) jobsOf(r queuefmt.Response, rest []byte) (_ *Job, err error) {
	var jobs []*Job
	// In the first response, Wait is the length of all that follows its payload. In each further response, it is the
	// length of that response's payload.
	size := len(rest) - int(r.Wait)
	for {
		jobs = append(jobs, &Job{
			Receipt:    Receipt{q.ref, r.ID.String(), r.Token},
			Payload:    rest[:size:size],
			Deliveries: int(r.Deliveries),
			q:          q,
		})
		if size == len(rest) {
			jobs[0].batch = jobs
			return jobs[0], nil
		}

		r, rest, err = queuefmt.Decode[queuefmt.Response](rest[size:])
		if err != nil {
			return nil, err
		}
		size = int(r.Wait)
	}
}
