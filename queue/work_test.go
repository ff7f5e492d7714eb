package queue_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	. "github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// forward acknowledges a job and enqueues another one in the same queue.
var forward = udf.Procedure("forward", func(_ context.Context, tx txn.Tx, r Receipt) (string, error) {
	if err := r.AckTx(tx); err != nil {
		return "", err
	}
	return r.Queue.EnqueueTx(tx, []byte("forwarded"))
}, udf.Keyspaces("queues"))

// start starts a node that has the keyspace "queues".
func start(t *testing.T) *client.DB {
	db := locustest.New(t, locustest.Functions(forward)).DB
	require.NoError(t, CreateKeyspace(t.Context(), db, "queues"))
	return db
}

// open returns a queue on a node of its own.
func open(t *testing.T, o Options) *Queue { return openNamed(t, start(t), "mail", o) }

func openNamed(t *testing.T, db *client.DB, name string, o Options) *Queue {
	q, err := Open(t.Context(), db, "queues", name, o)
	require.NoError(t, err)
	t.Cleanup(q.Close)
	return q
}

func enqueue(t *testing.T, q *Queue, payload string, opts ...EnqueueOption) string {
	id, err := q.Enqueue(t.Context(), []byte(payload), opts...)
	require.NoError(t, err)
	return id
}

func claim(t *testing.T, q *Queue) *Job {
	job, err := q.Claim(t.Context())
	require.NoError(t, err)
	return job
}

func requireCounts(t *testing.T, q *Queue, want Counts) {
	t.Helper()
	got, err := q.Counts(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{VisibilityTimeout: time.Millisecond, MaxDeliveries: 1})
		id := enqueue(t, q, "a")
		first := claim(t, q)
		enqueue(t, q, "b", Delay(5*time.Millisecond))
		require.NoError(t, claim(t, q).Release(t.Context(), time.Hour, "x"+strings.Repeat("é", MaxReasonLen)))
		requireCounts(t, q, Counts{Dead: 2})
		reasons := map[string]string{}
		for d, err := range q.DeadLetters(t.Context()) {
			require.NoError(t, err)
			reasons[string(d.Payload)] = d.Reason
		}
		require.Equal(t, map[string]string{"a": "the visibility timeout expired", "b": "x" + strings.Repeat("é", MaxReasonLen/2-1)}, reasons)

		require.NoError(t, q.Retry(t.Context(), id))
		require.ErrorIs(t, q.Discard(t.Context(), id), ErrNoDeadLetter)
		again := claim(t, q)
		require.Equal(t, 1, again.Deliveries)
		require.ErrorIs(t, first.Ack(t.Context()), ErrNotOwner)
		require.NoError(t, again.Release(t.Context(), 0, ""))
		require.NoError(t, q.Discard(t.Context(), id))
		requireCounts(t, q, Counts{Dead: 1})
	})
}

func TestWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{VisibilityTimeout: 30 * time.Millisecond, MaxDeliveries: 2})
		enqueue(t, q, "a")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err := q.Work(ctx, func(ctx context.Context, job *Job) error {
			if job.Deliveries == 1 { // only an extension can notice this
				require.NoError(t, job.Release(ctx, 0, ""))
				<-ctx.Done()
				require.ErrorIs(t, context.Cause(ctx), ErrNotOwner)
				return nil
			}
			cancel()
			return errors.New("interrupted")
		})
		require.ErrorIs(t, err, context.Canceled)
		requireCounts(t, q, Counts{Ready: 1})
		require.Equal(t, 2, claim(t, q).Deliveries, "the shutdown does not count")
	})
}

// The crash of a handler is the failure of its job alone.
func TestWorkSurvivesACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{MaxDeliveries: 1})
		for _, payload := range []string{"panic", "good", "exit", "left"} {
			enqueue(t, q, payload)
		}
		var worker sync.WaitGroup
		worker.Go(func() {
			t.Error("Work has returned:", q.Work(t.Context(), func(_ context.Context, job *Job) error {
				switch string(job.Payload) {
				case "panic":
					panic("out of range")
				case "exit":
					runtime.Goexit()
				}
				return nil
			}))
		})
		worker.Wait()
		requireCounts(t, q, Counts{Ready: 1, Dead: 2})
		reasons := map[string]string{}
		for d, err := range q.DeadLetters(t.Context()) {
			require.NoError(t, err)
			reasons[string(d.Payload)] = d.Reason
		}
		require.Equal(t, map[string]string{"panic": "panic: out of range", "exit": "the handler called runtime.Goexit"}, reasons)
	})
}
