//go:build integration

package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf"
)

// keysOf is a range function whose accumulator is the keys that it has seen, in the order of the merges.
var keysOf = udf.Range("keys", udf.Aggregate[any, []string, []string]{
	Init: func(any) ([]string, error) { return nil, nil },
	Add: func(_ context.Context, acc []string, b udf.Batch) ([]string, error) {
		for key := range b.All() {
			acc = append(acc, string(key))
		}
		return acc, nil
	},
	Merge:  func(a, b []string) ([]string, error) { return append(a, b...), nil },
	Result: func(acc []string) ([]string, error) { return acc, nil },
})

// TestParts: a range is processed in parts, which are disjoint, in order and complete, in hash-partitioned keyspaces
// too. If a span ends right behind a key, its last part says that there is no more.
func TestParts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, err := udf.NewRegistry(keysOf, copyAll)
		require.NoError(t, err)
		o := testOptions(t, t.TempDir())
		o.Functions = r
		n := startNode(t, o)
		db := openClient(t, []*node{n})
		for name, options := range map[string]client.KeyspaceOptions{
			"range": {}, "hash": {Partition: client.PartitionHash, SplitInto: 1},
		} {
			simnet.Step(t, name, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
				defer cancel()
				ks, want := loadRecords(t, db, options, 400)
				defer func() { require.NoError(t, db.DropKeyspace(ctx, "s")) }()
				all, err := client.NewRangeFunc[any, []string]("keys").Run(ctx, ks.All(), nil)
				require.NoError(t, err)
				require.ElementsMatch(t, want, all)

				k, ok := n.cmap.Keyspace("s")
				require.True(t, ok)
				l, ok := n.cmap.Layout(ids.KeyspaceID(k.Id))
				require.True(t, ok)
				for _, stream := range []bool{false, true} {
					span := l.All()
					if l.Partition != keys.PartitionHash {
						span.End = append(l.Encode([]byte(want[len(want)-1])), 0)
					}
					piece := n.cmap.Tile(span)[0]
					require.True(t, piece.Span.Equal(span))
					var got []string
					parts := 0
					for {
						parts++
						req := &locuspb.RunRangeRequest{
							Function: "keys", Argument: []byte("null"), Codec: locuspb.Codec_JSON, RangeId: uint64(piece.Route.Descriptor.ID),
							BoundsEpoch: piece.Route.Descriptor.Epoch.Bounds, Span: api.SpanToProto(span), Timestamp: uint64(n.clock.Now()), WorkBytes: 1,
						}
						if stream {
							req.Function, req.PageBytes = "copy", 1<<20
						}
						resp := n.runner.Run(ctx, req)
						require.NoError(t, api.FromProto(resp.Error))
						require.Less(t, resp.Records, uint64(400), "a part is not all of it")
						if stream {
							for _, out := range resp.Outputs {
								key, _, _ := strings.Cut(strings.Trim(string(out), `"`), "=")
								got = append(got, key)
							}
						} else {
							var part []string
							require.NoError(t, json.Unmarshal(resp.Accumulator, &part))
							require.Len(t, part, int(resp.Records))
							got = append(got, part...)
						}
						if len(resp.Resume) == 0 {
							break
						}
						require.True(t, span.Contains(resp.Resume) && bytes.Compare(resp.Resume, span.Start) > 0)
						span.Start = resp.Resume
					}
					require.Equal(t, all, got)
					require.Greater(t, parts, 4)
				}
			})
		}
	})
}

// TestWaitingForASlot: a request's timeout bounds its work only. It waits for a slot for as long as its caller does.
func TestWaitingForASlot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, err := udf.NewRegistry(keysOf)
		require.NoError(t, err)
		o := testOptions(t, t.TempDir())
		o.Functions = r
		n := startNode(t, o)
		piece := n.cmap.Tile(defaultLayout.All())[0]
		eventually(t, "a range", func() bool {
			piece = n.cmap.Tile(defaultLayout.All())[0]
			return !piece.Hole() && piece.Route.Leaseholder != 0
		})
		request := func() *locuspb.RunRangeRequest {
			return &locuspb.RunRangeRequest{
				Function: "keys", Argument: []byte("null"), Codec: locuspb.Codec_JSON, RangeId: uint64(piece.Route.Descriptor.ID), TimeoutMs: 20_000,
				BoundsEpoch: piece.Route.Descriptor.Epoch.Bounds, Span: api.SpanToProto(piece.Span), Timestamp: uint64(n.clock.Now()), WorkBytes: 1,
			}
		}
		require.NoError(t, api.FromProto(n.runner.Run(context.Background(), request()).Error))
		for range cap(n.runner.Slots) {
			n.runner.Slots <- struct{}{}
		}
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		answers := make(chan *locuspb.RunRangeResponse, 2)
		ask := func(ctx context.Context) {
			req := request()
			req.TimeoutMs = 1
			answers <- n.runner.Run(ctx, req)
		}
		go ask(ctx)
		go ask(context.Background())
		select {
		case a := <-answers:
			t.Fatalf("a request did not wait: %v", a.Error)
		case <-time.After(50 * time.Millisecond): // a request that did not wait would fail after its timeout of 1 ms
		}
		cancel()
		require.ErrorIs(t, api.FromProto((<-answers).Error), context.Canceled)
		for range cap(n.runner.Slots) {
			<-n.runner.Slots
		}
		<-answers // it succeeds or fails, depending on its timeout of 1 ms
	})
}

