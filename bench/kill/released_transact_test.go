//go:build integration

package kill

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
)

// The second release has transactions, but no reservations, adds or procedures.
func TestReleasedNodesAndBusyKeys(t *testing.T) {
	t.Parallel()
	released, ctx := clustertest.Releases()[1].Binary(t), t.Context()
	n, err := newCluster(t).Add()
	require.NoError(t, err)
	n.SetBinary(released)
	require.NoError(t, n.Start(ctx))
	db, err := client.Open(ctx, client.Options{Addrs: []string{n.Addr()}, Timeout: time.Minute})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.CreateKeyspace(ctx, "other", client.KeyspaceOptions{}))
	ks := db.Keyspace("default")
	count, sum := ks.Key([]byte("count")), db.Keyspace("other").Key([]byte("sum"))

	// increment adds 1 to count and 10 to sum. It calls afterRead in each run.
	increment := func(get func(*client.Tx, client.Key) (client.Item, error), afterRead func() error) error {
		_, err := db.Transact(ctx, func(tx *client.Tx) error {
			item, _ := get(tx, count)
			old, _ := strconv.Atoi(string(item.Value)) // a missing record counts as 0
			tx.Put(count, []byte(strconv.Itoa(old+1)))
			tx.Add(sum, 10)
			return afterRead()
		})
		return err
	}
	nothing, runs := func() error { return nil }, 0
	require.NoError(t, increment((*client.Tx).GetForUpdate, func() error {
		runs++
		if runs == 2 { // the node has refused the add of the first run
			return increment((*client.Tx).Get, nothing)
		}
		return nil
	}))
	require.Positive(t, db.Stats().Conflicts, "the commit validates a read that has no reservation")
	var all errgroup.Group
	for range 8 {
		all.Go(func() error { return increment((*client.Tx).Get, nothing) })
		all.Go(func() error { return increment((*client.Tx).GetForUpdate, nothing) })
	}
	require.NoError(t, all.Wait())
	require.Zero(t, db.Stats().Waits)

	_, err = db.View(ctx, func(tx *client.ReadTx) error {
		first, err := tx.Get(count)
		require.NoError(t, err)
		require.NoError(t, increment((*client.Tx).Get, nothing))
		second, err := tx.Get(sum)
		require.Equal(t, []string{"18", "180"}, []string{string(first.Value), string(second.Value)})
		return err
	})
	require.NoError(t, err)

	_, err = client.NewFunc[any, any]("checkout").Call(ctx, ks.Home([]byte("k")), nil)
	require.ErrorContains(t, err, "runs an earlier release, which does not support procedures")
	require.NotErrorAs(t, err, new(*client.AmbiguousError))
}
