//go:build integration

package server

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/udf"
)

// TestRememberedResults: a run reads only what was written to since the last run with the same argument, and its result
// is the one of a run that reads everything.
func TestRememberedResults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var read atomic.Int64 // records that the function was given
		count := udf.Aggregate[string, int, int]{
			Init: func(string) (int, error) { return 0, nil },
			Add: func(_ context.Context, n int, b udf.Batch) (int, error) {
				read.Add(int64(b.Len()))
				return n + b.Len(), nil
			},
			Merge:  func(a, b int) (int, error) { return a + b, nil },
			Result: func(n int) (int, error) { return n, nil },
		}
		chatty := count
		chatty.Add = func(ctx context.Context, n int, b udf.Batch) (int, error) {
			udf.Logf(ctx, "%d records", b.Len())
			return count.Add(ctx, n, b)
		}
		large := udf.Aggregate[string, []byte, int]{
			Init: func(string) ([]byte, error) { return nil, nil },
			Add: func(_ context.Context, acc []byte, b udf.Batch) ([]byte, error) {
				read.Add(int64(b.Len()))
				return append(acc, make([]byte, b.Len()*200)...), nil
			},
			Merge:  func(a, b []byte) ([]byte, error) { return append(a, b...), nil },
			Result: func(acc []byte) (int, error) { return len(acc) / 200, nil },
		}
		r, err := udf.NewRegistry(udf.Range("count", count, udf.Deterministic()), udf.Range("clock", count),
			udf.Range("chatty", chatty, udf.Deterministic()), udf.Range("large", large, udf.Deterministic()))
		require.NoError(t, err)
		o := testOptions(t, t.TempDir())
		o.Functions = r
		db := openClient(t, []*node{startNode(t, o)})
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		const records = 5000 // about 5 cells
		ks, _ := loadRecords(t, db, client.KeyspaceOptions{}, records)
		some := []byte("k02500")

		// run returns how many records the function was given, after a check of the result. On a busy machine an attempt on the
		// newest data may have been given up after it has read some of them.
		run := func(function, argument string, want int) int {
			t.Helper()
			read.Store(0)
			got, err := client.NewRangeFunc[string, int](function).Run(ctx, ks.All(), argument)
			require.NoError(t, err)
			require.Equal(t, want, got)
			return int(read.Load())
		}
		for _, function := range []string{"clock", "chatty", "large"} {
			run(function, "", records)
			require.GreaterOrEqual(t, run(function, "", records), records, "%s has to read everything again", function)
		}
		require.GreaterOrEqual(t, run("count", "", records), records)
		require.Zero(t, run("count", "", records))
		require.GreaterOrEqual(t, run("count", "another", records), records)

		_, err = ks.Delete(ctx, some)
		require.NoError(t, err)
		again := run("count", "", records-1)
		require.Positive(t, again)
		require.Less(t, again, records/2, "one cell was written to")
		require.Zero(t, run("count", "", records-1))

		var took []client.RangeAccount
		result, err := client.NewRangeFunc[string, int]("count").Do(ctx, ks.All(), "", client.Explain(nil, func(a []client.RangeAccount) { took = a }))
		require.NoError(t, err)
		require.Equal(t, records-1, result.Value)
		require.Len(t, took, 1)
		require.Equal(t, uint64(records-1), took[0].Records)
		require.Equal(t, uint64(records-1), took[0].Remembered)

		// Rule K5: the record has expired by the clock, and no entry of the log says so.
		const ttl = 50 * time.Millisecond
		for range 5 { // several short waits: before a range quiesces, it writes an entry, after which the log has the expiry
			_, err = ks.Put(ctx, some, []byte("v"), client.TTL(ttl))
			require.NoError(t, err)
			read.Store(0)
			_, err := client.NewRangeFunc[string, int]("count").Run(ctx, ks.All(), "")
			require.NoError(t, err)
			time.Sleep(ttl + 20*time.Millisecond)
			run("count", "", records-1)
		}
	})
}