// TestRunsTakeTurns: the many requests of one run delay another run by one part, and not by all of them.
func TestRunsTakeTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const part = time.Second
		r, err := udf.NewRegistry(keysOf, udf.MapOf("slow", func([]byte) (udf.MapBatch, error) {
			time.Sleep(part)
			return func(context.Context, []byte, func([]byte) error) error { return nil }, nil
		}))
		require.NoError(t, err)
		o := testOptions(t, t.TempDir())
		o.Functions = r
		n := startNode(t, o)
		eventually(t, "a range", func() bool { return n.cmap.Tile(defaultLayout.All())[0].Route.Leaseholder != 0 })
		piece, at := n.cmap.Tile(defaultLayout.All())[0], n.clock.Now()
		run := func(function string, pageBytes uint64) {
			assert.NoError(t, api.FromProto(n.runner.Run(t.Context(), &locuspb.RunRangeRequest{
				Function: function, Argument: []byte("null"), Codec: locuspb.Codec_JSON, RangeId: uint64(piece.Route.Descriptor.ID),
				BoundsEpoch: piece.Route.Descriptor.Epoch.Bounds, Span: api.SpanToProto(piece.Span), Timestamp: uint64(at), PageBytes: pageBytes,
			}).Error))
		}
		var slow sync.WaitGroup
		defer slow.Wait()
		for range 5 * cap(n.runner.Slots) {
			slow.Go(func() { run("slow", 1) })
		}
		time.Sleep(part / 2)
		began := time.Now()
		run("keys", 0)
		require.Less(t, time.Since(began), part)
	})
}

