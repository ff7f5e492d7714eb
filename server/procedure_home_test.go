//go:build integration

package server

import (
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// script is the argument of randomAccesses.
type script struct {
	Seed     uint64
	Keyspace string
}

// randomAccesses makes accesses that follow from a seed, and returns all that it has seen. Most are valid, and in the
// group "a/".
func randomAccesses(ctx context.Context, tx txn.Tx, s script) (string, error) {
	r := rand.New(rand.NewPCG(s.Seed, 0))
	rarely := func() bool { return r.IntN(80) == 0 }
	keyspace := func() string {
		if rarely() {
			return []string{"default", "missing", "forbidden"}[r.IntN(3)]
		}
		return s.Keyspace
	}
	key := func() []byte {
		if rarely() {
			return [][]byte{nil, make([]byte, 4096), make([]byte, 4097), []byte("z/1"), []byte("a/ttl")}[r.IntN(5)]
		}
		return fmt.Appendf(nil, "a/%02d", r.IntN(1+r.IntN(100)))
	}
	var seen strings.Builder
	see := func(key, value []byte) {
		fmt.Fprintf(&seen, "%.8q=%.8q,%t,%x ", key, value, value == nil, crc32.ChecksumIEEE(value))
		clear(key) // the procedure owns the slices
		clear(value)
	}
	see(udf.CallInfo(ctx).Key, nil)
	var access func(depth int)
	access = func(depth int) { // it ignores errors, which fail the run all the same
		k := key()
		switch r.IntN(9) {
		case 0:
			value, found, _ := tx.Get(keyspace(), k)
			see(fmt.Append(nil, found), value)
		case 1:
			value, found, _ := tx.GetForUpdate(keyspace(), k)
			see(fmt.Append(nil, found), value)
		case 2:
			values, _ := tx.GetMany(txn.Key{Keyspace: keyspace(), Key: k}, txn.Key{Keyspace: keyspace(), Key: key()})
			for _, value := range values {
				see(nil, value)
			}
		case 3, 4:
			value := fmt.Append(nil, r.IntN(100))
			if r.IntN(15) == 0 {
				value = [][]byte{nil, {}, []byte("text"), make([]byte, 512<<10+1)}[r.IntN(4)]
			}
			w := txn.Write{Keyspace: keyspace(), Key: k, Value: value, TTL: []time.Duration{0, 0, 0, time.Hour}[r.IntN(4)]}
			if rarely() {
				w.TTL, w.Delete = []time.Duration{-1, 1, time.Hour}[r.IntN(3)], r.IntN(2) == 0
			}
			if r.IntN(20) == 0 {
				w.Expires = time.Now().Add([]time.Duration{-time.Hour, time.Hour, time.Hour}[r.IntN(3)])
			}
			_ = tx.(txn.Writer).Write(w)
			expires, _ := tx.(txn.Writer).Expiry(keyspace(), [][]byte{k, key()}[r.IntN(2)])
			see(fmt.Append(nil, expires.IsZero()), nil)
			see(k, value)
		case 5:
			_ = tx.Delete(keyspace(), k)
		case 6:
			_ = tx.Add(keyspace(), k, []int64{0, 1, -7, 3, 3, 3, 3, math.MaxInt64}[r.IntN(8)])
		default:
			span := []txn.Span{txn.Prefix([]byte("a/")), {Start: k, End: []byte("a0")}, {Start: k, End: key()}}[r.IntN(3)]
			if r.IntN(8) == 0 {
				span = []txn.Span{{}, {Start: k}, {End: k}}[r.IntN(3)]
			}
			span.Limit, span.Reverse = []int{0, 0, -1, 1, 3, 40}[r.IntN(6)], r.IntN(2) == 0
			for record := range tx.Scan(keyspace(), span) {
				see(record.Key, record.Value)
				if depth == 0 && r.IntN(15) == 0 {
					access(1)
				}
				if rarely() {
					break
				}
			}
		}
	}
	for range r.IntN(14) {
		access(0)
	}
	if r.IntN(20) == 0 { // more than a run at home may write, and sometimes more than any transaction may
		for i := range 3 + r.IntN(3) {
			_ = tx.Put(s.Keyspace, fmt.Append(nil, "a/large", i), make([]byte, 450<<10))
		}
		for i := range 5 {
			_ = tx.Delete(s.Keyspace, fmt.Append(nil, "a/large", i))
		}
	}
	udf.Logf(ctx, "seed %d", s.Seed)
	sum := crc32.ChecksumIEEE([]byte(seen.String()))
	switch r.IntN(30) {
	case 0:
		return "", udf.Error(1, fmt.Sprint(sum))
	case 1:
		panic(sum)
	default:
		return fmt.Sprintf("%.2000s %d", seen.String(), sum), nil
	}
}

func startWithFunctions(t *testing.T, size int, functions ...udf.Function) (*testCluster, *client.DB) {
	registry, err := udf.NewRegistry(functions...)
	require.NoError(t, err)
	c := startCluster(t, size, func(o *Options) { o.Functions = registry })
	return c, openClient(t, c.nodes())
}

// Rule T29: the same calls have the same results, errors, stored outcomes, effects and statistics on both paths.
func TestT29BothPathsAgree(t *testing.T) {
	t.Parallel()
	const calls = 150
	history := func(declare func(udf.Function) udf.Function) (all []string, stats procedure.Stats) {
		synctest.Test(t, func(t *testing.T) {
			c, db := startWithFunctions(t, 1, declare(udf.Procedure("p", randomAccesses,
				udf.Keyspaces("ordered", "hashed", "missing"), udf.ReadKeyspaces("default"))))
			ctx := t.Context()
			f := client.NewFunc[script, string]("p")
			group := client.GroupRule{Delimiter: '/', Depth: 1}
			require.NoError(t, db.CreateKeyspace(ctx, "ordered", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("a/"), []byte("m")}}))
			require.NoError(t, db.CreateKeyspace(ctx, "hashed", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 4, Group: group}))
			for _, name := range []string{"ordered", "hashed"} {
				ks := db.Keyspace(name)
				for _, key := range []string{"0", "z/0"} {
					_, err := ks.Put(ctx, []byte(key), []byte("1"))
					require.NoError(t, err)
				}
				for i := range 100 {
					_, err := ks.Put(ctx, fmt.Appendf(nil, "a/%02d", i), []byte("1"), client.TTL([]time.Duration{time.Millisecond, time.Hour, time.Hour}[i%3]))
					require.NoError(t, err)
				}
				time.Sleep(time.Second)
				for seed := range uint64(calls) {
					id, err := db.NewRequestID(ctx)
					require.NoError(t, err)
					for _, seed := range []uint64{seed, seed + 1} { // the retry must get the stored outcome
						result, err := f.Call(ctx, ks.Home([]byte("a/home")), script{seed, name}, client.WithRequestID(id))
						all = append(all, fmt.Sprintf("%s %d: %s %T %v", name, seed, result, err, err))
					}
				}
				for item, err := range ks.Scan(ctx, ks.All()) {
					require.NoError(t, err)
					all = append(all, fmt.Sprintf("%.20q=%q expires: %t", item.Key, item.Value, item.Expires != 0))
				}
			}
			usage, err := db.FunctionStats(ctx, "p")
			require.NoError(t, err)
			for _, u := range usage.Functions {
				all = append(all, fmt.Sprint(u.Calls, u.Errors, u.RecordsWritten, u.BytesWritten))
			}
			stats = c.nodes()[0].procedures.Stats()
		})
		return all, stats
	}
	inLoop, stats := history(func(f udf.Function) udf.Function { return f })
	require.Zero(t, stats.AtHome+stats.Left, "a native procedure has to opt in")
	atHome, stats := history(udf.Inline)
	t.Logf("%+v", stats)
	require.Greater(t, stats.AtHome, uint64(calls))
	require.Greater(t, stats.Left, uint64(calls/4))
	require.Len(t, atHome, len(inLoop))
	for i := range inLoop {
		require.Equal(t, inLoop[i], atHome[i])
	}
}