// TestPartsWithoutRememberedResults: without a scan cache nothing is remembered, and parts end where enough was read.
func TestPartsWithoutRememberedResults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, err := udf.NewRegistry(udf.Range("keys", udf.Aggregate[any, int, int]{
			Init:   func(any) (int, error) { return 0, nil },
			Add:    func(_ context.Context, n int, b udf.Batch) (int, error) { return n + b.Len(), nil },
			Merge:  func(a, b int) (int, error) { return a + b, nil },
			Result: func(n int) (int, error) { return n, nil },
		}, udf.Deterministic()))
		require.NoError(t, err)
		o := testOptions(t, t.TempDir())
		o.Functions, o.ScanCacheBytes = r, -1
		n := startNode(t, o)
		loadRecords(t, openClient(t, []*node{n}), client.KeyspaceOptions{}, 3000)
		k, ok := n.cmap.Keyspace("s")
		require.True(t, ok)
		l, ok := n.cmap.Layout(ids.KeyspaceID(k.Id))
		require.True(t, ok)
		piece := n.cmap.Tile(l.All())[0]
		part := n.runner.Run(t.Context(), &locuspb.RunRangeRequest{
			Function: "keys", Argument: []byte("null"), Codec: locuspb.Codec_JSON, RangeId: uint64(piece.Route.Descriptor.ID),
			BoundsEpoch: piece.Route.Descriptor.Epoch.Bounds, Span: api.SpanToProto(piece.Span), Timestamp: uint64(n.clock.Now()), WorkBytes: rangerun.MinRemembered,
		})
		require.Nil(t, part.Error)
		require.NotEmpty(t, part.Resume)
		require.Less(t, part.Bytes, uint64(rangerun.MinRemembered+128<<10))
	})
}

// TestPartsOfRememberedResults: small remembered results share one answer, however many records they stand for. Large
// ones don't. Otherwise an accumulator could exceed a limit in the second run that it met in the first.
func TestPartsOfRememberedResults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		z := newSleepers(t, 20_000, map[string]sleeper{"small": {}, "large": {size: 56 << 10}})
		n := z.node
		k, ok := n.cmap.Keyspace("s")
		require.True(t, ok)
		l, ok := n.cmap.Layout(ids.KeyspaceID(k.Id))
		require.True(t, ok)
		piece := n.cmap.Tile(l.All())[0]
		answers := func(function string) (parts int, remembered uint64) {
			for span := piece.Span; ; parts++ {
				part := n.runner.Run(t.Context(), &locuspb.RunRangeRequest{
					Function: function, Argument: []byte(`""`), Codec: locuspb.Codec_JSON, RangeId: uint64(piece.Route.Descriptor.ID),
					BoundsEpoch: piece.Route.Descriptor.Epoch.Bounds, Span: api.SpanToProto(span), Timestamp: uint64(n.clock.Now()), WorkBytes: rangerun.MinRemembered,
				})
				require.Nil(t, part.Error)
				remembered += part.Remembered
				if len(part.Resume) == 0 {
					return parts + 1, remembered
				}
				span.Start = part.Resume
			}
		}
		for function, want := range map[string]int{"small": 1, "large": 2} { // 20 cells
			first, _ := answers(function)
			require.Greater(t, first, 15)
			again, remembered := answers(function)
			require.Equal(t, want, again, function)
			require.Greater(t, remembered, uint64(19_000), "%s: all but the last cell", function)
		}
	})
}

// TestFillingTheCacheIsNoLoad: if the first run over much data counted as load, the placement driver would move leases, and
// the second run would find nothing cached on the new leaseholders.
func TestFillingTheCacheIsNoLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newSleepers(t, 500, map[string]sleeper{"f": {sleep: time.Millisecond}}).node
		k, ok := n.cmap.Keyspace("s")
		require.True(t, ok)
		l, ok := n.cmap.Layout(ids.KeyspaceID(k.Id))
		require.True(t, ok)
		piece := n.cmap.Tile(l.All())[0]
		var now time.Time
		loads := load.NewTracker(load.DefaultMaxRequests, 1, load.DefaultMinBusy, func() time.Time { return now })
		runner := rangerun.New(n.store, n.clock, n.functions, loads, n.dispatcher.Layout)
		defer runner.Close()
		workAfter := func(argument string) time.Duration {
			d := piece.Route.Descriptor
			part := runner.Run(t.Context(), &locuspb.RunRangeRequest{
				Function: "f", Argument: []byte(argument), Codec: locuspb.Codec_JSON, RangeId: uint64(d.ID), BoundsEpoch: d.Epoch.Bounds,
				Span: api.SpanToProto(piece.Span), Timestamp: uint64(n.clock.Now()), WorkBytes: rangerun.MinRemembered,
			})
			require.Nil(t, part.Error)
			now = now.Add(time.Second)
			loads.RollWindow([]raftstore.RangeInfo{{Descriptor: d, Term: 1, Leaseholder: true}})
			route := api.Route{Descriptor: d, Term: 1}
			loads.Describe(&route, l)
			return route.Work
		}
		require.Zero(t, workAfter(`"cold"`))
		require.Positive(t, workAfter(`"on cached records"`))
	})
}

