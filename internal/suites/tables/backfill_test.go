//go:build integration

package tables

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

func manyUsers(from, to int) (users []user) {
	for id := from; id < to; id++ {
		users = append(users, user{id, fmt.Sprint("user", id), fmt.Sprint("city", id%7)})
	}
	return users
}

var errInterrupted = errors.New("interrupted")

// failingAfter returns a Runner that runs only n transactions.
func failingAfter(db *client.DB, n int) table.Runner {
	return table.Runner{Transact: func(ctx context.Context, f func(txn.Tx) error) error {
		n--
		if n < 0 {
			return errInterrupted
		}
		return tabledb.Runner(db).Transact(ctx, f)
	}}
}

// TestOldWriterMaintainsNewIndex: a write that began before an index was added would otherwise leave no entry.
func TestOldWriterMaintainsNewIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		old, name := create[user](t, db)
		current := define[user](name, byCity)
		err := overtaken(db, func(tx txn.Tx) error { return old.Put(tx, user{1, "ann", "Oslo"}) },
			func() { require.NoError(t, current.AddIndex(ctx, run, "by-city")) })
		require.NoError(t, err)
		require.Len(t, scan(t, db, old, table.Query{Index: "by-city", Equal: []any{"Oslo"}}), 1)
	})
}

// TestBackfillYieldsToWriters changes a record after the backfill has read it.
func TestBackfillYieldsToWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		old, name := create[user](t, db)
		users := define[user](name, byCity)
		require.NoError(t, put(db, old, user{1, "ann", "Oslo"}))
		require.ErrorIs(t, users.AddIndex(ctx, failingAfter(db, 1), "by-city"), errInterrupted)
		steps := 0
		require.NoError(t, users.AddIndex(ctx, table.Runner{Transact: func(ctx context.Context, f func(txn.Tx) error) error {
			steps++
			if steps != 2 {
				return run.Transact(ctx, f)
			}
			return overtaken(db, f, func() { require.NoError(t, put(db, users, user{1, "ann", "Rome"})) })
		}}, "by-city"))
		require.Empty(t, problems(t, db, users.Check))
	})
}

func TestAddIndexAmongWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		const size = 300
		old, name := create[user](t, db, byEmail)
		users := define[user](name, byEmail, byCity)
		require.NoError(t, put(db, old, manyUsers(0, size)...))

		var started, writers sync.WaitGroup
		writing, stop := context.WithCancel(ctx)
		defer writers.Wait()
		defer stop()
		for _, program := range []*table.Table[user]{old, users, users, users} {
			started.Add(1)
			writers.Go(func() {
				start := sync.OnceFunc(started.Done)
				defer start()
				for ; writing.Err() == nil; start() {
					id := rand.IntN(size + 20)
					err := put(db, program, user{id, fmt.Sprint("user", id), fmt.Sprint("town", rand.IntN(50))})
					if err == nil && rand.IntN(4) == 0 {
						err = run.Transact(ctx, func(tx txn.Tx) error { return program.Delete(tx, id) })
					}
					if !errors.Is(err, table.ErrNotFound) && !assert.NoError(t, err) {
						return
					}
				}
			})
		}
		started.Wait()
		second := make(chan error, 1)
		go func() { second <- users.AddIndex(ctx, run, "by-city") }()
		require.NoError(t, errors.Join(users.AddIndex(ctx, run, "by-city"), <-second))
		require.Empty(t, problems(t, db, users.Check), "while the writers run")
		stop()
		writers.Wait()

		all := scan(t, db, users, table.Query{})
		require.ElementsMatch(t, all, scan(t, db, users, table.Query{Index: "by-city"}))
		require.Equal(t, 1+2*len(all), countRecords(t, db, name+"-indexes"))
	})
}

