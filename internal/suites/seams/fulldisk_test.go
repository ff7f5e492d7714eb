//go:build integration

package seams

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// TestAFullDiskLetsPeopleOut: a nearly full disk refuses what adds data, and nothing that is needed to remove it (rule A9).
func TestAFullDiskLetsPeopleOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		functions := locustest.Functions(
			udf.ReadWrite("set", func(_ context.Context, tx udf.Tx, value string) (bool, error) {
				if value == "" {
					return true, tx.Delete(tx.Call().Key)
				}
				return true, tx.Put(tx.Call().Key, []byte(value))
			}),
			udf.Procedure("remove-user", func(_ context.Context, tx txn.Tx, id int) (bool, error) {
				return true, users.Delete(tx, id)
			}, udf.Keyspaces(users.Keyspaces()...)))
		var host *simnet.Host
		c := locustest.New(t, functions, locustest.Configure(func(_ int, o *server.Options) {
			o.MinFreeBytes, host = minFree, simnet.Of(t).Host(o.Data)
			host.SetFreeBytes(2 * minFree)
		}))
		ctx := t.Context()
		db := c.DB
		ks := c.DB.Keyspace("default")
		run := tabledb.Runner(c.DB)
		set := client.NewFunc[string, bool]("set")
		errorOf := func(_ any, err error) error { return err }
		refused := func(what string, err error) { assert.ErrorAs(t, err, new(*client.DiskFullError), what) }

		require.NoError(t, tabledb.Create(ctx, db, users))
		require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
			return errors.Join(users.Insert(tx, user{1, "ann"}), users.Insert(tx, user{2, "bob"}), users.Insert(tx, user{3, "cy"}))
		}))
		require.NoError(t, errorOf(set.Call(ctx, ks.Key([]byte("k")), "1")))
		require.NoError(t, queue.CreateKeyspace(ctx, db, "queues"))
		q, err := queue.Open(ctx, db, "queues", "mail", queue.Options{MaxDeliveries: 2})
		require.NoError(t, err)
		defer q.Close()
		for range 3 {
			require.NoError(t, errorOf(q.Enqueue(ctx, nil)))
		}
		// The two records of this lock are in different ranges, so each renewal is a transaction with a participant.
		require.NoError(t, db.CreateKeyspace(ctx, "locks", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("lock/held/i")}}))
		held, err := lock.NewMutex(db.Keyspace("locks"), "held", lock.Options{TTL: 3 * time.Second}).Lock(ctx)
		require.NoError(t, err)

		host.SetFreeBytes(1)
		time.Sleep(10 * time.Second)
		status, err := db.Status(ctx)
		require.NoError(t, err)
		require.GreaterOrEqual(t, len(status.Largest), 2)
		assert.Equal(t, []string{"locks", "queues"}, []string{status.Largest[0].Name, status.Largest[1].Name})
		assert.Positive(t, status.Largest[1].Bytes)
		refused("an overwrite", errorOf(ks.Put(ctx, []byte("k"), []byte("2"))))
		refused("a function that overwrites", errorOf(set.Call(ctx, ks.Key([]byte("k")), "2")))
		refused("a new job", errorOf(q.Enqueue(ctx, nil)))
		refused("a new record", run.Transact(ctx, func(tx txn.Tx) error { return users.Insert(tx, user{4, "di"}) }))
		refused("a changed record", run.Transact(ctx, func(tx txn.Tx) error { return users.Put(tx, user{3, "c"}) }))

		assert.NoError(t, errorOf(set.Call(ctx, ks.Key([]byte("k")), "")), "a function that deletes")
		assert.NoError(t, run.Transact(ctx, func(tx txn.Tx) error { return users.Delete(tx, 1) }), "an indexed record")
		assert.NoError(t, errorOf(client.NewFunc[int, bool]("remove-user").Call(ctx, ks.Home([]byte("k")), 2)), "a procedure")
		assert.NoError(t, held.Context().Err(), "the renewals of a lock")
		assert.NoError(t, held.Unlock(ctx))
		if lease, err := lock.NewMutex(ks, "clean-up", lock.Options{}).TryLock(ctx); assert.NoError(t, err, "a new lock") {
			assert.NoError(t, lease.Unlock(ctx))
		}

		claim := func() *queue.Job {
			job, err := q.TryClaim(ctx)
			require.NoError(t, err)
			return job
		}
		job := claim()
		require.NoError(t, job.Extend(ctx, time.Hour))
		require.NoError(t, job.Ack(ctx))
		job = claim()
		require.NoError(t, errorOf(db.Transact(ctx, func(tx *client.Tx) error {
			tx.Add(ks.Key([]byte("done")), 1)
			return job.AckTx(tx.Portable())
		})))
		require.NoError(t, claim().Release(ctx, 0, ""))
		job = claim()
		require.NoError(t, job.Release(ctx, 0, string(make([]byte, queue.MaxReasonLen))))
		counts, err := q.Counts(ctx)
		require.NoError(t, err)
		require.Equal(t, queue.Counts{Dead: 1}, counts)
		require.NoError(t, q.Discard(ctx, job.ID))
	})
}
