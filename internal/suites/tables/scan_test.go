//go:build integration

package tables

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/txn"
)

// A scan that saw the writes of its loop would raise the last ten prices of its first page twice.
func TestALoopRaisesEachPriceOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type item struct {
			ID    int `json:"id"`
			Price int `json:"price"`
		}
		db, run := start(t)
		for _, wrapped := range []bool{false, true} {
			items, _ := create[item](t, db, table.Index{Name: "by-price", Fields: []string{"price"}})
			var before, after []item
			for n := 1; n <= 110; n++ {
				before, after = append(before, item{n, n}), append(after, item{n, n + 10})
			}
			require.NoError(t, put(db, items, before...))
			require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
				if wrapped {
					tx = struct{ txn.Tx }{tx}
				}
				for i, err := range items.Scan(tx, table.Query{Index: "by-price"}) {
					require.NoError(t, err)
					require.NoError(t, items.Put(tx, item{i.ID, i.Price + 10}))
				}
				return nil
			}))
			require.Equal(t, after, scan(t, db, items, table.Query{}))
		}
	})
}

func TestBoundsLeaveOutNullButNotAnOmittedZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type offer struct {
			ID   int       `json:"id"`
			Ends time.Time `json:"ends,omitzero"`
		}
		db, _ := start(t)
		offers, name := create[offer](t, db, table.Index{Name: "by-end", Fields: []string{"ends"}})
		require.NoError(t, put(db, offers, offer{ID: 1}))
		require.NoError(t, putJSON(db, name, `{"id":2,"ends":null}`))
		require.Equal(t, []offer{{ID: 1}}, scan(t, db, offers, table.Query{Index: "by-end", Before: time.Now()}))
	})
}
