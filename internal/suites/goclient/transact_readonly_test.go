//go:build integration

package goclient

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// A writer changes a different key during each run, so reserving only the keys of earlier conflicts does not help.
func TestT27AReaderFinishesBesideWritersOfManyKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		for _, read := range []string{"get", "scan"} {
			simnet.Step(t, read, func(t *testing.T) {
				ks := n.create(read, "k5")
				var names []string
				var all []client.Key
				for i := range 10 {
					names = append(names, fmt.Sprint("k", i))
					all = append(all, keyIn(ks, names[i]))
				}
				must(putAll(n.DB, ks, "old", names...))
				var writers sync.WaitGroup
				defer writers.Wait()
				runs := 0
				must(n.Transact(ctx, func(tx *client.Tx) error {
					require.Less(t, runs, len(names), "the transaction starves")
					key := []byte(names[runs])
					runs++
					if read == "scan" {
						must(scanned(tx, ks.All()))
					} else {
						must(tx.GetMany(all...))
					}
					waits, written := n.Stats().WaitTime, make(chan struct{})
					writers.Go(func() {
						defer close(written)
						assert.NoError(t, second(n.Transact(ctx, func(w *client.Tx) error {
							_, _ = w.GetForUpdate(keyIn(n.Keyspace("default"), "free")) // so it hears early that it is queued
							_, err := w.GetForUpdate(ks.Key(key))
							w.Put(ks.Key(key), []byte("new"))
							return err
						})))
					})
					require.Eventually(t, func() bool {
						select {
						case <-written:
							return true
						default:
							return runs > 1 && n.Stats().WaitTime > waits+5*time.Millisecond
						}
					}, time.Minute, time.Millisecond)
					return nil
				}))
				require.Contains(t, []int{2, 3}, runs, "one conflict, and another if a busy machine lets the reservations expire")
			})
		}
	})
}