// Rule T29: the time limit of a call on a key is no limit of a procedure.
func TestT29ASlowRunIsRepeatedInTheLoop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, db := startWithFunctions(t, 1, udf.Inline(udf.Procedure("p", func(ctx context.Context, _ txn.Tx, _ any) (string, error) {
			select {
			case <-ctx.Done():
				return "", udf.Error(1, "interrupted")
			case <-time.After(time.Second):
				return "done", nil
			}
		}, udf.Keyspaces("default"))))
		got, err := client.NewFunc[any, string]("p").Call(t.Context(), db.Keyspace("default").Home([]byte("k")), nil)
		require.NoError(t, err)
		require.Equal(t, "done", got)
		require.Equal(t, procedure.Stats{Left: 1, InLoop: 1}, c.nodes()[0].procedures.Stats())
	})
}

// Rule T29: nor is the fuel of a call on a key.
func TestT29AGuestThatNeedsMoreFuelRunsInTheLoop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, db := startWithFunctions(t, 1)
		_, err := db.RegisterFunction(t.Context(), "spin", spinningGuest(udf.KindProcedure))
		require.NoError(t, err)
		for _, argument := range []string{"", "x"} {
			got, err := client.NewFunc[string, string]("spin", client.Raw).Call(t.Context(), db.Keyspace("default").Home([]byte("k")), argument)
			require.NoError(t, err)
			require.Equal(t, "s", got)
		}
		require.Equal(t, procedure.Stats{AtHome: 1, Left: 1, InLoop: 1}, c.nodes()[0].procedures.Stats())
	})
}