// sleeper is a range function that counts records. It sleeps for each batch, and its accumulator has an additional
// size.
type sleeper struct {
	sleep time.Duration
	size  int
}

// sleepers is a node with such functions and some records of 1 KiB.
type sleepers struct {
	t    *testing.T
	node *node
	ks   *client.Keyspace
	read atomic.Int64
}

func newSleepers(t *testing.T, records int, functions map[string]sleeper) *sleepers {
	z := &sleepers{t: t}
	count := func(b []byte) int { return int(binary.LittleEndian.Uint32(b)) }
	add := func(b []byte, n int) []byte {
		binary.LittleEndian.PutUint32(b, uint32(count(b)+n))
		return b
	}
	var list []udf.Function
	for name, f := range functions {
		list = append(list, udf.Range(name, udf.Aggregate[string, []byte, int]{
			Init: func(string) ([]byte, error) { return make([]byte, 4+f.size), nil },
			Add: func(_ context.Context, acc []byte, b udf.Batch) ([]byte, error) {
				z.read.Add(int64(b.Len()))
				time.Sleep(f.sleep)
				return add(acc, b.Len()), nil
			},
			Merge:  func(a, b []byte) ([]byte, error) { return add(a, count(b)), nil },
			Result: func(acc []byte) (int, error) { return count(acc), nil },
		}, udf.Deterministic()))
	}
	r, err := udf.NewRegistry(list...)
	require.NoError(t, err)
	o := testOptions(t, t.TempDir())
	o.Functions = r
	z.node = startNode(t, o)
	z.ks, _ = loadRecords(t, openClient(t, []*node{z.node}), client.KeyspaceOptions{}, records)
	return z
}

// run returns the number of records that the function was given.
func (z *sleepers) run(function, argument string) int {
	z.t.Helper()
	z.read.Store(0)
	_, err := client.NewRangeFunc[string, int](function).Run(z.t.Context(), z.ks.All(), argument)
	require.NoError(z.t, err)
	return int(z.read.Load())
}

// TestSlowFunctionsAndRememberedResults: a slow function does not cut the cells of others, and is remembered itself if
// it has done all in one go.
func TestSlowFunctionsAndRememberedResults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		z := newSleepers(t, 2500, map[string]sleeper{"slow": {sleep: 260 * time.Millisecond}, "table": {size: 5000}})
		z.run("table", "")
		require.Zero(t, z.run("table", ""))
		z.run("slow", "")
		require.Zero(t, z.run("table", ""))

		few := newSleepers(t, 50, map[string]sleeper{"slow": {sleep: 10 * time.Millisecond}})
		few.run("slow", "")
		require.Zero(t, few.run("slow", ""))
		_, err := few.ks.Put(t.Context(), []byte("k00010"), []byte("new"))
		require.NoError(t, err)
		require.Equal(t, 50, few.run("slow", ""))
		require.Zero(t, few.run("slow", ""), "one run is enough after a write to a small cell")
	})
}

// TestVerySlowFunctionsAreRemembered: in the time for one answer they read less than the smallest cell has.
func TestVerySlowFunctionsAreRemembered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		z := newSleepers(t, 1000, map[string]sleeper{"slow": {sleep: 100 * time.Millisecond}})
		z.run("slow", "")
		require.Zero(t, z.run("slow", ""))
	})
}

// TestASmallFirstCell: an accumulator that is large for a small cell says nothing about the cells behind it.
func TestASmallFirstCell(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		z := newSleepers(t, 5000, map[string]sleeper{"table": {size: 5000}})
		z.run("table", "")
		_, err := z.ks.Split(t.Context(), []byte("k02100"))
		require.NoError(t, err)
		z.run("table", "b")
		require.Less(t, z.run("table", "b"), 1000)
	})
}
