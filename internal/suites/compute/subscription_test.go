//go:build integration

package compute

import (
	"context"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// showing is the argument of the view show, which returns the values of Keys and of the last record with Prefix.
type showing struct {
	Keys   []string
	Prefix string
	Linger time.Duration // after the reads
}

func keysShown(keys ...string) showing { return showing{Keys: keys} }

var (
	show     = client.NewFunc[showing, string]("show")
	showView = udf.View("show", func(_ context.Context, tx txn.Reader, in showing) (string, error) {
		defer time.Sleep(in.Linger)
		var values []string
		for _, key := range in.Keys {
			value, _, err := tx.Get("live", []byte(key))
			if err != nil {
				return "", err
			}
			values = append(values, string(value))
		}
		span := txn.Prefix([]byte(in.Prefix))
		if in.Prefix != "" {
			span.Limit, span.Reverse = 1, true
			for r, err := range tx.Scan("live", span) {
				if err != nil {
					return "", err
				}
				values = append(values, string(r.Value))
			}
		}
		return strings.Join(values, " "), nil
	}, udf.Keyspaces("live"))
	liveRanges = client.KeyspaceOptions{SplitAt: [][]byte{[]byte("h"), []byte("p")}}
)

// live is a cluster with the view show and its keyspace.
type live struct {
	*locustest.Cluster
	t   *testing.T
	ctx context.Context
	ks  *client.Keyspace
}

func withLive(t *testing.T, test func(*testing.T, live), options ...locustest.Option) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, append(options, locustest.Functions(showView))...)
		ctx, cancel := context.WithTimeout(simnet.Context(t), 10*time.Minute)
		defer cancel()
		require.NoError(t, c.DB.CreateKeyspace(ctx, "live", liveRanges))
		require.NoError(t, c.WaitHealthy(ctx))
		test(t, live{c, t, ctx, c.DB.Keyspace("live")})
	})
}

func (l live) put(key string, value any, options ...client.WriteOption) {
	_, err := l.ks.Put(l.ctx, []byte(key), fmt.Append(nil, value), options...)
	require.NoError(l.t, err)
}

// metric returns the sum of a metric on some nodes, or on all.
func (l live) metric(name string, nodes ...*locustest.Node) (sum int) {
	if nodes == nil {
		nodes = l.Nodes
	}
	for _, n := range nodes {
		resp, err := simnet.HTTPClient(l.t).Get("http://" + n.HTTPAddr() + "/metrics")
		require.NoError(l.t, err)
		text, err := io.ReadAll(resp.Body)
		require.NoError(l.t, err)
		require.NoError(l.t, resp.Body.Close())
		value, err := strconv.Atoi(string(regexp.MustCompile(`\nlocus_` + name + ` (\d+)`).FindSubmatch(text)[1]))
		require.NoError(l.t, err)
		sum += value
	}
	return sum
}

// runsFor returns how many runs an action causes.
func (l live) runsFor(action func()) int {
	time.Sleep(time.Second)
	before := l.metric("subscription_runs_total")
	action()
	time.Sleep(time.Second)
	return l.metric("subscription_runs_total") - before
}

// viewer records the states of a subscription, and checks that they neither go back nor repeat.
type viewer struct {
	t      *testing.T
	stop   context.CancelFunc
	mu     sync.Mutex
	states []string
}

func (l live) subscribe(target client.Target, in showing) *viewer {
	ctx, stop := context.WithCancel(l.ctx)
	v := &viewer{t: l.t, stop: stop}
	var reader sync.WaitGroup
	l.t.Cleanup(reader.Wait)
	reader.Go(func() {
		var at client.Timestamp
		for r, err := range show.Subscribe(ctx, target, in) {
			if err != nil {
				r.Value = err.Error()
			} else {
				assert.GreaterOrEqual(l.t, r.Timestamp, at)
				at = r.Timestamp
			}
			assert.NotEqual(l.t, v.last(), r.Value)
			v.mu.Lock()
			v.states = append(v.states, r.Value)
			v.mu.Unlock()
		}
	})
	return v
}

func (v *viewer) all() []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.states)
}

func (v *viewer) last() string {
	if all := v.all(); len(all) > 0 {
		return all[len(all)-1]
	}
	return "no state"
}

// reaches waits until the last state matches a regular expression.
func (v *viewer) reaches(pattern string) *viewer {
	v.t.Helper()
	want := regexp.MustCompile("^" + pattern + "$")
	for end := time.Now().Add(time.Minute); !want.MatchString(v.last()) && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
	}
	require.Regexp(v.t, want, v.last())
	return v
}

