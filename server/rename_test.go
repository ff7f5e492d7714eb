//go:build integration

package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestRenameUnderUse: programs that use "default" on all nodes go on without an error while a restored keyspace replaces
// it. Once the rename is answered, each of them sees the restored data, and what it wrote to the old keyspace is gone.
func TestRenameUnderUse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		db := openClient(t, c.nodes())
		for round := range 3 {
			name := fmt.Sprintf("restored-%d-default", round)
			require.NoError(t, db.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
			_, err := db.Keyspace(name).Put(ctx, []byte("restored"), fmt.Append(nil, round))
			require.NoError(t, err)
			old, err := db.Keyspace("default").Info(ctx)
			require.NoError(t, err)

			var stop atomic.Bool
			var programs sync.WaitGroup
			var ready sync.WaitGroup
			failed := make(chan error, 3)
			for i, n := range c.nodes() {
				ks := openClient(t, []*node{n}).Keyspace("default")
				ready.Add(1)
				programs.Go(func() {
					for k := 0; !stop.Load(); k++ {
						key := fmt.Appendf(nil, "%d-%d-%d", round, i, k)
						_, err := ks.Put(ctx, key, key)
						if err == nil {
							if _, err = ks.Get(ctx, key); errors.Is(err, client.ErrNotFound) {
								err = nil // it was written before the rename, and read after it
							}
						}
						if k == 0 {
							ready.Done()
						}
						if err != nil {
							failed <- err
							return
						}
					}
					item, err := ks.Get(ctx, []byte("restored"))
					if err == nil && string(item.Value) != fmt.Sprint(round) {
						err = fmt.Errorf("restored is %q in round %d", item.Value, round)
					}
					if err == nil {
						if _, err = ks.Get(ctx, fmt.Appendf(nil, "%d-%d-0", round, i)); errors.Is(err, client.ErrNotFound) {
							err = nil
						} else if err == nil {
							err = errors.New("the old keyspace is still read")
						}
					}
					failed <- err
				})
			}
			ready.Wait()
			require.ErrorAs(t, db.RenameKeyspace(ctx, name, "default", client.RenameOptions{}), new(*client.KeyspaceExistsError))
			require.NoError(t, db.RenameKeyspace(ctx, name, "default", client.RenameOptions{Replace: old.ID}))
			stop.Store(true)
			programs.Wait()
			for range c.nodes() {
				require.NoError(t, <-failed)
			}
			require.NoError(t, db.RenameKeyspace(ctx, name, "default", client.RenameOptions{Replace: old.ID}), "repeated")
		}
	})
}
