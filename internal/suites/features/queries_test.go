package features

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
)

func TestAQueryUsesAnIndex(t *testing.T) {
	type order struct {
		ID       int `json:"id"`
		Customer int `json:"customer"`
	}
	orders := table.MustDefine[order]("orders", []string{"id"}, table.Index{Name: "by-customer", Fields: []string{"customer"}})
	inWorld(t, func(t *testing.T, w *world) {
		require.NoError(t, tabledb.Create(w.ctx, w.DB, orders))
		require.NoError(t, tabledb.Protect(w.ctx, w.DB, orders)) // queries use only the indexes of protected tables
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
	})
}
