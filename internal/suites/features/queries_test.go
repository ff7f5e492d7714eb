package features

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func TestAQueryUsesAnIndex(t *testing.T) {
	type order struct {
		ID       int `json:"id"`
		Customer int `json:"customer"`
	}
	orders := table.MustDefine[order]("orders", []string{"id"}, table.Index{Name: "by-customer", Fields: []string{"customer"}})
	inWorld(t, func(t *testing.T, w *world) {
		require.NoError(t, tabledb.Create(w.ctx, w.DB, orders))
		require.NoError(t, tabledb.Runner(w.DB).Transact(w.ctx, func(tx txn.Tx) (err error) {
			for id := range 100 {
				err = errors.Join(err, orders.Insert(tx, order{ID: id, Customer: id % 50}))
			}
			return err
		}))
		q := client.Query{Where: "customer == 7", Aggregates: []string{"count()", "sum(id)"}}
		result, err := w.DB.Query(w.ctx, w.DB.Keyspace("orders").All(), q)
		require.NoError(t, err)
		require.Equal(t, "[[2 64]]", fmt.Sprint(result.Rows))
		require.EqualValues(t, 2, result.Records, "the query reads only the records that the index finds")

		deleted, err := tabledb.DeleteWhere(w.ctx, w.DB, orders, "customer in $gone", client.Params{"gone": []int{7, 49}})
		require.NoError(t, err)
		require.EqualValues(t, 4, deleted)
		newest, summary := client.Query{Select: []string{"id"}, By: "id", Top: 1}, client.OnSummary(nil, func(r *client.QueryResult) { result = r })
		for noTotal, want := range map[bool][2]uint64{false: {96, 96}, true: {1, 0}} {
			newest.NoTotal = noTotal
			for row, err := range w.DB.QueryRows(w.ctx, w.DB.Keyspace("orders").All(), newest, summary) {
				require.NoError(t, err)
				require.EqualValues(t, 98, row[0])
			}
			require.Equal(t, want, [2]uint64{result.Records, result.Matched}, "only a query without a total stops early")
		}
	})
}

// The cluster has one node, because a lease that moves leaves its caches behind.
func TestQueriesUseCachedResultsAndColumnsUntilAWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const records = 100
		c := locustest.New(t)
		ks := c.Keyspace(t)
		put := func(key, n int) {
			_, err := ks.Put(t.Context(), fmt.Append(nil, key), fmt.Appendf(nil, `{"n":%d,"padding":"%4000s"}`, n, ""))
			require.NoError(t, err)
		}
		query := func(aggregate string, want int64) client.RangeAccount {
			var ranges []client.RangeAccount
			explain := client.Explain(nil, func(a []client.RangeAccount) { ranges = a })
			result, err := c.DB.Query(t.Context(), ks.All(), client.Query{Aggregates: []string{aggregate}}, explain)
			require.NoError(t, err)
			require.Equal(t, [][]any{{want}}, result.Rows)
			require.Len(t, ranges, 1)
			return ranges[0]
		}
		for key := range records {
			put(key, 1)
		}
		require.EqualValues(t, records, query("sum(n)", records).Decoded)
		require.EqualValues(t, records, query("sum(n)", records).Remembered)
		require.EqualValues(t, records, query("max(n)", 1).FromColumns)
		put(0, 2)
		require.Positive(t, query("sum(n)", records+1).Decoded)
	})
}

// blockStarts is a range function that notes where its blocks of columns begin.
type blockStarts struct{ seen chan<- string }

func (b blockStarts) Needs() (columns.Needs, bool) {
	return columns.Needs{Fields: []columns.Field{columns.Path("n")}}, true
}

func (b blockStarts) AddBlock(_ context.Context, block *columns.Block) error {
	b.seen <- string(block.Start)
	return nil
}

func (blockStarts) Add(context.Context, []byte) error { return nil }
func (blockStarts) Merge([]byte) error                { return nil }
func (blockStarts) Encode() ([]byte, error)           { return nil, nil }
func (blockStarts) Result() ([]byte, error)           { return []byte("null"), nil }

// TestBlocksHaveDifferentStarts: the start of a block seeds the random numbers of a WebAssembly function, which would
// otherwise be the same in all blocks.
func TestBlocksHaveDifferentStarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const records = 50
		seen := make(chan string, records)
		starts := udf.RangeOf("starts", func([]byte) (udf.Fold, error) { return blockStarts{seen}, nil })
		ks := locustest.New(t, locustest.Functions(starts)).Keyspace(t)
		for key := range records {
			_, err := ks.Put(t.Context(), fmt.Append(nil, key), fmt.Appendf(nil, `{"n":1,"padding":"%8000s"}`, ""))
			require.NoError(t, err)
		}

		_, err := client.NewRangeFunc[any, any]("starts").Run(t.Context(), ks.All(), nil)
		require.NoError(t, err)
		require.Greater(t, len(seen), 1)
		require.NotEqual(t, <-seen, <-seen)
	})
}