// TestNewest: a run whose caller does not ask for its timestamp writes nothing to the log, and sees what was
// acknowledged before. It does not see records that have expired by the clock, even if no entry of the log says so
// (rule C7). If it takes more than one part, all parts read at one timestamp, which can be read at again.
func TestNewest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, err := udf.NewRegistry(keysOf, udf.Range("picky", udf.Aggregate[any, int, int]{
			Init: func(any) (int, error) { return 0, nil },
			Add: func(_ context.Context, n int, b udf.Batch) (int, error) {
				for key := range b.All() {
					if string(key) == "bad" {
						return 0, errors.New("a bad record")
					}
					n++
				}
				return n, nil
			},
			Merge:  func(a, b int) (int, error) { return a + b, nil },
			Result: func(n int) (int, error) { return n, nil },
		}))
		require.NoError(t, err)
		o := testOptions(t, t.TempDir())
		o.Functions = r
		n := startNode(t, o)
		db := openClient(t, []*node{n})
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		ks, want := loadRecords(t, db, client.KeyspaceOptions{}, 400)
		put := func(_ client.Timestamp, err error) { t.Helper(); require.NoError(t, err) }
		run := client.NewRangeFunc[any, []string]("keys")
		seen := func() []string {
			t.Helper()
			got, err := run.Run(ctx, ks.All(), nil)
			require.NoError(t, err)
			return got
		}
		k, ok := n.cmap.Keyspace("s")
		require.True(t, ok)
		l, ok := n.cmap.Layout(ids.KeyspaceID(k.Id))
		require.True(t, ok)
		state := func() raftstore.RangeInfo {
			info, ok := n.store.Lookup(l.All().Start)
			require.True(t, ok)
			return info
		}
		require.Equal(t, want, seen())
		var before ids.Index
		eventually(t, "a run that writes nothing", func() bool { // the range itself writes an entry once, when it becomes idle
			before = state().Applied
			require.Equal(t, want, seen())
			return state().Applied == before
		})
		result, err := run.Do(ctx, ks.All(), nil)
		require.NoError(t, err)
		require.Greater(t, state().Applied, before, "a timestamp that can be read at again is closed")
		require.LessOrEqual(t, result.Timestamp, client.Timestamp(state().Closed))
		for i := range 20 {
			key := fmt.Sprintf("l%05d", i)
			put(ks.Put(ctx, []byte(key), []byte("v")))
			want = append(want, key)
			require.Equal(t, want, seen())
		}

		put(ks.Put(ctx, []byte("z"), []byte("v"), client.TTL(time.Hour)))
		before = state().Applied
		require.Equal(t, append(slices.Clone(want), "z"), seen())
		require.Equal(t, before, state().Applied, "the expiry is far away")
		picky := client.NewRangeFunc[any, int]("picky")
		const ttl = 50 * time.Millisecond
		_, err = ks.Delete(ctx, []byte("z"))
		require.NoError(t, err)
		for range 5 { // several short waits: before a range quiesces, it writes an entry, after which the log has the expiry
			put(ks.Put(ctx, []byte("bad"), []byte("v"), client.TTL(ttl)))
			time.Sleep(ttl + 20*time.Millisecond)
			count, err := picky.Run(ctx, ks.All(), nil)
			require.NoError(t, err, "the record that it fails on has expired")
			require.Equal(t, len(want), count)
			put(ks.Put(ctx, []byte("z"), []byte("v"), client.TTL(ttl)))
			time.Sleep(ttl + 20*time.Millisecond)
			require.Equal(t, want, seen())
		}

		piece := n.cmap.Tile(l.All())[0]
		req := &locuspb.RunRangeRequest{
			Function: "keys", Codec: locuspb.Codec_JSON, RangeId: uint64(piece.Route.Descriptor.ID), BoundsEpoch: piece.Route.Descriptor.Epoch.Bounds,
			Span: api.SpanToProto(piece.Span), WorkBytes: 1,
		}
		first := n.runner.Run(ctx, req)
		require.Nil(t, first.Error)
		require.NotEmpty(t, first.Resume)
		require.LessOrEqual(t, first.Timestamp, uint64(state().Closed))
		put(ks.Put(ctx, []byte("m"), []byte("later")))
		req.Timestamp = first.Timestamp
		req.WorkBytes = 0
		req.Span.Start = first.Resume
		rest := n.runner.Run(ctx, req)
		require.Nil(t, rest.Error)
		require.Equal(t, first.Timestamp, rest.Timestamp)
		require.Equal(t, uint64(len(want)), first.Records+rest.Records)
		for _, f := range n.functions.State(&locuspb.FunctionStateRequest{Name: "keys", ByRange: true}).Stats {
			require.Equal(t, f.RangeId == 0, f.Calls > 0, "the gateway counts runs; what was tried on the newest data and thrown away is no call")
		}
	})
}