func TestW10AWriteDuringTheRun(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		l.subscribe(l.DB, keysShown("a", "c")).reaches(" ") // its feed passes the write
		slow := l.subscribe(l.DB, showing{Keys: []string{"b"}, Linger: time.Second})
		time.Sleep(time.Second / 2)
		l.put("b", 1)
		require.Equal(t, []string{"", "1"}, slow.reaches("1").all())
	})
}

func TestW11ALateSubscriber(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		in := showing{Keys: []string{"b"}, Linger: time.Second / 2}
		early := l.subscribe(l.DB, in)
		time.Sleep(in.Linger / 2)
		l.put("b", 1)
		late := l.subscribe(l.DB, in)
		require.Equal(t, []string{"1"}, late.reaches("1").all())
		require.Equal(t, 1, l.runsFor(func() { l.put("b", 2) }), "equal subscriptions share a run")
		early.reaches("2").stop()
		l.put("b", 3)
		late.reaches("3")
	})
}

// The writes stop shortly after each fault, so that no later one makes up for a change that was missed.
func TestW10SubscriptionsConverge(t *testing.T) {
	shortHistory := locustest.Configure(func(_ int, o *server.Options) { o.Retention = 2 * time.Second })
	withLive(t, func(t *testing.T, l live) {
		rng := rand.New(rand.NewPCG(1, 2))
		var arguments []showing
		var viewers []*viewer
		for i := range 24 {
			in := keysShown(fmt.Sprint("a", i%8), fmt.Sprint("z", i%8))
			in.Linger = time.Duration(i) * 3 * time.Millisecond
			target := []client.Target{l.DB, l.ks.Home([]byte("a"))}[i%2]
			arguments, viewers = append(arguments, in), append(viewers, l.subscribe(target, in).reaches(" "))
		}
		converge := func() {
			for i, v := range viewers {
				want, err := show.Call(l.ctx, l.DB, arguments[i])
				require.NoError(t, err)
				v.reaches(want)
			}
		}
		during := func(fault func()) {
			var writers sync.WaitGroup
			for i := range 8 {
				pause := time.Duration(rng.IntN(40)) * time.Millisecond
				writers.Go(func() {
					for range 4 {
						time.Sleep(pause)
						_, err := l.DB.Transact(l.ctx, func(tx *client.Tx) error {
							tx.Add(l.ks.Key(fmt.Append(nil, "a", i)), 1)
							tx.Add(l.ks.Key(fmt.Append(nil, "z", i)), 1)
							return nil
						})
						assert.NoError(t, err)
					}
				})
			}
			time.Sleep(30 * time.Millisecond)
			fault()
			writers.Wait()
			converge()
		}
		firstRange := func() client.RangeID {
			ranges, err := l.ks.Ranges(l.ctx)
			require.NoError(t, err)
			return ranges[0].ID
		}
		for i, n := range l.Nodes {
			during(func() {
				for _, key := range []string{fmt.Sprint("a", 2*i+1), fmt.Sprint("a", 2*i+2), fmt.Sprint("z", 2*i+1)} {
					_, err := l.ks.Split(l.ctx, []byte(key))
					require.NoError(t, err)
				}
			})
			during(func() { require.NoError(t, l.DB.TransferRange(l.ctx, firstRange(), client.StoreID(n.StoreID()))) })
			during(n.Crash)
			require.NoError(t, n.Restart(l.ctx))
			require.NoError(t, l.WaitHealthy(l.ctx))
		}
		require.Eventually(t, func() bool { return l.DB.MergeRange(l.ctx, firstRange()) == nil }, 2*time.Minute, time.Second)
		during(func() {})
		repository, err := backup.Open(filepath.Join(t.TempDir(), "backups"), backup.Options{})
		require.NoError(t, err)
		_, err = backup.Create(l.ctx, l.DB, repository, backup.CreateOptions{Init: true})
		require.NoError(t, err)
		during(func() {})
		for _, v := range viewers {
			before := 0
			for _, state := range v.all()[1:] {
				var a, z int
				_, err := fmt.Sscan(state, &a, &z)
				require.True(t, err == nil && a == z && a > before, "%q follows %d", state, before)
				before = a
			}
		}
		_, err = backup.Restore(l.ctx, l.DB, repository, "", backup.RestoreOptions{Replace: true})
		require.NoError(t, err)
		converge()
		during(func() {})
	}, locustest.Nodes(3), shortHistory)
}

