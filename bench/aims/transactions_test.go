//go:build integration

package aims

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/retry"
)

var transactionTurn = flag.Duration("aims.turn", 4*time.Second, "how long the benchmarks of transactions measure at a time")

// transfersPerSecond is the load of transactions that the aims name.
const transfersPerSecond = 500

// bank has pairs of accounts, each with the sum 0. The accounts of a pair lie in two ranges that different nodes lead. The keys of
// the load generator are in the first range, too.
type bank struct {
	db *client.DB
	ks *client.Keyspace
}

func newBank(b *testing.B, db *client.DB, name string) bank {
	ks := newKeyspace(b, db, name, []byte("w"))
	require.NoError(b, locusload.Spread(b.Context(), db, name, 2, nil))
	leases, err := locusload.Leases(b.Context(), db, name)
	require.NoError(b, err)
	require.Len(b, leases, 2, "two nodes lead the ranges")
	return bank{db, ks}
}

func pairOfAccounts(i int) [][]byte {
	return [][]byte{fmt.Append(nil, "v", i), fmt.Append(nil, "x", i)}
}

func balanceOf(item client.Item) int {
	n, _ := strconv.Atoi(string(item.Value)) // an account without a record has 0
	return n
}

// transfer moves 1 within a pair. The direction is random, and with it the range that commits and the one that is locked.
func (k bank) transfer(ctx context.Context, pair int) error {
	accounts, first := pairOfAccounts(pair), rand.IntN(2)
	from, to := k.ks.Key(accounts[first]), k.ks.Key(accounts[1-first])
	_, err := k.db.Transact(ctx, func(tx *client.Tx) error {
		items, err := tx.GetMany(from, to)
		if err == nil {
			tx.Put(from, fmt.Append(nil, balanceOf(items[0])-1))
			tx.Put(to, fmt.Append(nil, balanceOf(items[1])+1))
		}
		return err
	})
	return err
}

// transfersDuring makes transfersPerSecond while work runs, and returns the rate that it has reached. Each pair has one client, so
// there are no conflicts, and few pairs may not reach the rate.
func (k bank) transfersDuring(b *testing.B, pairs int, work func()) float64 {
	const interval = time.Second / transfersPerSecond
	ctx, stop := context.WithCancel(b.Context())
	var (
		all  sync.WaitGroup
		made atomic.Int64
	)
	defer all.Wait()
	defer stop()
	began := time.Now()
	for pair := range pairs {
		all.Go(func() {
			for n := pair; retry.Sleep(ctx, time.Until(began.Add(time.Duration(n)*interval))) == nil && ctx.Err() == nil; n += pairs {
				if err := k.transfer(b.Context(), pair); err != nil {
					b.Error(err)
					return
				}
				made.Add(1)
			}
		})
	}
	work()
	return float64(made.Load()) / time.Since(began).Seconds()
}

// BenchmarkBesideTransactions measures the rate of 64 clients in one range: alone, beside transfers that have one key in that
// range, and beside transfers in other ranges. The last shows how much of the loss is only that of the shared processors.
func BenchmarkBesideTransactions(b *testing.B) {
	const pairs = 64
	db, c := start(b, 3, noLoadSplits)
	tellers := open(b, c)
	here, elsewhere := newBank(b, tellers, "here"), newBank(b, tellers, "elsewhere")
	ks, o := db.Keyspace("here"), load.Defaults()
	o.Duration, o.Warmup = *transactionTurn, *transactionTurn/4
	require.NoError(b, locusload.Fill(b.Context(), ks, o, nil))
	for _, o.Workload = range []string{"put", "get", "counter"} {
		b.Run(o.Workload, func(b *testing.B) {
			f, turn := figures{}, 0
			for b.Loop() {
				var alone, beside, apart float64
				measure := func(rate *float64) func() { return func() { *rate = underLoad(b, ks, o).Rate } }
				steps := []func(){
					measure(&alone),
					func() { f.add("transfers/s", here.transfersDuring(b, pairs, measure(&beside))) },
					func() { elsewhere.transfersDuring(b, pairs, measure(&apart)) },
				}
				for i := range steps {
					steps[(i+turn)%len(steps)]()
				}
				turn++
				f.add("alone/s", alone)
				f.add("beside/alone", beside/alone)
				f.add("elsewhere/alone", apart/alone)
			}
			f.report(b)
		})
	}
}

// BenchmarkTransactionLatency compares the medians of one client: a put, a transaction that writes a key in each of two ranges,
// and a transfer, which reads them first. Each operation has other keys than the one before, so that it waits for no lock.
func BenchmarkTransactionLatency(b *testing.B) {
	db, _ := start(b, 3, noLoadSplits)
	k, f := newBank(b, db, "accounts"), figures{}
	median := func(operation func(pair int) error) time.Duration {
		var times []time.Duration
		for began := time.Now(); time.Since(began) < *transactionTurn; {
			times = append(times, timed(func() { require.NoError(b, operation(len(times)%1000)) }))
		}
		return quantile(times, 0.5)
	}
	for b.Loop() {
		put := median(func(pair int) error {
			_, err := k.ks.Put(b.Context(), pairOfAccounts(pair)[pair%2], zero())
			return err
		})
		writes := median(func(pair int) error {
			_, err := db.Transact(b.Context(), func(tx *client.Tx) error {
				tx.Put(k.ks.Key(pairOfAccounts(pair)[pair%2]), zero())
				tx.Put(k.ks.Key(pairOfAccounts(pair)[1-pair%2]), zero())
				return nil
			})
			return err
		})
		transfer := median(func(pair int) error { return k.transfer(b.Context(), pair) })
		f.addTime("p50-put", put)
		f.addTime("p50-writes", writes)
		f.addTime("p50-transfer", transfer)
		f.add("writes/put", float64(writes)/float64(put))
		f.add("transfer/put", float64(transfer)/float64(put))
	}
	f.report(b)
}

// BenchmarkSnapshotsOfLockedKeys reads both accounts of a pair at one fresh timestamp, 200 times a second, while transfers change
// them. The latency includes getting the timestamp. With one pair, an account is locked most of the time.
func BenchmarkSnapshotsOfLockedKeys(b *testing.B) {
	db, c := start(b, 3, noLoadSplits)
	k, ks := newBank(b, open(b, c), "accounts"), db.Keyspace("accounts")
	for _, pairs := range []int{1, 8} {
		b.Run(fmt.Sprint("pairs=", pairs), func(b *testing.B) {
			read := func() error {
				items, err := ks.GetMany(b.Context(), pairOfAccounts(rand.IntN(pairs)))
				if err == nil && balanceOf(items[0])+balanceOf(items[1]) != 0 {
					err = fmt.Errorf("a snapshot has the balances %s and %s", items[0].Value, items[1].Value)
				}
				return err
			}
			wait, f := func() { time.Sleep(*transactionTurn) }, figures{}
			for b.Loop() {
				f.addTime("p99-alone", quantile(latenciesDuring(b, 5*time.Millisecond, wait, read), 0.99))
				times := latenciesDuring(b, 5*time.Millisecond, func() { f.add("transfers/s", k.transfersDuring(b, pairs, wait)) }, read)
				f.addTime("p50", quantile(times, 0.5))
				f.addTime("p99", quantile(times, 0.99))
			}
			f.report(b)
		})
	}
}
