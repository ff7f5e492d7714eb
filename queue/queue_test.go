//go:build integration

package queue_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	. "github.com/locuskv/locus/queue"
)

func enqueueTx(t *testing.T, q *Queue, n int, payload string, opts ...EnqueueOption) {
	_, err := q.DB().Transact(t.Context(), func(tx *client.Tx) (err error) {
		for i := 0; i < n && err == nil; i++ {
			_, err = q.EnqueueTx(tx.Portable(), []byte(payload), opts...)
		}
		return err
	})
	require.NoError(t, err)
}

func ackTx(t *testing.T, q *Queue, job *Job) error {
	_, err := q.DB().Transact(t.Context(), func(tx *client.Tx) error { return job.AckTx(tx.Portable()) })
	return err
}

func TestOrderAndCleanup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{})
		payloads := []string{"a", "", strings.Repeat("x", MaxPayloadLen)}
		for _, p := range payloads {
			enqueue(t, q, p)
		}
		requireCounts(t, q, Counts{Ready: 3})
		for i, p := range payloads {
			job := claim(t, q)
			require.Equal(t, p, string(job.Payload))
			requireCounts(t, q, Counts{Ready: 2 - i, InFlight: 1})
			if i == 0 {
				require.NoError(t, job.Ack(t.Context()))
			} else {
				require.NoError(t, ackTx(t, q, job))
			}
			require.ErrorIs(t, job.Ack(t.Context()), ErrNotOwner)
		}
		var left [][]byte
		for item, err := range q.KS().Scan(t.Context(), q.KS().Prefix([]byte(q.Keys()))) {
			require.NoError(t, err)
			left = append(left, item.Key)
		}
		require.Equal(t, [][]byte{q.Keys().Signal(), q.Keys().Opened(), q.Keys().State()}, left)
	})
}

func TestOnlyTheLatestDeliveryOwnsTheJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{VisibilityTimeout: time.Millisecond})
		id := enqueue(t, q, "a")
		first, second := claim(t, q), claim(t, q)
		require.Equal(t, []any{id, 2}, []any{second.ID, second.Deliveries})
		require.ErrorIs(t, ackTx(t, q, first), ErrNotOwner)
		require.ErrorIs(t, first.Ack(t.Context()), ErrNotOwner)
		require.ErrorIs(t, first.Extend(t.Context(), time.Hour), ErrNotOwner)
		require.ErrorIs(t, first.Release(t.Context(), 0, ""), ErrNotOwner)

		var third *Job
		_, err := q.DB().Transact(t.Context(), func(tx *client.Tx) error {
			err := second.AckTx(tx.Portable())
			if third == nil {
				require.NoError(t, err)
				third = claim(t, q) // between the transaction's read and its commit
			}
			return err
		})
		require.ErrorIs(t, err, ErrNotOwner)
		require.NoError(t, third.Extend(t.Context(), time.Hour))
		enqueue(t, q, "b", Delay(5*time.Millisecond))
		require.Equal(t, "b", string(claim(t, q).Payload), "the extended job was delivered again")
		require.NoError(t, ackTx(t, q, third))
	})
}

func TestProducersClocksDoNotMatter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{})
		defer func() { *Clock = time.Now }()
		for _, offset := range []time.Duration{1000 * time.Hour, 0, -1000 * time.Hour} { // each key is below the last
			*Clock = func() time.Time { return time.Now().Add(offset) }
			enqueueTx(t, q, 1, "later", Delay(time.Hour))
			enqueueTx(t, q, 1, "now")
			job, err := q.TryClaim(t.Context())
			require.NoError(t, err)
			require.Equal(t, "now", string(job.Payload))
		}
		requireCounts(t, q, Counts{Delayed: 3, InFlight: 3})
	})
}

func TestMoreJobsThanOneSweepTakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{})
		enqueueTx(t, q, 600, "later", Delay(time.Hour))
		enqueueTx(t, q, 1, "now")
		job, err := q.TryClaim(t.Context())
		require.NoError(t, err)
		require.Equal(t, "now", string(job.Payload))

		enqueueTx(t, q, 600, "soon", Delay(100*time.Millisecond))
		var workers sync.WaitGroup
		var seen sync.Map
		for range 20 {
			workers.Go(func() {
				for range 30 {
					job, err := q.Claim(t.Context())
					if err != nil {
						t.Error(err)
					} else if _, twice := seen.LoadOrStore(job.ID, true); twice {
						t.Errorf("%s was delivered twice", job.ID)
					}
				}
			})
		}
		workers.Wait()
		requireCounts(t, q, Counts{Delayed: 600, InFlight: 601})
	})
}