func TestUniqueIndexOverDuplicates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		old, name := create[user](t, db)
		users := define[user](name, byEmail)
		require.NoError(t, put(db, old, append(manyUsers(0, 100), user{ID: 100, Email: "user3"})...))
		err := users.AddIndex(ctx, run, "by-email")
		require.ErrorAs(t, err, new(*table.DuplicateError))
		require.ErrorContains(t, err, `duplicate ("user3") in the unique index "by-email" of `+name+": records (3) and (100)")
		require.Empty(t, must(view(db, old.Indexes)))
		require.Equal(t, 1, countRecords(t, db, name+"-indexes"), "only the definition is left")
		require.NoError(t, put(db, users, user{ID: 100, Email: "user4"}), "a failed index refuses nothing")
		_, err = list(db, users, table.Query{Index: "by-email"})
		require.ErrorIs(t, err, table.ErrIndexNotReady)
		require.NoError(t, put(db, users, user{ID: 100, Email: "user100"}))
		require.NoError(t, users.AddIndex(ctx, run, "by-email"))
		require.Len(t, scan(t, db, users, table.Query{Index: "by-email"}), 101)
	})
}

func TestDropIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		users, name := create[user](t, db, byCity)
		old := define[user](name)
		require.NoError(t, put(db, users, manyUsers(0, 300)...))
		require.ErrorIs(t, old.DropIndex(ctx, failingAfter(db, 2), "by-city"), errInterrupted)
		require.NoError(t, put(db, old, user{299, "ann", "Oslo"}))
		_, err := list(db, users, table.Query{Index: "by-city"})
		require.ErrorIs(t, err, table.ErrIndexNotReady)
		require.ErrorContains(t, users.AddIndex(ctx, run, "by-city"), "is being dropped")
		require.Empty(t, problems(t, db, users.Check))

		require.NoError(t, old.DropIndex(ctx, run, "by-city"))
		require.Equal(t, 1, countRecords(t, db, name+"-indexes"), "only the definition is left")
		require.NoError(t, users.AddIndex(ctx, run, "by-city"))
		require.Len(t, scan(t, db, users, table.Query{Index: "by-city", Equal: []any{"Oslo"}}), 1)
	})
}

// TestLargeTable has more records, more bytes of entries and more ranges than a transaction can have.
func TestLargeTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		const size, ranges = client.MaxTxReads + 100, client.MaxTxRanges + 6
		name := newName()
		var o client.KeyspaceOptions
		for id := range ranges {
			o.SplitAt = append(o.SplitAt, tuple.MustPack(id))
		}
		require.NoError(t, db.CreateKeyspace(ctx, name, o))
		defer func() { require.NoError(t, db.DropKeyspace(ctx, name)) }() // every DB.View contacts all ranges
		require.NoError(t, db.CreateKeyspace(ctx, name+"-indexes", client.KeyspaceOptions{}))
		for from, to := 0, 0; from < size; from = to {
			to = min(size, 2*from+ranges/2, from+5000)
			require.NoError(t, run.Transact(ctx, func(tx txn.Tx) (err error) {
				for id := from; id < to && err == nil; id++ {
					err = tx.Put(name, tuple.MustPack(id), fmt.Appendf(nil, `{"id":%d,"city":"%0100d"}`, id, size-id))
				}
				return err
			}))
		}
		users := define[user](name, byCity)
		require.NoError(t, createUnprotected(db, users))
		_, err := list(db, users, table.Query{Index: "by-city"})
		require.ErrorIs(t, err, table.ErrIndexNotReady, "the keyspace had records")
		require.ErrorIs(t, users.AddIndex(ctx, failingAfter(db, 28), "by-city"), errInterrupted)
		require.NoError(t, users.AddIndex(ctx, failingAfter(db, 15), "by-city"), "continues where it stopped")

		all := scan(t, db, users, table.Query{Index: "by-city", Reverse: true})
		require.Len(t, all, size)
		for id, u := range all {
			require.Equal(t, id, u.ID)
		}
		rawPut(t, db, name, size, fmt.Sprintf(`{"id":%d}`, size))
		require.Equal(t, []string{fmt.Sprintf(`missing entry at (%d) in the index "by-city"`, size)}, problems(t, db, users.Repair))
		require.NoError(t, users.DropIndex(ctx, run, "by-city"))
		require.Equal(t, 1, countRecords(t, db, name+"-indexes"))
	})
}
