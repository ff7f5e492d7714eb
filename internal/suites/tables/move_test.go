//go:build integration

package tables

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// smallBatch is a transaction that is full after a few writes.
type smallBatch struct {
	txn.Tx
	txn.Writer
	tables.BulkTx
}

func (b smallBatch) Written() (keys, bytes int) {
	if keys, bytes = b.BulkTx.Written(); keys > 12 {
		keys = math.MaxInt
	}
	return keys, bytes
}

func inSmallBatches(run tables.Runner) tables.Runner {
	return tables.Runner{View: run.View, Transact: func(ctx context.Context, f func(txn.Tx) error) error {
		return run.Transact(ctx, func(tx txn.Tx) error { return f(smallBatch{tx, tx.(txn.Writer), tx.(tables.BulkTx)}) })
	}}
}

func createApp(db *client.DB, splitAt ...[]byte) *client.Keyspace {
	check(db.CreateKeyspace(ctx, "app", client.KeyspaceOptions{Group: client.GroupRule{Elements: 1}, SplitAt: splitAt}))
	return db.Keyspace("app")
}

// The move is interrupted again and again. In between, all reads are compared with a model.
func TestT61ReadersSeeEachRecordOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		seed := rand.Uint64()
		t.Log("seed", seed)
		rng, m := rand.New(rand.NewPCG(seed, 0)), model{}
		ks := createApp(db, tuple.MustPack("ab"))
		items := defineItems("app:items")
		neighbor := defineItems("app:a")
		untyped := createColocated(db, items)
		check(tabledb.Create(ctx, db, neighbor))
		for range 120 {
			kind, i := rng.IntN(2), randomItem(rng)
			check(run.Transact(ctx, func(tx txn.Tx) error {
				write(tx, items, kind, i)
				write(tx, neighbor, kind, i)
				return nil
			}))
			m.write(kind, i)
		}
		var open [30]struct { // queries that get one page after each step
			table.Query
			rest []item
		}
		compare := func() {
			for i := range open {
				q := &open[i]
				if q.Cursor == "" {
					q.Query = randomQuery(rng)
					if i < 4 {
						q.Query = table.Query{Limit: 1 + i, Reverse: i%2 == 0}
					}
					q.rest = m.query(q.Query)
				}
				all := q.Query
				all.Limit = 0
				require.Equal(t, len(q.rest), countOf(db, items, all), "%#v", all)
				page := must(tabledb.List(ctx, db, items, q.Query))
				require.Equal(t, q.rest[:min(q.Limit, len(q.rest))], page.Records, "%#v", q.Query)
				q.rest, q.Cursor = q.rest[len(page.Records):], page.Next
				require.Equal(t, len(q.rest) > 0, page.Next != "")
			}
			for _, i := range m {
				require.Equal(t, i, must(tabledb.Get(ctx, db, items, i.Shop, i.N)))
			}
			for where, equal := range map[string][]any{"true": nil, "shop == 'a'": {"a"}} {
				found := must(db.Query(ctx, ks.All(), client.Query{Where: "in_table('items') and " + where}))
				require.Len(t, m.query(table.Query{Equal: equal}), int(found.Matched))
			}
		}
		compare()
		for commits := 1; ; {
			err := untyped.Partition(ctx, inSmallBatches(interruptedAfter(db, commits)))
			compare()
			if err == nil {
				break
			}
			require.ErrorIs(t, err, errInterrupted)
			require.ErrorContains(t, put(db, items, item{}), "read-only while it gets its partitions")
			require.ErrorContains(t, items.DropIndex(ctx, run, "code"), "read-only")
			if !must(tableclient.Describe(ctx, db, untyped)).Colocated {
				commits++
			}
		}
		require.NoError(t, put(db, items, item{}))
		require.Empty(t, problems(t, db, items.Check))
		require.NotContains(t, keys(t, db, "app")[2], "(null", "only the two definitions are left")
		require.Contains(t, definitionOf(db, "items"), `"format":1`)
	})
}

// Two moves run at once beside a writer, in an app with one range and with two.
func TestT61AMoveIsNoChange(t *testing.T) {
	tally := udf.Procedure("tally", func(_ context.Context, tx txn.Tx, _ udf.Change) (bool, error) {
		return true, tx.Add("default", []byte("changes"), 1)
	}, udf.Keyspaces("app", "default"))
	for _, splitAt := range [][][]byte{nil, {tuple.MustPack(10)}} {
		synctest.Test(t, func(t *testing.T) {
			db := locustest.New(t, locustest.Functions(tally)).DB
			ks := createApp(db, splitAt...)
			seats := createFromSpec(t, db, "app:seats", `{"key":["id:integer"],"ttl":"1h","colocated":true,
				"indexes":[{"name":"x","fields":["id","v:integer"]}]}`)
			must(db.CreateTrigger(ctx, "tally", client.Trigger{On: ks.All(), Run: "tally", Where: seats.Condition(), Recursive: true}))
			window := must(db.CreateWindow(ctx, "puts", client.Window{
				On: ks.All(), Query: client.Query{Where: seats.Condition()}, Size: time.Second, Into: db.Keyspace("default"),
			}))
			insert := func(id int) error {
				keyed := client.WithIdempotencyKey(ctx, fmt.Sprint(id))
				return tableclient.WriteRecords(keyed, db, txops.Op{Op: "table.insert", Table: "app:seats"}, fmt.Appendf(nil, `{"id":%d}`, id))
			}
			n := 0
			for ; n < 20; n++ {
				check(insert(n))
			}
			expires := must(ks.Get(ctx, tuple.MustPack(nil, "seats", 15))).Expires
			watcher := must(ks.Watch(t.Context(), ks.All(), client.Where(seats.Condition())))
			time.Sleep(time.Second)

			var movers sync.WaitGroup
			for range 2 {
				movers.Go(func() { assert.NoError(t, seats.Partition(ctx, inSmallBatches(tableclient.Runner(db)))) })
			}
			for n < 40 && insert(n) == nil {
				n++
			}
			movers.Wait()
			require.NoError(t, insert(15), "the outcome of the idempotency key is still found")
			require.NoError(t, insert(100))
			time.Sleep(5 * time.Second)

			require.Equal(t, fmt.Sprint(n+1), do(t, db, `{"op":"table.count","table":"app:seats"}`))
			require.Equal(t, fmt.Sprint(n+1), string(must(db.Keyspace("default").Get(ctx, []byte("changes"))).Value))
			require.EqualValues(t, n+1, must(window.Status(ctx)).Visited)
			for _, key := range [][]any{{15, "seats"}, {15, 1, "seats", 1, 0, 15}} {
				require.Equal(t, expires.Time(), must(ks.Get(ctx, tuple.MustPack(key...))).Expires.Time())
			}
			require.Empty(t, specProblems(t, db, seats.Check))
			for c, err := range watcher.Changes() {
				require.NotEqual(t, client.Delete, c.Kind)
				if err != nil {
					require.ErrorAs(t, err, new(*client.TimestampUnavailableError))
					require.ErrorContains(t, err, "has got partitions")
				}
			}
		})
	}
}

func TestATableIsDroppedDuringItsMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		users := define[user]("app:users", byEmail)
		untyped := createColocated(db, users)
		check(put(db, users, manyUsers(0, 20)...))
		require.ErrorIs(t, untyped.Partition(ctx, inSmallBatches(interruptedAfter(db, 3))), errInterrupted)
		require.NoError(t, tabledb.Drop(ctx, db, users))
		require.Empty(t, append(keys(t, db, "app"), keys(t, db, "app-indexes")...))
	})
}
