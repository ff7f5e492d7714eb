//go:build integration

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

func TestGuestOnKeysOfTwoRanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, db := t.Context(), startNode(t)
		ann, zoe := []byte("accounts/ann"), []byte("accounts/zoe")
		require.NoError(t, db.CreateKeyspace(ctx, "bank", client.KeyspaceOptions{SplitAt: [][]byte{zoe}}))
		ks := db.Keyspace("bank")
		for _, key := range [][]byte{ann, zoe} {
			_, err := ks.Put(ctx, key, []byte("10"))
			require.NoError(t, err)
		}
		module, err := os.ReadFile("../../../examples/guests/c/transfer.wasm")
		require.NoError(t, err)
		_, err = db.RegisterFunction(ctx, "transfer", module)
		require.NoError(t, err)

		transfer := client.NewFunc[string, string]("transfer", client.Raw)
		balances, err := transfer.Call(ctx, ks.Keys(zoe, ann), "7")
		require.NoError(t, err)
		require.Equal(t, "3 17", balances)
		_, err = transfer.Call(ctx, ks.Keys(zoe, ann), "7")
		require.ErrorContains(t, err, "there is not enough in the account")
		items, err := ks.GetMany(ctx, [][]byte{ann, zoe})
		require.NoError(t, err)
		require.Equal(t, "17 3", fmt.Sprintf("%s %s", items[0].Value, items[1].Value))
		require.Equal(t, items[0].Timestamp, items[1].Timestamp)
	})
}

// Clients move money between accounts in three ranges, which three nodes lead. Every scan, and every transaction that only reads,
// finds the same sum, and each transfer has taken effect once.
func TestTransfersKeepTheSum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const (
			accounts  = 9
			tellers   = 6
			transfers = 15
		)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		db := locustest.New(t, locustest.Nodes(3)).DB
		ks := spreadOverStores(t, db, "bank", "3", "6")
		account := func(i int) client.Key { return ks.Key([]byte(strconv.Itoa(i))) }
		number := func(item client.Item) int {
			n, _ := strconv.Atoi(string(item.Value)) // an account without a record has 0
			return n
		}
		var (
			all  sync.WaitGroup
			mu   sync.Mutex
			want [accounts]int
		)
		for teller := range uint64(tellers) {
			all.Go(func() {
				rng := rand.New(rand.NewPCG(1, teller))
				for range transfers {
					pair, amount := rng.Perm(accounts), 1+rng.IntN(100)
					_, err := db.Transact(ctx, func(tx *client.Tx) error {
						items, err := tx.GetMany(account(pair[0]), account(pair[1]))
						if err == nil {
							tx.Put(account(pair[0]), []byte(strconv.Itoa(number(items[0])-amount)))
							tx.Put(account(pair[1]), []byte(strconv.Itoa(number(items[1])+amount)))
						}
						return err
					})
					assert.NoError(t, err)
					mu.Lock()
					want[pair[0]], want[pair[1]] = want[pair[0]]-amount, want[pair[1]]+amount
					mu.Unlock()
				}
			})
		}
		done := make(chan struct{})
		go func() { all.Wait(); close(done) }()
		defer func() { <-done }()
		var got [accounts]int
		for last := false; !last; {
			select {
			case <-done:
				last = true
			case <-time.After(time.Millisecond):
			}
			sum := 0
			for item, err := range ks.Scan(ctx, ks.All()) {
				require.NoError(t, err)
				sum += number(item)
			}
			require.Zero(t, sum, "in a scan")
			_, err := db.Transact(ctx, func(tx *client.Tx) error {
				sum = 0
				for i := range accounts {
					items, err := tx.GetMany(account(i))
					if err != nil {
						return err
					}
					got[i] = number(items[0])
					sum += got[i]
				}
				return nil
			})
			require.NoError(t, err)
			require.Zero(t, sum, "in a transaction")
		}
		require.Equal(t, want, got)
	})
}

// spreadOverStores creates a keyspace in a cluster of three nodes, and lets each of its ranges be led by another store.
func spreadOverStores(t *testing.T, db *client.DB, name string, splits ...string) *client.Keyspace {
	var o client.KeyspaceOptions
	for _, key := range splits {
		o.SplitAt = append(o.SplitAt, []byte(key))
	}
	require.NoError(t, db.CreateKeyspace(t.Context(), name, o))
	ks := db.Keyspace(name)
	eventually(t, "each range has its leaseholder", func() bool {
		ranges, err := ks.Ranges(t.Context())
		for i, r := range ranges {
			if err == nil {
				err = db.TransferRange(t.Context(), r.ID, client.StoreID(i+1))
			}
		}
		return err == nil && len(ranges) == len(splits)+1
	})
	return ks
}