func TestASubscriptionLeavesItsNode(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		v := l.subscribe(l.DB, keysShown("a")).reaches("")
		for i, fault := range []func(*locustest.Node){
			func(n *locustest.Node) { l.ClientLink(n).Cut() },
			func(n *locustest.Node) { l.Partition(n) },
			func(n *locustest.Node) { require.NoError(t, l.DB.DrainNode(l.ctx, client.StoreID(n.StoreID()))) },
		} {
			n := l.Nodes[slices.IndexFunc(l.Nodes, func(n *locustest.Node) bool { return l.metric("subscriptions", n) == 1 })]
			began := time.Now()
			fault(n)
			l.put("a", i)
			v.reaches(fmt.Sprint(i))
			t.Log("fault", i, "delayed the result by", time.Since(began))
			l.Heal()
			l.ClientLink(n).Heal()
			time.Sleep(10 * time.Second)
			require.Zero(t, l.metric("subscriptions", n))
		}
	}, locustest.Nodes(3))
}

// A frozen node closes no connection, and the keepalive of gRPC takes 15 s to find that out.
func TestSubscriptionsLeaveASilentNodeSoon(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		var viewers []*viewer
		for range 9 {
			viewers = append(viewers, l.subscribe(l.DB, keysShown("a")).reaches(""))
		}
		require.Zero(t, l.runsFor(func() { time.Sleep(10 * time.Second) }), "they stay on nodes that answer")

		n := l.Nodes[slices.IndexFunc(l.Nodes, func(n *locustest.Node) bool { return l.metric("subscriptions", n) > 1 })]
		others := slices.DeleteFunc(slices.Clone(l.Nodes), func(other *locustest.Node) bool { return other == n })
		l.ClientLink(n).Cut()
		l.Partition(n)
		time.Sleep(3500 * time.Millisecond)
		require.Equal(t, len(viewers), l.metric("subscriptions", others...))

		l.put("a", "after")
		for _, v := range viewers {
			v.reaches("after")
		}
	}, locustest.Nodes(3))
}

// Without its lease, a node waits for the placement driver before it runs a registered function.
func TestASubscriptionLeavesANodeWithoutALease(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		module, err := os.ReadFile("../../../udf/wasm/testdata/tickets_c.wasm")
		require.NoError(t, err)
		_, err = l.DB.RegisterFunction(l.ctx, "read", module)
		require.NoError(t, err)
		seats := create(t, l.DB, "box:seats", `{"key":["tenant:string","seat:string"]}`)
		count := []byte(`{"op":"table.count","table":"box:seats"}`)
		next, stop := iter.Pull2(client.NewFunc[[]byte, []byte]("read", client.Raw).Subscribe(l.ctx, l.DB, count))
		defer stop()
		next()
		l.Partition(l.Nodes[slices.IndexFunc(l.Nodes, func(n *locustest.Node) bool { return l.metric("subscriptions", n) == 1 })])
		time.Sleep(10 * time.Second) // for the elections
		put(t, l.DB, seats, `{"tenant":"acme","seat":"A1"}`)
		r, err, _ := next()
		require.NoError(t, err)
		require.Equal(t, "1", string(r.Value))
	}, locustest.Nodes(3))
}

func TestWhatMakesASubscriptionRun(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		l.put("k/5", "five")
		v := l.subscribe(l.DB, showing{Prefix: "k/"}).reaches("five")
		require.Zero(t, l.runsFor(func() { l.put("k/4", "four") }), "the scan has ended before this key")
		require.Equal(t, 1, l.runsFor(func() { l.put("k/5", "five") }))
		l.put("k/6", "six", client.TTL(time.Second))
		require.Equal(t, []string{"five", "six", "five"}, v.reaches("six").reaches("five").all())

		var many showing
		for i := range 700 {
			many.Keys = append(many.Keys, fmt.Sprint("b", i))
		}
		wide := l.subscribe(l.DB, many).reaches(" +")
		l.put("b345", "x")
		wide.reaches(" +x +").stop()

		require.NoError(t, l.DB.DropKeyspace(l.ctx, "live"))
		v.reaches(".*does not exist.*")
		require.Less(t, l.runsFor(func() { time.Sleep(5 * time.Minute) }), 12, "a failure is tried again ever more rarely")
		require.NoError(t, l.DB.CreateKeyspace(l.ctx, "live", client.KeyspaceOptions{}))
		l.put("k/1", "one")
		v.reaches("one")
	})
}

