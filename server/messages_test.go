//go:build integration

package server

import (
	"context"
	"os"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/udf"
)

// TestSend: a function sends calls to keys of another keyspace, on other nodes, and each takes effect once.
func TestSend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		functions, err := udf.NewRegistry(
			udf.ReadWrite("order", func(_ context.Context, tx udf.Tx, shop string) (int, error) {
				if err := tx.Put(tx.Call().Key, []byte(shop)); err != nil {
					return 0, err
				}
				return 0, udf.Send(tx, "shops", []byte(shop), "count", 1)
			}),
			udf.ReadWrite("count", func(_ context.Context, tx udf.Tx, by int) (int, error) {
				value, _, err := tx.Get(tx.Call().Key)
				if err != nil {
					return 0, err
				}
				n, _ := strconv.Atoi(string(value))
				return n + by, tx.Put(tx.Call().Key, []byte(strconv.Itoa(n+by)))
			}),
		)
		require.NoError(t, err)
		c := startCluster(t, 3, func(o *Options) { o.supports, o.Functions = version.Records, functions })
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db := openClient(t, c.nodes())
		require.NoError(t, db.CreateKeyspace(ctx, "orders", client.KeyspaceOptions{}))
		require.NoError(t, db.CreateKeyspace(ctx, "shops", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}))
		order := client.NewFunc[string, int]("order")
		const orders = 100
		for i := range orders {
			shop := "a"
			if i%2 == 0 {
				shop = "z"
			}
			_, err := order.Call(ctx, db.Keyspace("orders").Key([]byte(strconv.Itoa(i))), shop)
			require.NoError(t, err)
		}
		for _, shop := range []string{"a", "z"} {
			eventually(t, "all orders of "+shop+" are counted", func() bool {
				item, err := db.Keyspace("shops").Get(ctx, []byte(shop))
				return err == nil && string(item.Value) == strconv.Itoa(orders/2)
			})
		}
		_, err = client.NewFunc[string, int]("order").Call(ctx, db.Keyspace("orders").Key([]byte("x")), "")
		require.Error(t, err, "an empty key")
		_, err = db.Keyspace("orders").Get(ctx, []byte("x"))
		require.ErrorIs(t, err, client.ErrNotFound, "a call that could not send has written something")
	})
}

// TestGuestsSend: guests send calls, too. Before cluster version 2 such a module is refused, because older nodes can't run it.
func TestGuestsSend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		order, err := os.ReadFile("../examples/guests/c/order.wasm")
		require.NoError(t, err)
		functions, err := udf.NewRegistry(udf.ReadWrite("counter", func(_ context.Context, tx udf.Tx, by int) (int, error) {
			return by, tx.Put(tx.Call().Key, []byte(strconv.Itoa(by)))
		}))
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()

		old := openClient(t, startCluster(t, 1, func(o *Options) { o.supports = 1 }).nodes())
		_, err = old.RegisterFunction(ctx, "order", order)
		require.ErrorContains(t, err, "locus upgrade finish")

		db := openClient(t, startCluster(t, 1, func(o *Options) { o.supports, o.Functions = version.Records, functions }).nodes())
		require.NoError(t, db.CreateKeyspace(ctx, "sales", client.KeyspaceOptions{}))
		_, err = db.RegisterFunction(ctx, "order", order)
		require.NoError(t, err)
		_, err = client.NewFunc[string, string]("order", client.Raw).Call(ctx, db.Keyspace("default").Key([]byte("1")), "tea")
		require.NoError(t, err)
		eventually(t, "the sale is counted", func() bool {
			item, err := db.Keyspace("sales").Get(ctx, []byte("tea"))
			return err == nil && string(item.Value) == "1"
		})
	})
}