// TestCancelReachesEveryRange: when the caller's context ends, or when the caller leaves the loop over a stream, the
// work on all leaseholders ends. The test logs how long that took. It covers functions that observe their context,
// and one that does not and needs a while for each batch.
func TestCancelReachesEveryRange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var deaf, calls atomic.Int64 // calls that are running, and that have begun, on all nodes
		work := func(ctx context.Context, listens bool) error {
			deaf.Add(1)
			defer deaf.Add(-1)
			calls.Add(1)
			if listens {
				<-ctx.Done()
				return ctx.Err()
			}
			time.Sleep(50 * time.Millisecond) // ignores ctx, as a native function may
			return nil
		}
		functions, err := udf.NewRegistry(
			udf.Range("fold", udf.Aggregate[bool, int, int]{
				Init:   func(listens bool) (int, error) { return 0, nil },
				Add:    func(ctx context.Context, n int, _ udf.Batch) (int, error) { return n, work(ctx, true) },
				Merge:  func(a, b int) (int, error) { return a + b, nil },
				Result: func(n int) (int, error) { return n, nil },
			}),
			udf.Range("deaf", udf.Aggregate[bool, int, int]{
				Init:   func(bool) (int, error) { return 0, nil },
				Add:    func(ctx context.Context, n int, _ udf.Batch) (int, error) { return n, work(ctx, false) },
				Merge:  func(a, b int) (int, error) { return a + b, nil },
				Result: func(n int) (int, error) { return n, nil },
			}),
			udf.Map("map", func(ctx context.Context, _ bool, b udf.Batch, _ func(string) error) error { return work(ctx, true) }),
		)
		require.NoError(t, err)
		c := startCluster(t, 3, func(o *Options) { o.Functions = functions })
		db := openClient(t, c.nodes())
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		eventually(t, "three replicas of everything", func() bool {
			s, err := db.Status(ctx)
			return err == nil && s.LiveNodes == 3 && s.UnderReplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3
		})
		var at [][]byte
		for i := range 5 {
			at = append(at, fmt.Appendf(nil, "k%05d", (i+1)*500))
		}
		ks, _ := loadRecords(t, db, client.KeyspaceOptions{SplitAt: at}, 3000)
		slots := func() (n int) {
			for _, node := range c.nodes() {
				n += takeSample(node).working
			}
			return n
		}
		leaders := func() (n int) {
			for _, node := range c.nodes() {
				if node.runner.Working() > 0 {
					n++
				}
			}
			return n
		}
		eventually(t, "leases on more than one node", func() bool {
			ranges, err := db.Ranges(ctx)
			require.NoError(t, err)
			by := map[client.StoreID]bool{}
			for _, r := range ranges {
				if r.Keyspace == "s" {
					by[r.Leaseholder] = true
				}
			}
			return len(by) == 3
		})
		for _, how := range []string{"fold", "deaf", "map"} {
			simnet.Step(t, how, func(t *testing.T) {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				var done sync.WaitGroup
				done.Go(func() {
					if how == "map" {
						for range client.NewRangeFunc[bool, string](how).Stream(ctx, ks.All(), true) {
						}
						return
					}
					_, err := client.NewRangeFunc[bool, int](how).Run(ctx, ks.All(), true)
					require.ErrorIs(t, err, context.Canceled)
				})
				eventually(t, "work on every node", func() bool { return leaders() == 3 && deaf.Load() > 0 })
				began := time.Now()
				cancel()
				eventually(t, "the end of all work", func() bool { return slots() == 0 && deaf.Load() == 0 })
				took := time.Since(began)
				done.Wait()
				after := calls.Load()
				require.Less(t, took, 100*time.Millisecond)
				require.Equal(t, after, calls.Load(), "nothing begins again")
			})
		}
	})
}

// TestRunSecrets: the keys of continuation tokens are created once for all nodes, and clients and functions can't
// read them.
func TestRunSecrets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 2)
		nodes := c.nodes()
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		first, ok := nodes[0].runKeys.Current(ctx)
		require.True(t, ok)
		second, ok := nodes[1].runKeys.Current(ctx)
		require.True(t, ok)
		require.Equal(t, first, second)
		require.Len(t, first.Secret, 32)
		again := rangerun.NewKeyring(nodes[1].system, nodes[1].clock, nodes[1].log)
		require.NoError(t, again.Create(ctx), "an existing key is not an error")
		_, ok, err := again.Find(ctx, first.ID+1)
		require.NoError(t, err)
		require.False(t, ok)
		third, ok := again.Current(ctx)
		require.True(t, ok)
		require.Equal(t, first, third, "and is not replaced")

		client := newTestClient(t, c.nodes)
		for name, span := range map[string]keys.Span{"key": keys.KeySpan(rangerun.RunKeysKey), "all": kvclient.SystemLayout.All(), "prefix": rangerun.SecretSpan} {
			_, err := client.do(span.Start, &locuspb.Request{Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: api.SpanToProto(span)}}})
			require.ErrorIs(t, err, api.ErrPermission, name)
			stream, err := client.locus(nodes[0]).Run(ctx, &locuspb.RunRequest{
				Function: "copy", Argument: []byte("null"), Codec: locuspb.Codec_JSON, Span: api.SpanToProto(span), Stream: true,
			})
			require.NoError(t, err)
			m, err := stream.Recv()
			require.NoError(t, err)
			require.ErrorIs(t, api.FromProto(m.Error), api.ErrPermission, name)
			resp := nodes[0].runner.Run(ctx, &locuspb.RunRangeRequest{Function: "copy", Codec: locuspb.Codec_JSON, Span: api.SpanToProto(span), PageBytes: 1})
			require.ErrorIs(t, api.FromProto(resp.Error), api.ErrPermission, name)
		}
		_, err = client.do(rangerun.RunKeysKey, &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: rangerun.RunKeysKey}}})
		require.ErrorIs(t, err, api.ErrPermission)
		_, _, err = client.get(kvclient.SystemLayout, "fn/")
		require.NoError(t, err, "the rest of the system keyspace can be read")
	})
}
