package features

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func TestAViewSeesAcknowledgedWrites(t *testing.T) {
	pair := udf.View("pair", func(_ context.Context, r txn.Reader, other string) (string, error) {
		values, err := r.GetMany(txn.Key{Keyspace: "data", Key: []byte("a")}, txn.Key{Keyspace: "data", Key: []byte(other)})
		return fmt.Sprintf("%s", values), err
	}, udf.Keyspaces("data"))
	inWorld(t, func(t *testing.T, w *world) {
		f, home := client.NewFunc[string, string]("pair"), w.ks.Home([]byte("a"))
		w.put("1")
		w.crashLeaseholder()
		for _, target := range []client.Target{w.DB, home} {
			for _, other := range []string{"a", "z"} {
				w.put(other)
				got, err := f.Do(client.WithIdempotencyKey(w.ctx, "ignored"), target, other)
				require.NoError(t, err)
				require.Equal(t, fmt.Sprint([]string{other, other}), got.Value)
				require.Contains(t, w.records(w.ks, client.AtTimestamp(got.Timestamp)), other+"="+other)
			}
		}

		_, err := f.Call(w.ctx, w.ks.Key([]byte("a")), "a")
		require.ErrorContains(t, err, "is a view")
		_, err = f.Later(w.ctx, home, "a")
		require.ErrorContains(t, err, "is a view")
		_, err = f.Apply(w.ctx, w.ks.All(), "a")
		require.ErrorContains(t, err, "is a view")
		_, err = w.DB.CreateTrigger(w.ctx, "pair", client.Trigger{On: w.ks.All(), Run: "pair"})
		require.ErrorContains(t, err, "is a view")
	}, pair)
}

// A guest's view begins on a worker, which can read only one range.
func TestT29AViewThatLeavesItsWorkerHasTheSameResult(t *testing.T) {
	type seat struct {
		Tenant string `json:"tenant"`
	}
	inWorld(t, func(t *testing.T, w *world) {
		seats := table.MustDefine[seat]("box:seats", []string{"tenant"})
		require.NoError(t, tabledb.Create(w.ctx, w.DB, seats))
		require.NoError(t, tabledb.Runner(w.DB).Transact(w.ctx, func(tx txn.Tx) error {
			return errors.Join(seats.Insert(tx, seat{"a"}), seats.Insert(tx, seat{"z"}))
		}))
		w.register("read", "udf/wasm/testdata/tickets_c.wasm") // it runs its argument as an operation
		read := client.NewFunc[string, string]("read", client.Raw)
		box := w.DB.Keyspace("box")

		count := func() client.FunctionStats {
			n, err := read.Call(w.ctx, box.Home(tuple.MustPack(nil)), `{"op":"table.count","table":"box:seats"}`)
			require.NoError(t, err)
			require.Equal(t, "2", n)
			report, err := w.DB.FunctionStats(w.ctx, "read")
			require.NoError(t, err)
			return report.Functions[0]
		}
		atHome := count()
		require.Empty(t, atHome.LeftHome)

		var last []byte
		for item, err := range box.Scan(w.ctx, box.All()) {
			require.NoError(t, err)
			last = item.Key
		}
		_, err := box.Split(w.ctx, last)
		require.NoError(t, err)

		stats := count()
		require.Len(t, stats.LeftHome, 1)
		require.EqualValues(t, 2, stats.Calls)
		require.Empty(t, stats.Errors)
		require.Less(t, stats.Fuel, 4*atHome.Fuel, "one run is dropped, and the client does not have to retry")
	})
}
