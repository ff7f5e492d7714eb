//go:build integration

package tables

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

const (
	bulkSpec    = `{"key":["p:integer","id:integer"]}`
	byV         = `{"name":"v","fields":["v:integer"]}`
	byUniqueV   = `{"name":"v","fields":["v:integer"],"unique":true}`
	indexedSpec = `{"key":["p:integer","id:integer"],"indexes":[%s]}`
)

func bulkRow(i int) string { return fmt.Sprintf(`{"p":%d,"id":%d,"v":%d}`, i/100, 1000*i, i) }

// load imports n records, of which none may be refused, and returns how many have replaced another.
func load(t *testing.T, db *client.DB, table *tables.Table, n int, row func(int) string) (replaced int) {
	t.Helper()
	written := 0
	l := must(tableclient.NewLoader(ctx, db, table, func(r tableclient.Record, refusal error) {
		if refusal == nil {
			written++
		}
		if r.Exists {
			replaced++
		}
	}))
	l.Replace = true
	for i := range n {
		l.Add(tableclient.Record{JSON: []byte(row(i))})
	}
	require.NoError(t, l.Close())
	require.Equal(t, n, written)
	return replaced
}

// beforeCommits returns a runner that calls f between each run of a transaction and its commit.
func beforeCommits(db *client.DB, f func(tx txn.Tx, run int)) tables.Runner {
	runner := tableclient.Runner(db)
	runner.Transact = func(ctx context.Context, body func(txn.Tx) error) error {
		run := 0
		return tableclient.Runner(db).Transact(ctx, func(tx txn.Tx) error {
			run++
			defer f(tx, run)
			return body(tx)
		})
	}
	return runner
}

// TestT49ABuildPassesBusyWriters inserts at both ends of the table before every commit of the builder, and changes a record
// before some.
func TestT49ABuildPassesBusyWriters(t *testing.T) {
	for _, c := range []struct{ table, spec, index string }{
		{"plain", bulkSpec, byV},
		{"expiring", `{"key":["p:integer","id:integer"],"ttl":"1m"}`, byUniqueV},
		{"box:global", bulkSpec, `{"name":"v","fields":["v:integer"],"unique":true,"sparse":true}`},
		{"box:local", bulkSpec, `{"name":"v","fields":["p:integer","v:integer"],"unique":true}`},
	} {
		t.Run(c.table, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db, _ := start(t)
				table, n := createFromSpec(t, db, c.table, c.spec), 0
				load(t, db, table, 400, bulkRow)
				require.NoError(t, table.AddIndex(ctx, beforeCommits(db, func(_ txn.Tx, run int) {
					n++
					require.Less(t, n, 40, "the build starves")
					putRecord(t, db, c.table, `{"p":0,"id":%d,"v":%d}`, -n, -n)
					putRecord(t, db, c.table, `{"p":3,"id":%d,"v":%[1]d}`, 1_000_000+n)
					if run <= 2 {
						putRecord(t, db, c.table, `{"p":0,"id":%d,"v":%d}`, 1000*n, 5000+n)
					}
				}), index(t, c.index)))
				require.Empty(t, specProblems(t, db, table.Check))
				if c.table == "expiring" {
					time.Sleep(61 * time.Second)
					require.Len(t, keys(t, db, "expiring-indexes"), 1, "the entries expire with their records")
				}
			})
		})
	}
}

func TestT49APausedBuilderWritesNothingToASuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		table, run := createFromSpec(t, db, "t", bulkSpec), tableclient.Runner(db)
		load(t, db, table, 400, bulkRow)
		replace := sync.OnceFunc(func() {
			require.NoError(t, table.DropIndex(ctx, run, "v"))
			require.NoError(t, table.AddIndex(ctx, run, index(t, byV)))
		})
		require.ErrorContains(t, table.AddIndex(ctx, beforeCommits(db, func(tx txn.Tx, _ int) {
			if keys, _ := tx.(tables.BulkTx).Written(); keys > 1 {
				replace()
			}
		}), index(t, byV)), "has been dropped")
		require.Len(t, keys(t, db, "t-indexes"), 1+400)
	})
}

// TestBatchesKeepToTheLimits has too many entries, bytes or ranges for batches that only count records.
func TestBatchesKeepToTheLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		spread := createFromSpec(t, db, "spread", fmt.Sprintf(indexedSpec, byV))
		for v := range client.MaxTxRanges + 6 {
			must(db.Keyspace("spread-indexes").Split(ctx, tuple.MustPack(1, v)))
		}
		load(t, db, spread, 300, bulkRow)

		numbers := "0"
		for i := range 199 {
			numbers += fmt.Sprint(",", i+1)
		}
		table, indexed := createFromSpec(t, db, "wide", bulkSpec), int64(0)
		load(t, db, table, 40, func(i int) string {
			return fmt.Sprintf(`{"p":0,"id":%d,"a":[%s],"text":%q}`, i, numbers, strings.Repeat("x", i/30*300_000))
		})
		require.NoError(t, table.WithProgress(func(n int64) { indexed += n }).AddIndex(ctx, beforeCommits(db, func(tx txn.Tx, _ int) {
			keys, _ := tx.(tables.BulkTx).Written()
			require.Less(t, keys, 4500)
		}), index(t, `{"name":"a","fields":["a[]:integer"]}`)))
		require.EqualValues(t, 40, indexed)
		require.Equal(t, 1+40*200, countRecords(t, db, "wide-indexes"))
	})
}

