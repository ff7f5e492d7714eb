//go:build integration

package seams

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/queue"
)

// queueRow is a pool of workers. It promises to handle every job, and that its workers go on or end together.
var queueRow = &row{
	name:     "queue",
	keyspace: client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}},
	run:      runQueue,
	expect: expectations{
		restore:       goesOn,
		rename:        goesOn,
		recreate:      goesOn,
		flush:         goesOn,
		recovery:      goesOn,
		rebuild:       endsWith("cluster was replaced"),
		fullDisk:      goesOn,
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("lacks the permission"),
		expiredToken:  endsWith("expired"),
		endedActivity: goesOn,
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOn,
	},
}

func runQueue(c *cell) error {
	const workers = 3
	q, err := queue.Open(c.ctx, c.db, c.row.name, "mail", queue.Options{})
	require.NoError(c, err)
	defer q.Close()
	var handled sync.Map
	var meeting atomic.Int32
	met, ended := make(chan struct{}), make(chan error, workers)
	for range workers {
		c.spawn(func() error {
			ended <- q.Work(c.ctx, func(ctx context.Context, job *queue.Job) error {
				if string(job.Payload) == "meet" { // such jobs end only if each worker has one
					if meeting.Add(1) == workers {
						close(met)
					}
					select {
					case <-met:
					case <-ctx.Done():
						return ctx.Err()
					}
				}
				handled.Store(string(job.Payload), true)
				return nil
			})
			return nil
		})
	}
	wasHandled := func(payload string) bool { _, ok := handled.Load(payload); return ok }
	asAdmin := func(f func(*queue.Queue) error) {
		q, err := queue.Open(c.ctx, c.admin(), c.row.name, "mail", queue.Options{})
		require.NoError(c, err)
		defer q.Close()
		require.NoError(c, f(q))
	}
	enqueue := func(payload string, delay time.Duration) {
		asAdmin(func(q *queue.Queue) error {
			_, err := q.Enqueue(c.ctx, []byte(payload), queue.Delay(delay))
			return err
		})
	}
	drained := func() (empty bool) {
		asAdmin(func(q *queue.Queue) error {
			counts, err := q.Counts(c.ctx)
			empty = counts == queue.Counts{}
			return err
		})
		return empty
	}

	enqueue("before", 0)
	c.eventually("the first job is done", func() bool { return wasHandled("before") && drained() })
	if c.column.full {
		enqueue("meanwhile", time.Minute)
	}
	c.event(func() {
		if !c.column.full {
			enqueue("meanwhile", 0)
		}
		if c.column.full || !c.column.refuses {
			c.eventually("the queue is drained during the event", drained)
		}
	})
	for range workers {
		enqueue("meet", 0)
	}
	c.eventually("all workers have gone on, or all have ended", func() bool { return len(ended) == workers || drained() })
	require.True(c, wasHandled("meanwhile"))
	if len(ended) == 0 {
		require.EqualValues(c, workers, meeting.Load())
		return nil
	}
	err = <-ended
	for range workers - 1 {
		require.IsType(c, err, <-ended)
	}
	return err
}