// Rule T29: nor is it a limit of a view. The fuel of the dropped run counts, but its error does not.
func TestT29AViewThatNeedsMoreFuelLeavesItsWorker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const workerFuel = 30_000_000
		c, db := startWithFunctions(t, 1)
		_, err := db.RegisterFunction(t.Context(), "spin", spinningGuest(udf.KindView))
		require.NoError(t, err)
		spin := client.NewFunc[string, string]("spin", client.Raw)
		stats := func() *locuspb.FunctionStats {
			return c.nodes()[0].functions.State(&locuspb.FunctionStateRequest{Name: "spin"}).Stats[0]
		}

		var fuel uint64
		for _, target := range []client.Target{db, db.Keyspace("default").Home([]byte("k"))} {
			got, err := spin.Do(t.Context(), target, "x")
			require.NoError(t, err)
			require.Equal(t, "s", got.Value)
			fuel += workerFuel + got.Fuel
		}
		require.Equal(t, fuel, stats().Fuel)
		require.EqualValues(t, 2, stats().Calls)
		require.Empty(t, stats().Errors)
		require.Empty(t, stats().LeftHome)

		// Once that is the view's habit, it skips the workers.
		for range 16 {
			fuel = stats().Fuel
			_, err = spin.Call(t.Context(), db, "x")
			require.NoError(t, err)
		}
		got, err := spin.Do(t.Context(), db, "x")
		require.NoError(t, err)
		require.Equal(t, fuel+2*got.Fuel, stats().Fuel)
	})
}

// countIn adds 1 to the key k at home and in a keyspace, and returns the first sum.
func countIn(_ context.Context, tx txn.Tx, keyspace string) (string, error) {
	_ = tx.Add("default", []byte("k"), 1)
	sum, _, _ := tx.Get("default", []byte("k"))
	return string(sum), tx.Add(keyspace, []byte("total"), 1)
}