func TestASlowSubscriberSkipsStates(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		next, stop := iter.Pull2(show.Subscribe(l.ctx, l.DB, keysShown("a")))
		defer stop()
		next()
		quick, began := l.subscribe(l.DB, keysShown("a")), time.Now()
		runs := l.runsFor(func() {
			for i := range 500 {
				l.put("a", i)
			}
		})
		require.Less(t, runs, int(time.Since(began)/(20*time.Millisecond)), "the runs for a hot key are paced")
		require.Greater(t, len(quick.reaches("499").all()), 3)
		r, err, _ := next()
		require.NoError(t, err)
		require.Equal(t, "499", r.Value)
	})
}

func TestSubscriptionsCountAgainstTheirUser(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		grant := client.Grant{Permission: client.PermissionExecute, Keyspace: "live", Function: "show"}
		ann, bob := l.User(t, "ann", grant), l.User(t, "bob", grant)
		_, err := l.DB.Auth().SetLimits(l.ctx, "ann", client.UserLimits{RequestsPerSecond: 2})
		require.NoError(t, err)
		limited, free := l.subscribe(ann, keysShown("a")).reaches(""), l.subscribe(bob, keysShown("a")).reaches("")
		for i := range 50 {
			l.put("a", i)
			time.Sleep(100 * time.Millisecond)
		}
		require.Less(t, len(limited.reaches("49").all()), 16)
		require.Len(t, free.reaches("49").all(), 51)

		// These are more streams than one connection to an earlier release allows.
		var last *viewer
		for range 4095 {
			last = l.subscribe(bob, keysShown("a"))
		}
		last.reaches("49")
		l.subscribe(bob, keysShown("a")).reaches(".*number of subscriptions.*")
		l.subscribe(ann, keysShown("a")).reaches("49")
	}, locustest.Permissions())
}

// threeSpans is the argument of the i-th of many subscriptions, which reads in all three ranges.
func threeSpans(i int) showing {
	return showing{Keys: []string{fmt.Sprint("a", i), fmt.Sprint("z", i)}, Prefix: fmt.Sprint("k", i, "/")}
}

func TestAThousandSubscriptions(t *testing.T) {
	withLive(t, func(t *testing.T, l live) {
		var viewers []*viewer
		for i := range 1000 {
			viewers = append(viewers, l.subscribe(l.DB, threeSpans(i)))
		}
		for _, v := range viewers {
			v.reaches(" ")
		}
		require.Zero(t, l.runsFor(func() {
			for i := range 100 {
				l.put(fmt.Sprint("a", i, "-unread"), i)
			}
		}))
		require.Equal(t, 1, l.runsFor(func() { l.put("k77/1", "x") }))
		viewers[77].reaches("  x")
		watches, err := l.DB.Activities(l.ctx, client.ActivityFilter{Kind: client.ActivityWatch})
		require.NoError(t, err)
		require.Empty(t, watches.Activities, "the feeds of the nodes are listed")

		time.Sleep(time.Minute) // until the leases are balanced
		entries := l.metric("propose_entries_total")
		require.Zero(t, l.runsFor(func() { time.Sleep(time.Minute) }))
		require.Equal(t, entries, l.metric("propose_entries_total"))
	}, locustest.Nodes(3))
}

// BenchmarkSubscriptionDelay reports the real time from the beginning of a write to the result of the one subscription
// that has read its key, among 1,000 on three nodes.
func BenchmarkSubscriptionDelay(b *testing.B) {
	const subscriptions = 1000
	ctx, db := b.Context(), locustest.New(b, locustest.Nodes(3), locustest.Functions(showView)).DB
	require.NoError(b, db.CreateKeyspace(ctx, "live", liveRanges))
	var awaits []func()
	for i := range subscriptions {
		next, stop := iter.Pull2(show.Subscribe(ctx, db, threeSpans(i)))
		defer stop()
		awaits = append(awaits, func() {
			_, err, _ := next()
			require.NoError(b, err)
		})
		awaits[i]()
	}
	var delays []time.Duration
	for b.Loop() {
		i, began := len(delays)%subscriptions, time.Now()
		_, err := db.Keyspace("live").Put(ctx, fmt.Append(nil, "a", i), fmt.Append(nil, len(delays)))
		require.NoError(b, err)
		awaits[i]()
		delays = append(delays, time.Since(began))
	}
	slices.Sort(delays)
	b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(delays[len(delays)*99/100].Seconds()*1000, "p99-ms")
}
