//go:build integration

package server

import (
	"context"
	"fmt"
	"iter"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/server/internal/dispatch"
)

// watched is a watcher whose changes a test takes one by one.
type watched struct {
	*client.Watcher
	t    *testing.T
	next func() (client.Change, error, bool)
}

func watchContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func startWatch(t *testing.T, ks *client.Keyspace, span client.Span, opts ...client.WatchOption) *watched {
	t.Helper()
	w, err := ks.Watch(watchContext(t), span, opts...)
	require.NoError(t, err)
	next, stop := iter.Pull2(w.Changes())
	t.Cleanup(func() { w.Close(); stop() })
	return &watched{w, t, next}
}

func (w *watched) change() client.Change {
	w.t.Helper()
	c, err, ok := w.next()
	require.NoError(w.t, err)
	require.True(w.t, ok)
	return c
}

// take returns the next changes, each as "kind key=value".
func (w *watched) take(n int) (out []string) {
	w.t.Helper()
	for range n {
		c := w.change()
		out = append(out, fmt.Sprintf("%s %s=%s", c.Kind, c.Key, c.Value))
	}
	return out
}

func mustPut(t *testing.T, ks *client.Keyspace, key, value string) client.Timestamp {
	t.Helper()
	at, err := ks.Put(watchContext(t), []byte(key), []byte(value))
	require.NoError(t, err)
	return at
}

// One watcher runs through splits, transfers, a crash and a restart. Another resumes after each change, so that it reads the
// engine. Both get each write once, in order.
func TestWatchAcrossSplitsTransfersAndARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		db, ctx := openClient(t, c.nodes()), watchContext(t)
		ks := db.Keyspace("default")
		ranges := func() []client.RangeInfo {
			all, err := ks.Ranges(ctx)
			require.NoError(t, err)
			return all
		}
		eventually(t, "three voters", func() bool {
			for _, n := range c.nodes() {
				for _, r := range n.store.Ranges() {
					if r.Descriptor == nil || len(r.Descriptor.Voters()) != 3 || r.Descriptor.Joint() {
						return false
					}
				}
			}
			return true
		})
		w := startWatch(t, ks, ks.All())
		position := w.Position()
		want := map[string][]client.Timestamp{}
		got := map[string][]client.Timestamp{}
		resumed := map[string][]client.Timestamp{}
		victim := c.nodes()[2]
		events := []func(){
			func() { _, err := ks.Split(ctx, []byte("c")); require.NoError(t, err) },
			func() { _, err := ks.Split(ctx, []byte("e")); require.NoError(t, err) },
			func() {
				for _, r := range ranges() {
					eventually(t, "a transfer", func() bool { return db.TransferRange(ctx, r.ID, client.StoreID(victim.ident.StoreID)) == nil })
				}
			},
			func() { c.set(victim.o.Data, nil); crash(t, victim) },
			func() { c.set(victim.o.Data, startNode(t, testOptions(t, victim.o.Data, c.nodes()[0].Addr()))) },
		}
		const letters = "abcdef"
		for _, event := range events {
			event()
			for _, k := range strings.Split(letters, "") {
				at, err := ks.Delete(ctx, []byte(k))
				require.NoError(t, err)
				want[k] = append(want[k], at, mustPut(t, ks, k, "v"))
			}
			for range 2 * len(letters) {
				x := w.change()
				got[string(x.Key)] = append(got[string(x.Key)], x.Timestamp)
			}
		}
		require.Equal(t, want, got)
		for range 2 * len(letters) * len(events) {
			w := startWatch(t, ks, ks.All(), client.Resume(position))
			x := w.change()
			w.Close()
			resumed[string(x.Key)], position = append(resumed[string(x.Key)], x.Timestamp), w.Position()
		}
		require.Equal(t, want, resumed)
	})
}

func TestWatchOnOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, t.TempDir()))
		db := openClient(t, []*node{n})
		create := func(t *testing.T, name string, o client.KeyspaceOptions) *client.Keyspace {
			require.NoError(t, db.CreateKeyspace(watchContext(t), name, o))
			return db.Keyspace(name)
		}

		simnet.Step(t, "hash keyspace", func(t *testing.T) {
			ks := create(t, "hashed", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 3})
			w, one := startWatch(t, ks, ks.All()), startWatch(t, ks, ks.All(), client.Where(`key == "k7"`))
			var want []string
			for i := range 20 {
				mustPut(t, ks, fmt.Sprint("k", i), "v")
				want = append(want, fmt.Sprintf("put k%d=v", i))
			}
			require.ElementsMatch(t, want, w.take(20))
			require.Equal(t, []string{"put k7=v"}, one.take(1))
		})

		simnet.Step(t, "empty values", func(t *testing.T) {
			ks := create(t, "empty", client.KeyspaceOptions{})
			from := mustPut(t, ks, "~", "")
			mustPut(t, ks, "old", "")
			mustPut(t, ks, "old", "v")
			live := startWatch(t, ks, ks.Prefix([]byte("new")), client.Previous())
			mustPut(t, ks, "new", "")
			mustPut(t, ks, "new", "v")
			for _, w := range []*watched{live, startWatch(t, ks, ks.Prefix([]byte("old")), client.Previous(), client.From(from))} {
				first, second := w.change(), w.change()
				require.Equal(t, [][]byte{{}, nil, []byte("v"), {}}, [][]byte{first.Value, first.Previous, second.Value, second.Previous})
			}
		})

		simnet.Step(t, "where", func(t *testing.T) {
			ks := create(t, "orders", client.KeyspaceOptions{})
			w := startWatch(t, ks, ks.All(), client.Where(`open == true`))
			for _, v := range []string{"no JSON", `{"open":true}`, `{"open":false}`, `{"open":1}`, `{"open":true}`, "{"} {
				mustPut(t, ks, "o", v)
			}
			require.Equal(t, []string{`put o={"open":true}`, "delete o=", `put o={"open":true}`, "delete o="}, w.take(4))
		})

		simnet.Step(t, "existing records and marks", func(t *testing.T) {
			ks := create(t, "idle", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}})
			mustPut(t, ks, "a", "1")
			mustPut(t, ks, "a", "2")
			last := mustPut(t, ks, "x", "1")
			w := startWatch(t, ks, ks.All(), client.Existing(), client.Resolved(100*time.Millisecond))
			require.ElementsMatch(t, []string{"put a=2", "put x=1"}, w.take(2))
			last--        // the first mark may be at the last write
			for range 3 { // they rise although nobody writes
				c := w.change()
				require.Equal(t, client.Mark, c.Kind)
				require.Greater(t, c.Timestamp, last)
				require.GreaterOrEqual(t, w.Position().Timestamp(), c.Timestamp)
				last = c.Timestamp
			}
		})

		simnet.Step(t, "dropped and replaced", func(t *testing.T) {
			ctx := watchContext(t)
			var all []*watched
			for _, name := range []string{"dropped", "replaced"} {
				ks := create(t, name, client.KeyspaceOptions{})
				mustPut(t, ks, "k", "v")
				all = append(all, startWatch(t, ks, ks.All()))
			}
			mustPut(t, create(t, "restored-1", client.KeyspaceOptions{}), "k", "other")
			old, err := db.Keyspace("replaced").Info(ctx)
			require.NoError(t, err)
			require.NoError(t, db.DropKeyspace(ctx, "dropped"))
			require.NoError(t, db.RenameKeyspace(ctx, "restored-1", "replaced", client.RenameOptions{Replace: old.ID}))
			ks, begin := db.Keyspace("replaced"), time.Now()
			mustPut(t, ks, "k", "later")
			for _, w := range all {
				_, err, _ := w.next()
				require.ErrorAs(t, err, new(*client.KeyspaceNotFoundError))
			}
			require.Less(t, time.Since(begin), 15*time.Second, "the requests have waited for their time to end")
			_, err = ks.Watch(ctx, ks.All(), client.Resume(all[1].Position()))
			require.ErrorContains(t, err, "dropped or replaced")
		})

		simnet.Step(t, "wrong arguments", func(t *testing.T) {
			ks, ctx := db.Keyspace("default"), watchContext(t)
			ofOthers := startWatch(t, ks, ks.Prefix([]byte("p"))).Position()
			for i, opt := range []client.WatchOption{
				client.From(0), client.Resolved(0), client.Hold(-1), client.Where(""), client.Where("a =="), client.Resume([]byte("x")),
				client.Resume(ofOthers),
			} {
				_, err := ks.Watch(ctx, ks.All(), opt)
				require.ErrorAs(t, err, new(*client.InvalidArgumentError), "option %d", i)
			}
			for i, span := range []client.Span{{}, db.Keyspace("other").All(), ks.Span([]byte("b"), []byte("a")), ks.Span([]byte("b"), []byte("b"))} {
				_, err := ks.Watch(ctx, span)
				require.ErrorAs(t, err, new(*client.InvalidArgumentError), "span %d", i)
			}
			_, err := ks.Watch(ctx, ks.All(), client.From(1<<63))
			require.ErrorAs(t, err, new(*client.ClockOffsetError))
			_, err = ks.Watch(ctx, ks.All(), client.From(1))
			require.ErrorAs(t, err, new(*client.TimestampUnavailableError))
			none := db.Keyspace("none")
			_, err = none.Watch(ctx, none.All())
			require.ErrorAs(t, err, new(*client.KeyspaceNotFoundError))
		})

		// There are more watchers than the client has room for operations, and than a stream has for ordinary requests.
		simnet.Step(t, "many watchers", func(t *testing.T) {
			watchers := testflag.Size(2*dispatch.StreamRequests, 10_000)
			ctx := watchContext(t)
			create(t, "many", client.KeyspaceOptions{})
			small, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{n.Addr()}, MaxInFlight: 100})
			require.NoError(t, err)
			defer small.Close()
			ks := small.Keyspace("many")
			mustPut(t, ks, "~", "")
			all, goroutines := make([]*client.Watcher, watchers), runtime.NumGoroutine()
			var starting errgroup.Group
			starting.SetLimit(32)
			for i := range all {
				starting.Go(func() (err error) {
					all[i], err = ks.Watch(ctx, ks.Prefix(fmt.Appendf(nil, "k%05d", i)))
					return err
				})
			}
			require.NoError(t, starting.Wait())
			// Each watcher needs a reader: a request is parked for message.MaxWait at most, and only a reader repeats it.
			type result struct {
				watcher int
				at      client.Timestamp
				err     error
			}
			results := make(chan result, watchers)
			var readers sync.WaitGroup
			t.Cleanup(readers.Wait)
			for i, w := range all {
				defer w.Close()
				readers.Go(func() {
					for c, err := range w.Changes() {
						results <- result{i, c.Timestamp, err}
						break
					}
				})
			}
			goroutines += watchers
			eventually(t, "all are parked", func() bool { return n.store.Watchers() >= watchers })
			require.Less(t, runtime.NumGoroutine(), goroutines+watchers/10)
			for i := 0; i < watchers; i += 200 {
				key := fmt.Sprintf("k%05d", i)
				at := mustPut(t, ks, key, "v")
				item, err := ks.Get(ctx, []byte(key))
				require.NoError(t, err)
				require.Equal(t, at, item.Timestamp)
				require.Equal(t, result{watcher: i, at: at}, <-results)
			}
		})
	})
}

// TestAPositionOfAnotherCluster: after a restore the ids of keyspaces may be the same. The watch would skip changes.
func TestAPositionOfAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b := streamNode(t).Keyspace("default"), streamNode(t).Keyspace("default")
		w, err := a.Watch(t.Context(), a.All())
		require.NoError(t, err)
		w.Close()
		_, err = b.Watch(t.Context(), b.All(), client.Resume(w.Position().Shorten(1)))
		require.ErrorContains(t, err, "another cluster")
	})
}
