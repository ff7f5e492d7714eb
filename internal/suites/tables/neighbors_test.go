//go:build integration

package tables

import (
	"fmt"
	"iter"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// scanCost counts the scans of a reader, the records that they ask for, and those that they yield.
type scanCost struct{ scans, asked, read int }

func (c *scanCost) scan(r txn.Reader, keyspace string, s txn.Span) iter.Seq2[txn.Record, error] {
	c.scans++
	c.asked += s.Limit
	return func(yield func(txn.Record, error) bool) {
		for record, err := range r.Scan(keyspace, s) {
			c.read++
			if !yield(record, err) {
				return
			}
		}
	}
}

type costedReader struct {
	txn.Reader
	*scanCost
}

func (r costedReader) Scan(keyspace string, s txn.Span) iter.Seq2[txn.Record, error] {
	return r.scan(r.Reader, keyspace, s)
}

type costedTx struct {
	txn.Tx
	*scanCost
}

func (tx costedTx) Scan(keyspace string, s txn.Span) iter.Seq2[txn.Record, error] {
	return tx.scan(tx.Tx, keyspace, s)
}

// createCustomers creates a table with one row in each of the partitions 0, 2, 4 and so on. neighbors says how many keys
// of other tables a partition has on each side of its row.
func createCustomers(t *testing.T, db *client.DB, rows int, neighbors func(row int) int) *tables.Table {
	customers := createFromSpec(t, db, "shop:customers", `{"key":["id:integer"]}`)
	for row := range rows {
		putRecord(t, db, "shop:customers", `{"id":%d}`, 2*row)
		require.NoError(t, tableclient.Runner(db).Transact(ctx, func(tx txn.Tx) error {
			for i := range neighbors(row) {
				check(writeKey(tx, false, 2*row, "carts", i))
				check(writeKey(tx, false, 2*row, "events", i))
			}
			return nil
		}))
	}
	return customers
}

// writeKey writes or deletes the record of a table without indexes.
func writeKey(tx txn.Tx, deletes bool, key ...any) error {
	w := txn.Write{Keyspace: "shop", Key: tuple.MustPack(key...), Value: []byte("{}"), Delete: deletes, ByTable: true}
	return tx.(txn.Writer).Write(w)
}

func scanJSON(r txn.Reader, from *tables.Table, q tables.Query) (all []string) {
	for row, err := range from.Scan(r, q) {
		all = append(all, string(must(row, err).JSON))
	}
	return all
}

// A scan that reads through the other tables of each partition exceeds the limit of a transaction here.
func TestScansSkipOtherTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows = 200
		db, run := start(t)
		customers := createCustomers(t, db, rows, func(int) int { return 75 })
		var ascending []string
		for row := range rows {
			ascending = append(ascending, fmt.Sprintf(`{"id":%d}`, 2*row))
		}
		descending := slices.Clone(ascending)
		slices.Reverse(descending)

		for name, read := range map[string]func(txn.Reader){
			"scan": func(r txn.Reader) { require.Equal(t, ascending, scanJSON(r, customers, tables.Query{})) },
			"reverse": func(r txn.Reader) {
				require.Equal(t, descending, scanJSON(r, customers, tables.Query{Reverse: true}))
			},
			"offset": func(r txn.Reader) {
				require.Equal(t, ascending[190:], scanJSON(r, customers, tables.Query{Offset: 190}))
			},
			"count": func(r txn.Reader) { require.Equal(t, rows, must(customers.Count(r, tables.Query{}))) },
			"list": func(r txn.Reader) {
				page, _, err := customers.List(r, tables.Query{Limit: 1000})
				require.NoError(t, err)
				require.Len(t, page, rows)
			},
		} {
			var inView, inTx scanCost
			require.NoError(t, run.View(ctx, func(r txn.Reader) error {
				read(costedReader{r, &inView})
				return nil
			}))
			require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
				read(costedTx{tx, &inTx})
				return nil
			}))
			t.Logf("%s: view %+v, transaction %+v", name, inView, inTx)
			require.Less(t, inView.read, 15*rows, name)
			require.Less(t, inTx.read, 6*rows, name)
			require.Less(t, max(inView.asked, inTx.asked), 60*rows, name)
			require.Less(t, max(inView.scans, inTx.scans), 3*rows, name)
		}
	})
}

// A seek takes a request, so one large partition must not make a scan seek in all the small ones.
func TestScansReadThroughSmallPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows = 300
		db, run := start(t)
		customers := createCustomers(t, db, rows, func(row int) int { return max(1, 100-100*row) })
		var cost scanCost
		require.NoError(t, run.View(ctx, func(r txn.Reader) error {
			require.Equal(t, rows, must(customers.Count(costedReader{r, &cost}, tables.Query{})))
			return nil
		}))
		require.Less(t, cost.scans, rows/10)
	})
}

// A transaction that has skipped other tables conflicts with each new row, in an old partition or in a new one.
func TestSkippingScansAreSerializable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		customers := createCustomers(t, db, 6, func(int) int { return 20 })
		for _, reverse := range []bool{false, true} {
			for id := -1; id <= 11; id++ {
				remove := func(tx txn.Tx) error { return writeKey(tx, true, id, "customers") }
				require.NoError(t, run.Transact(ctx, remove))

				var counts []int
				require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
					counts = append(counts, must(customers.Count(tx, tables.Query{Reverse: reverse})))
					if len(counts) == 1 {
						putRecord(t, db, "shop:customers", `{"id":%d}`, id)
					}
					return writeKey(tx, false, 99, "totals")
				}))
				require.Equal(t, []int{counts[0], counts[0] + 1}, counts, "row %d", id)

				if id%2 != 0 {
					require.NoError(t, run.Transact(ctx, remove))
				}
			}
		}
	})
}
