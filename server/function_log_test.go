//go:build integration

package server

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/udf"
)

// TestFunctionLog: every node returns what functions have logged on all nodes, and where they ran.
func TestFunctionLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, db := threeNodes(t)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		ks, _ := loadRecords(t, db, client.KeyspaceOptions{SplitAt: [][]byte{[]byte("k00100"), []byte("k00200")}}, 300)
		_, err := client.NewFunc[int, int]("square").Call(ctx, db, 3)
		require.NoError(t, err)
		_, err = client.NewFunc[int, int]("count").Call(ctx, ks.Key([]byte("n")), 1)
		require.NoError(t, err)
		_, err = client.NewFunc[int, int]("count").Call(ctx, ks.Key([]byte("k00100")), 1)
		require.Error(t, err, "its value is no number")
		_, err = client.NewRangeFunc[int, int]("rows").Run(ctx, ks.All(), 0)
		require.NoError(t, err)
		odd := db.Keyspace("odd")
		require.NoError(t, db.CreateKeyspace(ctx, "odd", client.KeyspaceOptions{}))
		for _, key := range []string{"even", "odd", "other"} {
			_, err = odd.Put(ctx, []byte(key), nil)
			require.NoError(t, err)
		}
		_, err = client.NewRangeFunc[int, int]("rows").Run(ctx, odd.All(), 0)
		var failed *client.FunctionError
		require.ErrorAs(t, err, &failed)
		require.Equal(t, "a batch\nin one of the 3 records from \"even\" to \"other\"", failed.Log)
		for _, n := range c.nodes() {
			db := on(t, n)
			log, err := db.FunctionLog(ctx, "square", nil)
			require.NoError(t, err)
			require.Len(t, log.Calls, 1)
			require.Equal(t, []string{"square of 3"}, log.Calls[0].Lines)

			log, err = db.FunctionLog(ctx, "count", nil)
			require.NoError(t, err)
			require.Len(t, log.Calls, 2)
			call := log.Calls[0]
			require.Equal(t, []string{"adds 1"}, call.Lines)
			require.Equal(t, "n", string(call.Key))
			require.Equal(t, ks.Name(), call.Keyspace)
			require.Len(t, call.ID, 48)
			require.NotZero(t, call.Range)
			require.NotZero(t, call.Node)
			require.Empty(t, call.Error)
			require.NotEmpty(t, log.Calls[1].Error)
			log, err = db.FunctionLog(ctx, "count", log)
			require.NoError(t, err)
			require.Empty(t, log.Calls)

			log, err = db.FunctionLog(ctx, "rows", nil)
			require.NoError(t, err)
			require.Len(t, log.Calls, 4, "a part on each range")
			_, err = db.FunctionLog(ctx, "nothere", nil)
			var notFound *client.FunctionNotFoundError
			require.ErrorAs(t, err, &notFound)
		}
	})
}

// TestLimitHasLog: a call or a run that ends at a limit tells its caller what it has logged, and in which records it
// was, as one does that returns an error.
func TestLimitHasLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := streamNode(t,
			udf.Pure("pure", func(ctx context.Context, n int) (string, error) {
				udf.Logf(ctx, "makes %d", n)
				return strings.Repeat("x", n), nil
			}, udf.MaxResult(5)),
			udf.ReadWrite("write", func(ctx context.Context, tx udf.Tx, n int) (int, error) {
				udf.Logf(ctx, "writes %d", n)
				return n, tx.Put(tx.Call().Key, make([]byte, n))
			}, udf.MaxWrites(5)),
			udf.ReadWrite("wait", func(ctx context.Context, _ udf.Tx, _ int) (int, error) {
				udf.Logf(ctx, "waits")
				<-ctx.Done()
				return 0, ctx.Err()
			}),
			udf.Map("map", func(ctx context.Context, n int, _ udf.Batch, emit func(string) error) error {
				udf.Logf(ctx, "emits %d", n)
				return emit(strings.Repeat("x", n))
			}, udf.MaxResult(5)),
		)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		ks, _ := loadRecords(t, db, client.KeyspaceOptions{}, 3)
		var limit *client.LimitError
		_, err := client.NewFunc[int, string]("pure").Call(ctx, db, 7)
		require.ErrorAs(t, err, &limit)
		require.Equal(t, "makes 7", limit.Log)
		_, err = client.NewFunc[int, int]("write").Call(ctx, ks.Key([]byte("k")), 8)
		require.ErrorAs(t, err, &limit)
		require.Equal(t, "writes 8", limit.Log)
		var fuel *client.FuelError
		_, err = client.NewFunc[int, int]("wait").Call(ctx, ks.Key([]byte("k")), 0)
		require.ErrorAs(t, err, &fuel)
		require.Equal(t, "waits", fuel.Log)
		for _, err = range client.NewRangeFunc[int, string]("map").Stream(ctx, ks.All(), 9) {
		}
		require.ErrorAs(t, err, &limit)
		require.Equal(t, "emits 9\nin one of the 3 records from \"k00000\" to \"k00002\"", limit.Log)
	})
}
