//go:build integration

package cluster

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func TestT27AReadOnlyProcedureReservesInItsFirstRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		read, hasRead := context.WithCancel(t.Context())
		resumed, resume := context.WithCancel(t.Context())
		defer resume()
		db := startNode(t, udf.Procedure("p", func(_ context.Context, tx txn.Tx, _ any) (string, error) {
			values, err := tx.GetMany(txn.Key{Keyspace: "default", Key: []byte("a")}, txn.Key{Keyspace: "default", Key: []byte("b")})
			hasRead()
			if err != nil {
				return "", err
			}
			<-resumed.Done()
			return string(values[1]), nil
		}, udf.ReadKeyspaces("default")))
		ks := db.Keyspace("default")
		var (
			both errgroup.Group
			seen string
		)
		both.Go(func() (err error) {
			defer hasRead()
			seen, err = client.NewFunc[any, string]("p").Call(t.Context(), ks.Home([]byte("a")), nil)
			return err
		})
		<-read.Done()
		both.Go(func() error {
			defer resume()
			_, err := db.Transact(t.Context(), func(tx *client.Tx) error {
				_, _ = tx.GetForUpdate(ks.Key([]byte("free"))) // a run that holds a key hears early that it is queued
				_, _ = tx.GetForUpdate(ks.Key([]byte("b")))
				tx.Put(ks.Key([]byte("b")), []byte("new"))
				return nil
			})
			return err
		})
		eventually(t, "the writer waits or commits", func() bool { return db.Stats().Waits > 0 || resumed.Err() != nil })
		resume()
		require.NoError(t, both.Wait())
		require.Empty(t, seen, "the writer comes afterwards")
		require.Zero(t, db.Stats().Conflicts)
	})
}
