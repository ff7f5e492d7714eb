//go:build integration

package goclient

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// Each run lasts until the writer has changed the key, or for 250 ms. Without reservations none of them commits.
func TestSlowTransactionCommitsBesideAQuickWriter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		for _, name := range []string{"get-put", "get-transact", "scan-put", "readonly-put"} {
			simnet.Step(t, name, func(t *testing.T) {
				ks := n.create(name, "m")
				read, write, _ := strings.Cut(name, "-")
				var writers sync.WaitGroup
				defer writers.Wait()
				runs := 0
				_, err := n.Transact(ctx, func(tx *client.Tx) error {
					runs++
					require.Less(t, runs, 10, "the transaction starves")
					if read == "scan" {
						must(scanned(tx, ks.Prefix([]byte("x"))))
					} else {
						must(tx.GetMany(keyIn(ks, "x1")))
					}
					written := make(chan struct{})
					writers.Go(func() {
						defer close(written)
						if write == "put" {
							assert.NoError(t, second(ks.Put(ctx, []byte("x1"), []byte("quick"))))
						} else {
							assert.NoError(t, second(putAll(n.DB, ks, "quick", "b", "x1")))
						}
					})
					select {
					case <-written:
					case <-time.After(250 * time.Millisecond):
					}
					tx.Put(keyIn(ks, "a"), []byte("slow"))
					if read != "readonly" {
						tx.Put(keyIn(ks, "x1"), []byte("slow"))
					}
					return nil
				})
				require.NoError(t, err)
				writers.Wait()
				require.Subset(t, recordsOf(t, ks), map[string]string{"a": "slow", "x1": "quick"}, "the last writer comes afterwards")
			})
		}
	})
}

// incrementAll runs transactions from many goroutines. Each reads and increments the keys that order returns.
func incrementAll(n *txNode, ks *client.Keyspace, order func(worker int) []string) (commits int) {
	const workers, each = 16, 10
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			for range each {
				assert.NoError(n.t, second(n.Transact(ctx, func(tx *client.Tx) error {
					for _, name := range order(w) {
						if _, err := tx.GetMany(keyIn(ks, name)); err != nil {
							return err
						}
						tx.Add(keyIn(ks, name), 1)
					}
					return nil
				})))
			}
		})
	}
	wg.Wait()
	total := strconv.Itoa(workers * each)
	require.Equal(n.t, map[string]string{"a": total, "x": total}, recordsOf(n.t, ks))
	n.t.Logf("%+v", n.Stats())
	return workers * each
}

func TestTransactionsTakeTurnsOnBusyKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		commits := incrementAll(n, n.create("a", "m"), func(int) []string { return []string{"a", "x"} })
		require.Less(t, int(n.Stats().Conflicts), commits)
		require.Positive(t, n.Stats().Waits)
	})
}

func TestTransactionsThatReserveInOppositeOrdersCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		incrementAll(n, n.create("a", "m"), func(w int) []string { return [][]string{{"a", "x"}, {"x", "a"}}[w%2] })
	})
}

func TestCancelDuringAWaitIsNoConflict(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		key := keyIn(n.create("a"), "k")
		must(n.Transact(ctx, func(holder *client.Tx) error {
			_, _ = holder.GetForUpdate(key)
			waiting, cancel := context.WithCancel(ctx)
			defer cancel()
			ended := make(chan error)
			go func() {
				ended <- second(n.Transact(waiting, func(tx *client.Tx) error {
					_, _ = tx.GetForUpdate(keyIn(n.Keyspace("a"), "free")) // a run that holds a key hears early that it is queued
					return second(tx.GetForUpdate(key))
				}))
			}()
			require.Eventually(t, func() bool { return n.Stats().WaitTime > 5*time.Millisecond }, time.Minute, time.Millisecond)
			cancel()
			err := <-ended
			require.NotErrorAs(t, err, new(*client.ConflictError))
			require.ErrorContains(t, err, `key "k" of keyspace "a"`)
			require.ErrorIs(t, err, context.Canceled)
			return nil
		}))
	})
}

// The commit has to validate the value that the function saw first, not the one that came with the reservation.
func TestGetForUpdateAfterGetValidatesTheFirstValue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a")
		must(putAll(n.DB, ks, "1", "k"))
		var seen []string
		must(n.Transact(ctx, func(tx *client.Tx) error {
			first := must(tx.Get(keyIn(ks, "k")))
			if len(seen) == 0 {
				must(putAll(n.DB, ks, "2", "k"))
			}
			seen = append(seen, string(first.Value)+string(must(tx.GetForUpdate(keyIn(ks, "k"))).Value))
			tx.Delete(keyIn(ks, "k"))
			return nil
		}))
		require.Equal(t, []string{"11", "22"}, seen)
	})
}
