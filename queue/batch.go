//go:build !wasip1

package queue

import (
	"context"
	"time"

	"github.com/locuskv/locus/internal/admin/queueclient"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// PollBatch is Poll for up to limit jobs, which takes one command. It returns as soon as there is a job, with at most 256
// of them, and fewer if they are large. With a limit above 1 it ignores an idempotency key, as AckBatch does.
func (q *Queue) PollBatch(ctx context.Context, limit int, d time.Duration) ([]*Job, error) {
	batched := *q
	batched.extra = uint64(max(limit, 1) - 1)
	job, err := batched.Poll(ctx, d)
	if err != nil {
		return nil, err
	}
	return job.batch, nil
}

// AckBatch acknowledges the deliveries that results of Receipt.Text name, and returns those that had already ended.
func (q *Queue) AckBatch(ctx context.Context, receipts []string) (ended []string, _ error) {
	return q.settleBatch(ctx, receipts, queuefmt.Request{Op: queuefmt.Ack})
}

// ExtendBatch is like AckBatch, but makes the visibility timeouts expire d from now.
func (q *Queue) ExtendBatch(ctx context.Context, receipts []string, d time.Duration) (ended []string, _ error) {
	return q.settleBatch(ctx, receipts, queuefmt.Request{Op: queuefmt.Extend, Millis: queuefmt.Millis(d)})
}

func (q *Queue) settleBatch(ctx context.Context, receipts []string, r queuefmt.Request) (ended []string, err error) {
	for len(receipts) > 0 && err == nil { // a node of an earlier release handles one at a time
		var requests, responses []byte
		for _, receipt := range receipts[:min(len(receipts), queuefmt.MaxBatch)] {
			if r.ID, r.Token, err = queuefmt.ParseReceipt(receipt); err != nil {
				return ended, invalid("%v", err)
			}
			requests = append(requests, queuefmt.Encode(r, nil)...)
		}
		responses, err = function.Call(idempotency.Without(ctx), q.ks.Group([]byte(q.keys)), requests)
		for more := true; more; more, receipts = len(responses) > 0, receipts[1:] {
			var response queuefmt.Response
			if response, responses, err = queueclient.Decode(responses, err); err == nil && !response.Found {
				ended = append(ended, receipts[0])
			}
		}
	}
	return ended, err
}

// jobsOf returns the first job that a claim has delivered, with all of them as its batch.
func (q *Queue) jobsOf(r queuefmt.Response, rest []byte) (_ *Job, err error) {
	var jobs []*Job
	for size := len(rest) - int(r.Wait); err == nil; size = int(r.Wait) {
		jobs = append(jobs, &Job{Receipt: Receipt{q.ref, r.ID.String(), r.Token}, Payload: rest[:size:size], Deliveries: int(r.Deliveries), q: q})
		if size == len(rest) {
			jobs[0].batch = jobs
			return jobs[0], nil
		}
		r, rest, err = queuefmt.Decode[queuefmt.Response](rest[size:])
	}
	return nil, err
}