func TestOnlyAProcedureThatKeepsLeavingSkipsItsHome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, db := startWithFunctions(t, 1, udf.Inline(udf.Procedure("p", countIn, udf.Keyspaces("default", "away"))))
		require.NoError(t, db.CreateKeyspace(t.Context(), "away", client.KeyspaceOptions{}))
		calls := func(n, leaveEvery int) procedure.Stats {
			before := c.nodes()[0].procedures.Stats()
			for i := range n {
				keyspace := "default"
				if i%leaveEvery == leaveEvery-1 {
					keyspace = "away"
				}
				_, err := client.NewFunc[string, string]("p").Call(t.Context(), db.Keyspace("default").Home([]byte("k")), keyspace)
				require.NoError(t, err)
			}
			s := c.nodes()[0].procedures.Stats()
			return procedure.Stats{AtHome: s.AtHome - before.AtHome, Left: s.Left - before.Left, InLoop: s.InLoop - before.InLoop}
		}
		require.Equal(t, procedure.Stats{AtHome: 120, Left: 20, InLoop: 20}, calls(140, 7))
		require.Equal(t, procedure.Stats{Left: 15 + 1, InLoop: 100}, calls(100, 1))
		require.Greater(t, calls(100, 1000).AtHome, uint64(50), "it returns home")
	})
}

// Rules T24 and T28: copies of calls on both paths take effect once, and in one order, while the home splits and moves.
func TestT28CallsOnBothPathsCommitOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const callers, each = 8, 15
		c, db := startWithFunctions(t, 3, udf.Inline(udf.Procedure("p", countIn, udf.Keyspaces("default", "away"))))
		ctx, ks := t.Context(), db.Keyspace("default")
		require.NoError(t, db.CreateKeyspace(ctx, "away", client.KeyspaceOptions{}))
		var (
			all     errgroup.Group
			results [callers*each + 1]atomic.Pointer[client.RequestID]
		)
		call := func(id client.RequestID, keyspace string) error {
			sum, err := client.NewFunc[string, string]("p").Call(ctx, ks.Home([]byte("k")), keyspace, client.WithRequestID(id))
			var n int
			_, _ = fmt.Sscan(sum, &n)
			if err != nil || n >= len(results) {
				return fmt.Errorf("sum %d: %v", n, err)
			}
			if other := results[n].Swap(&id); other != nil && *other != id {
				return fmt.Errorf("two calls have counted to %d", n)
			}
			return nil
		}
		// The copy that arrives first decides the path of a call. Only pairs of equal copies make sure that both paths are taken.
		pairs := [][2]string{{"away", "default"}, {"default", "default"}, {"away", "away"}}
		for caller := range callers {
			all.Go(func() error {
				for i := range each {
					id, err := db.NewRequestID(ctx)
					if err != nil {
						return err
					}
					copies := pairs[(caller+i)%len(pairs)]
					all.Go(func() error { return call(id, copies[0]) })
					if err := call(id, copies[1]); err != nil {
						return err
					}
					time.Sleep(20 * time.Millisecond)
				}
				return nil
			})
		}
		for _, at := range []string{"b", "c"} {
			time.Sleep(60 * time.Millisecond)
			_, err := ks.Split(ctx, []byte(at))
			require.NoError(t, err)
			eventually(t, "the lease moves", func() bool {
				ranges, err := ks.Ranges(ctx)
				require.NoError(t, err)
				r := ranges[len(ranges)-1]
				return db.TransferRange(ctx, r.ID, r.Leaseholder%3+1) == nil
			})
		}
		require.NoError(t, all.Wait())
		require.Equal(t, fmt.Sprint(callers*each), valuesOf(t, ks)["k"])
		var atHome, left uint64
		for _, n := range c.nodes() {
			atHome, left = atHome+n.procedures.Stats().AtHome, left+n.procedures.Stats().Left
		}
		require.NotZero(t, atHome)
		require.NotZero(t, left)
	})
}