// TestT50AnImportFindsTheRecordThatItTookToBeAbsent meets one stored record after many new ones.
func TestT50AnImportFindsTheRecordThatItTookToBeAbsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _ := start(t)
		table := createFromSpec(t, db, "t", fmt.Sprintf(indexedSpec, byV))
		putRecord(t, db, "t", `{"p":59,"id":5999000,"v":-1}`)
		require.Equal(t, 1, load(t, db, table, 6000, bulkRow))
		require.Equal(t, 1+6000, countRecords(t, db, "t-indexes"))
	})
}

func TestT50HintsChangeNoResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		table := createFromSpec(t, db, "t", fmt.Sprintf(indexedSpec, byUniqueV))
		row := must(table.NewRow([]byte(bulkRow(7))))
		rival := sync.OnceFunc(func() { putRecord(t, db, "t", `{"p":0,"id":1,"v":7}`) })
		require.ErrorAs(t, run.Transact(ctx, func(tx txn.Tx) error {
			tx.(tables.BulkTx).PrefetchSpans(table.UniquePrefixes(tx, []*tables.Row{row}))
			rival()
			return table.Put(tx, row)
		}), new(*tables.DuplicateError))

		key, found := txn.Key{Keyspace: "t", Key: tuple.MustPack(0, 1)}, false
		var once sync.Once
		require.NoError(t, run.Transact(ctx, func(tx txn.Tx) (err error) {
			once.Do(func() { check(tx.(tables.BulkTx).AssumeAbsent(key)) })
			_, found, err = tx.Get(key.Keyspace, key.Key)
			return err
		}))
		require.True(t, found)
	})
}

// TestT50APrefetchedDuplicateIsChecked deletes the rival after the prefetch. The first run writes nothing, and does not read
// the rival's record, which is in another partition.
func TestT50APrefetchedDuplicateIsChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		table := createFromSpec(t, db, "box:t", fmt.Sprintf(indexedSpec, byUniqueV))
		putRecord(t, db, "box:t", `{"p":1,"id":1,"v":7}`)
		row := must(table.NewRow([]byte(bulkRow(7))))
		free := sync.OnceFunc(func() { check(run.Transact(ctx, func(tx txn.Tx) error { return table.Delete(tx, []any{1, 1}) })) })
		require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
			tx.(tables.BulkTx).PrefetchSpans(table.UniquePrefixes(tx, []*tables.Row{row}))
			free()
			return table.Put(tx, row)
		}))
	})
}

// TestAnImportIsSequential compares imports with a model. Their records repeat keys, and take and free each other's values
// in a unique index on an array. The second one replaces nothing.
func TestAnImportIsSequential(t *testing.T) {
	for _, name := range []string{"t", "box:t"} {
		synctest.Test(t, func(t *testing.T) {
			db, _ := start(t)
			table := createFromSpec(t, db, name, fmt.Sprintf(indexedSpec, `{"name":"a","fields":["a[]:integer"],"unique":true}`))
			random := rand.New(rand.NewPCG(1, 2))
			values := map[int][]int{}
			owners := map[int]int{}
			row := func(id int, a []int) string { return fmt.Sprintf(`{"p":%d,"id":%d,"a":[%d,%d]}`, id%5, id, a[0], a[1]) }
			for _, replace := range []bool{true, false} {
				want, refused := make([]bool, 800), make([]bool, 800)
				l := must(tableclient.NewLoader(ctx, db, table, func(r tableclient.Record, refusal error) {
					refused[r.Number] = refusal != nil
				}))
				l.Replace = replace
				for i := range want {
					id := 1 + random.IntN(400)
					a := []int{id/4*12 + random.IntN(12), id/4*12 + random.IntN(12)}
					if values[id] != nil && random.IntN(4) == 0 {
						a = values[id]
					}
					l.Add(tableclient.Record{Number: int64(i), JSON: []byte(row(id, a))})
					if !replace && values[id] != nil {
						want[i] = !slices.Equal(values[id], a)
						continue
					}
					if want[i] = slices.ContainsFunc(a, func(v int) bool { return owners[v] != 0 && owners[v] != id }); !want[i] {
						for _, v := range values[id] {
							delete(owners, v)
						}
						values[id] = a
						owners[a[0]] = id
						owners[a[1]] = id
					}
				}
				require.NoError(t, l.Close())
				require.Equal(t, want, refused)
			}
			for id, a := range values {
				key := must(table.KeyOf(must(tables.ParseSpec([]byte(bulkSpec))), []any{id % 5, id}))
				require.Equal(t, row(id, a), string(must(db.Keyspace(table.Keyspaces()[0]).Get(ctx, key)).Value))
			}
			require.Empty(t, specProblems(t, db, table.Check))
		})
	}
}