// Each event happens just after the waiter's claim has found nothing, which is when a wake-up could be lost.
func TestNoWakeUpIsLost(t *testing.T) {
	for name, event := range map[string]func(*testing.T, *Queue, *Job){
		"enqueue":     func(t *testing.T, q *Queue, _ *Job) { enqueue(t, q, "a") },
		"delayed":     func(t *testing.T, q *Queue, _ *Job) { enqueue(t, q, "a", Delay(20*time.Millisecond)) },
		"transaction": func(t *testing.T, q *Queue, _ *Job) { enqueueTx(t, q, 1, "a") },
		"release":     func(t *testing.T, _ *Queue, j *Job) { require.NoError(t, j.Release(t.Context(), 0, "")) },
		"shortened":   func(t *testing.T, _ *Queue, j *Job) { require.NoError(t, j.Extend(t.Context(), time.Millisecond)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := open(t, Options{VisibilityTimeout: time.Hour})
				enqueue(t, q, "a")
				held, claims := claim(t, q), 0
				job, err := q.Wait(t.Context(), func(ctx context.Context) (*Job, time.Duration, error) {
					job, wait, err := q.ClaimOnce(ctx)
					claims++
					if claims == 1 {
						require.Nil(t, job)
						event(t, q, held)
					}
					return job, wait, err
				})
				require.NoError(t, err)
				require.Equal(t, "a", string(job.Payload))
			})
		})
	}
}

func TestCloseAndCancelEndClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{})
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		ended := make(chan error)
		for _, ctx := range []context.Context{ctx, t.Context(), t.Context()} {
			go func() { _, err := q.Claim(ctx); ended <- err }()
		}
		require.ErrorIs(t, <-ended, context.DeadlineExceeded)
		q.Close()
		require.ErrorIs(t, <-ended, ErrClosed)
		require.ErrorIs(t, <-ended, ErrClosed)
	})
}

func TestProcedure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{})
		enqueue(t, q, "a")
		id, err := client.NewFunc[Receipt, string]("forward").Call(t.Context(), q.KS().Home([]byte(q.Keys())), claim(t, q).Receipt)
		require.NoError(t, err)
		require.Equal(t, id, claim(t, q).ID)
		requireCounts(t, q, Counts{InFlight: 1})
	})
}

func TestAFullDiskUsesUpNoDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := open(t, Options{MaxDeliveries: 1})
		enqueue(t, q, "a")
		ctx, cancel := context.WithTimeout(t.Context(), 5500*time.Millisecond)
		defer cancel()
		tries := 0
		err := q.Work(ctx, func(context.Context, *Job) error { tries++; return &client.DiskFullError{} })
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, 6, tries, "one a second")
		requireCounts(t, q, Counts{Ready: 1})
	})
}

// All workers of a pool go on if the keyspace comes back, and all end if it does not.
func TestWorkersOfADroppedKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, q := t.Context(), open(t, Options{})
		const workers = 3
		ended, handled := make(chan error, workers), make(chan string, 1)
		for range workers {
			go func() {
				ended <- q.Work(ctx, func(_ context.Context, job *Job) error { handled <- string(job.Payload); return nil })
			}()
		}
		time.Sleep(time.Second)
		for range 2 {
			require.NoError(t, q.DB().DropKeyspace(ctx, "queues"))
			time.Sleep(15 * time.Second)
			require.NoError(t, CreateKeyspace(ctx, q.DB(), "queues"))
			time.Sleep(20 * time.Second)
			require.Empty(t, ended)
			_, err := q.DB().Transact(ctx, func(tx *client.Tx) error {
				_, err := q.Ref().EnqueueTx(tx.Portable(), []byte("a"))
				return err
			})
			require.NoError(t, err, "the queue is still open")
			require.Equal(t, "a", <-handled)
		}
		require.NoError(t, q.DB().DropKeyspace(ctx, "queues"))
		for range workers {
			require.ErrorContains(t, <-ended, `keyspace "queues" does not exist`)
		}
	})
}

// A restore brings back a job that a worker holds. That worker must not end the job's next delivery.
func TestAReceiptFromBeforeARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, q := t.Context(), open(t, Options{})
		enqueue(t, q, "a")
		var saved []client.Item
		for item, err := range q.KS().Scan(ctx, q.KS().All()) {
			require.NoError(t, err)
			saved = append(saved, item)
		}
		stale := claim(t, q)
		require.NoError(t, q.DB().DropKeyspace(ctx, "queues"))
		require.NoError(t, CreateKeyspace(ctx, q.DB(), "queues"))
		for _, item := range saved {
			_, err := q.KS().Put(ctx, item.Key, item.Value)
			require.NoError(t, err)
		}
		current := claim(t, q)
		require.Equal(t, stale.ID, current.ID)
		require.ErrorIs(t, stale.Extend(ctx, time.Hour), ErrNotOwner)
		require.ErrorIs(t, stale.Release(ctx, 0, ""), ErrNotOwner)
		require.ErrorIs(t, stale.Ack(ctx), ErrNotOwner)
		require.ErrorIs(t, ackTx(t, q, stale), ErrNotOwner)
		require.NoError(t, ackTx(t, q, current))
	})
}

func TestARestrictedWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Permissions()), t.Context()
		require.NoError(t, CreateKeyspace(ctx, c.DB, "queues"))
		db := c.User(t, "worker", client.Grant{Permission: client.PermissionAdmin, Keyspace: "queues", Prefix: []byte("mail/")})
		require.NoError(t, CreateKeyspace(ctx, db, "queues"))
		q, err := Open(ctx, db, "queues", "mail", Options{})
		require.NoError(t, err)
		defer q.Close()
		_, err = q.Enqueue(ctx, nil)
		require.NoError(t, err)
		require.NoError(t, claim(t, q).Ack(ctx))
	})
}

// The client gives up on each request after its timeout, but Claim has only its context.
func TestClaimOutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t)
		require.NoError(t, CreateKeyspace(t.Context(), c.DB, "queues"))
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: c.Addrs()})
		require.NoError(t, err)
		defer db.Close()
		q, err := Open(t.Context(), db, "queues", "mail", Options{})
		require.NoError(t, err)
		defer q.Close()
		require.NoError(t, c.Nodes[0].Stop(t.Context()))
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		_, err = q.Claim(ctx)
		require.Error(t, ctx.Err(), "Claim has returned early: %v", err)
	})
}

func TestNamesAreText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := start(t)
		for _, name := range []string{"a", "a/", "a%2F", "a/in/", "\xff\x00 ü", strings.Repeat("/", MaxNameLen)} {
			q := openNamed(t, db, name, Options{})
			enqueueTx(t, q, 300, name)
			require.Equal(t, name, string(claim(t, q).Payload))
			requireCounts(t, q, Counts{Ready: 299, InFlight: 1})
		}
	})
}

func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, q := t.Context(), open(t, Options{})
		for keyspace, want := range map[string]string{"default": "cannot hold queues", "missing": "queue.CreateKeyspace"} {
			_, err := Open(ctx, q.DB(), keyspace, "a", Options{})
			require.ErrorContains(t, err, want)
		}
		require.ErrorContains(t, CreateKeyspace(ctx, q.DB(), "default"), "--group-delim")
		_, err := Open(ctx, q.DB(), "queues", "", Options{})
		require.ErrorContains(t, err, "empty")
		_, err = Open(ctx, q.DB(), "queues", "a", Options{VisibilityTimeout: 30})
		require.ErrorContains(t, err, "30ns")
		_, err = q.Enqueue(ctx, make([]byte, MaxPayloadLen+1))
		require.ErrorAs(t, err, new(*client.LimitError))
		_, err = q.DB().Transact(ctx, func(tx *client.Tx) error {
			_, err := Ref{"default", "a"}.EnqueueTx(tx.Portable(), nil)
			return err
		})
		require.ErrorContains(t, err, "never been opened")
		require.ErrorContains(t, q.Retry(ctx, "7"), "not a job ID")

		installed := *Function
		defer func() { *Function = installed }()
		*Function = client.NewFunc[[]byte, []byte]("locus.absent", client.Raw)
		_, err = q.Claim(ctx)
		require.ErrorContains(t, err, "upgrade all nodes")
	})
}

// The caller of a long poll goes away while its claim is under way.
func TestPollGivesBackAJobThatNobodyGets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t)
		require.NoError(t, CreateKeyspace(t.Context(), c.DB, "queues"))
		q := openNamed(t, c.DB, "mail", Options{})
		enqueue(t, q, "a")
		c.ClientLink(c.Nodes[0]).Delay(100 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := q.Poll(ctx, time.Minute)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		job, err := q.Poll(t.Context(), 0)
		require.NoError(t, err)
		require.Equal(t, 1, job.Deliveries)
	})
}

// The ID of a job is random, so the command of a repetition differs from the first.
func TestEnqueueWithAnIdempotencyKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, once := open(t, Options{}), client.WithIdempotencyKey(t.Context(), "order-17")
		first, err := q.Enqueue(once, []byte("a"))
		require.NoError(t, err)
		again, err := q.Enqueue(once, []byte("a"))
		require.NoError(t, err)
		require.Equal(t, first, again)
		_, err = q.Enqueue(once, []byte("b"))
		require.ErrorIs(t, err, client.ErrKeyReused)
		requireCounts(t, q, Counts{Ready: 1})
	})
}

// A full keyspace keeps only short outcomes. The repetition of a claim asked for a longer one until its context ended.
func TestAClaimIsRepeatedInAFullKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		q := open(t, Options{VisibilityTimeout: time.Hour})
		quota := uint64(1)
		payload := strings.Repeat("x", 8<<10)
		enqueue(t, q, payload)
		require.NoError(t, q.DB().AlterKeyspace(ctx, "queues", client.KeyspaceChange{Quota: &quota}))
		require.Eventually(t, func() bool {
			_, err := q.DB().Keyspace("queues").Put(ctx, []byte("other"), []byte(payload))
			return errors.As(err, new(*client.DiskFullError))
		}, time.Minute, time.Second)
		for i := range 2 {
			job, err := q.TryClaim(client.WithIdempotencyKey(ctx, "claim"))
			require.NoError(t, err, i)
			require.Equal(t, payload, string(job.Payload))
		}
	})
}
