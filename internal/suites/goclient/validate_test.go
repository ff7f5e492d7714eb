//go:build integration

package goclient

import (
	"context"
	"fmt"
	"iter"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/locustest"
)

// count returns the number of records that a scan yields, and its error.
func count(scan iter.Seq2[client.Item, error]) (n int, _ error) {
	for _, err := range scan {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// Each kind of write goes on without a pause, so that no read finds the same records twice unless it holds the writers.
func TestC25ReadsEndUnderConstantWrites(t *testing.T) {
	t.Parallel()
	few, many := keysOf("a0", "z0"), keysOf("a0", "z0")
	for i := range 1100 {
		many = append(many, fmt.Appendf(nil, "m%d", i))
	}
	side := func(writer int) string { return []string{"a", "z"}[writer%2] }
	for name, write := range map[string]func(db *client.DB, ks *client.Keyspace, writer, n int) error{
		"puts of the same keys": func(_ *client.DB, ks *client.Keyspace, writer, _ int) error {
			return second(ks.Put(ctx, []byte(side(writer)+"0"), nil))
		},
		"inserts that expire": func(_ *client.DB, ks *client.Keyspace, writer, n int) error {
			return second(ks.Put(ctx, fmt.Appendf(nil, "%s%d.%d", side(writer), n, writer), nil, client.TTL(200*time.Millisecond)))
		},
		"transactions": func(db *client.DB, ks *client.Keyspace, writer, n int) error {
			return second(putAll(db, ks, "", side(writer)+"0", fmt.Sprint(side(writer+1), n, ".", writer)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := locustest.New(t, locustest.Nodes(3))
				ks := c.Keyspace(t, "m")
				for i, n := range c.Nodes {
					c.ClientLink(n).Delay(5 * time.Millisecond)
					c.Link(n, c.Nodes[(i+1)%3]).Delay(2 * time.Millisecond)
				}
				var writes atomic.Int64
				var writers sync.WaitGroup
				defer writers.Wait()
				writing, stop := context.WithCancel(ctx)
				defer stop()
				for writer := range 8 {
					writers.Go(func() {
						time.Sleep(time.Duration(writer) * 2 * time.Millisecond)
						for n := 0; writing.Err() == nil && assert.NoError(t, write(c.DB, ks, writer, n)); n++ {
							writes.Add(1)
						}
					})
				}
				time.Sleep(300 * time.Millisecond)

				for name, read := range map[string]func() error{
					"GetMany":           func() error { return second(ks.GetMany(ctx, few)) },
					"a long GetMany":    func() error { return second(ks.GetMany(ctx, many)) },
					"FreshKeys":         func() error { return second(ks.FreshKeys(ctx, few)) },
					"a scan":            func() error { return second(count(ks.Scan(ctx, ks.All(), client.Linearizable()))) },
					"a scan with limit": func() error { return second(count(ks.Scan(ctx, ks.All(), client.Limit(250)))) },
				} {
					before := writes.Load()
					for range 3 {
						began := time.Now()
						require.NoError(t, read(), name)
						require.Less(t, time.Since(began), 500*time.Millisecond, name)
					}
					require.Greater(t, writes.Load(), before, "%s lets writers have their turn", name)
				}
			})
		})
	}
}

func TestC24SnapshotsRefuseToBeLinearizable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "m")
		must(putAll(n.DB, ks, "value", "a", "b", "c", "x", "y", "z"))
		linearizable, small := client.Linearizable(), client.PageBytes(1)
		refused := func(records int, err error) {
			t.Helper()
			require.Zero(t, records)
			require.Contains(t, errorAs[*client.InvalidArgumentError](t, err).Reason, "linearizable")
		}

		refused(count(ks.Scan(ctx, ks.All(), linearizable, small)))
		require.Equal(t, 6, must(count(ks.Scan(ctx, ks.All(), small))), "by default, a long scan is a snapshot")
		require.Equal(t, 6, must(count(ks.Scan(ctx, ks.All(), linearizable))))
		require.Equal(t, 3, must(count(ks.Scan(ctx, ks.Span(nil, []byte("m")), linearizable, small))), "one range")

		refused(0, second(n.Snapshot(ctx, linearizable)))
		refused(count(must(n.Snapshot(ctx)).Keyspace("a").Scan(ctx, ks.All(), linearizable)))
		refused(0, second(n.View(ctx, func(tx *client.ReadTx) error { return second(count(tx.Scan(ks.All(), linearizable))) })))
		must(n.Transact(ctx, func(tx *client.Tx) error { return second(count(tx.Scan(ks.All(), linearizable, small))) }))
	})
}

// valve holds back what a client sends to a node while it is shut.
type valve struct{ opened atomic.Pointer[chan struct{}] }

func (v *valve) shut() { v.opened.Store(new(make(chan struct{}))) }
func (v *valve) open() { close(*v.opened.Swap(nil)) }

// pass lets one round of requests through. REQUIRES: a round trip takes between 1 and 10 ms.
func pass(valves ...*valve) {
	for _, v := range valves {
		v.open()
	}
	time.Sleep(time.Millisecond)
	for _, v := range valves {
		v.shut()
	}
	time.Sleep(10 * time.Millisecond)
}

type valvedConn struct {
	net.Conn
	*valve
}

func (c valvedConn) Write(b []byte) (int, error) {
	if opened := c.opened.Load(); opened != nil {
		<-*opened
	}
	return c.Conn.Write(b)
}

// Other clients put a, set z to 1 and to 2, and delete a, so z is never 1 without a. The clocks contradict that order, and
// each read of a comes before its put or after its delete.
func TestC24ARecordThatComesAndGoes(t *testing.T) {
	t.Parallel()
	wanted := keysOf("a", "z")
	collect := func(scan iter.Seq2[client.Item, error]) (items []client.Item) {
		for item, err := range scan {
			items = append(items, must(item, err))
		}
		return items
	}
	for name, read := range map[string]func(*client.DB, *client.Keyspace) []client.Item{
		"scan":    func(_ *client.DB, ks *client.Keyspace) []client.Item { return collect(ks.Scan(ctx, ks.All())) },
		"GetMany": func(_ *client.DB, ks *client.Keyspace) []client.Item { return must(ks.GetMany(ctx, wanted)) },
		"FreshKeys": func(_ *client.DB, ks *client.Keyspace) []client.Item {
			return must(ks.GetMany(ctx, wanted, client.AtTimestamp(must(ks.FreshKeys(ctx, wanted)))))
		},
		"transaction": func(db *client.DB, ks *client.Keyspace) (items []client.Item) {
			must(db.Transact(ctx, func(tx *client.Tx) (err error) {
				items, err = tx.GetMany(keyIn(ks, "a"), keyIn(ks, "z"))
				return err
			}))
			return items
		},
		"scans in a transaction": func(db *client.DB, ks *client.Keyspace) (items []client.Item) {
			must(db.Transact(ctx, func(tx *client.Tx) error {
				items = collect(tx.Scan(ks.Span(nil, []byte("m"))))
				items = append(items, collect(tx.Scan(ks.Span([]byte("m"), nil)))...)
				return nil
			}))
			return items
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := locustest.New(t, locustest.Nodes(3))
				keyspace := c.Keyspace(t, "m").Name()
				fast, slow := c.Nodes[0], c.Nodes[2]
				nodeA, nodeZ := slow, fast
				if name == "scan" {
					nodeA, nodeZ = fast, slow
				}
				var toA, toZ valve
				valves := map[string]*valve{nodeA.Addr(): &toA, nodeZ.Addr(): &toZ, c.Nodes[1].Addr(): {}}
				open := func(dial func(context.Context, string) (net.Conn, error)) *client.DB {
					db := must(client.Open(ctx, client.Options{Addrs: c.Addrs(), Dial: dial}))
					t.Cleanup(func() { _ = db.Close() })
					return db
				}
				for i, r := range must(c.DB.Keyspace(keyspace).Ranges(ctx)) {
					to := []*locustest.Node{nodeA, nodeZ}[i]
					require.NoError(t, c.DB.TransferRange(ctx, r.ID, client.StoreID(to.StoreID())))
					c.ClientLink(to).Delay(time.Millisecond)
				}
				fast.SetClockOffset(200 * time.Millisecond)
				c.Link(fast, slow).Delay(150 * time.Millisecond)
				c.Link(c.Nodes[1], slow).Delay(100 * time.Millisecond)

				writerA, writerZ := open(c.Dial).Keyspace(keyspace), open(c.Dial).Keyspace(keyspace)
				db := open(func(ctx context.Context, addr string) (net.Conn, error) {
					conn, err := c.Dial(ctx, addr)
					return valvedConn{conn, valves[addr]}, err
				})
				a, z := wanted[0], wanted[1]
				ks := db.Keyspace(keyspace)
				read(db, ks) // it connects, and learns the routes
				must(writerA.Delete(ctx, a))
				must(writerZ.Put(ctx, z, []byte("0")))
				time.Sleep(300 * time.Millisecond)

				toA.shut()
				toZ.shut()
				result := make(chan []client.Item)
				go func() { result <- read(db, ks) }()
				synctest.Wait()
				first, second := []*valve{&toA}, []*valve{&toZ}
				if name == "scan" { // it takes its timestamp, and then reads, in both ranges at once
					first, second = []*valve{&toA, &toZ}, []*valve{&toA, &toZ}
				}
				pass(first...)
				must(writerA.Put(ctx, a, []byte("here")))
				must(writerZ.Put(ctx, z, []byte("1")))
				pass(second...)
				if name == "scan" {
					time.Sleep(300 * time.Millisecond)
				}
				if name == "scans in a transaction" { // it takes the timestamp of its check in both ranges
					pass(&toA, &toZ)
				} else {
					pass(&toZ)
				}
				must(writerZ.Put(ctx, z, []byte("2")))
				must(writerA.Delete(ctx, a))
				toA.open()
				toZ.open()

				state := map[string]string{}
				for _, item := range <-result {
					state[string(item.Key)] = string(item.Value)
				}
				require.False(t, state["z"] == "1" && state["a"] == "", "this state never existed")
			})
		})
	}
}

// keepWriting puts some keys without a pause until the returned function is called. That returns the longest wait of a put.
func keepWriting(t *testing.T, ks *client.Keyspace, names ...string) (stop func() time.Duration) {
	var writers sync.WaitGroup
	var stopped atomic.Bool
	longest := make([]time.Duration, 4*len(names))
	for i := range longest {
		writers.Go(func() {
			time.Sleep(time.Duration(i) * 7 * time.Millisecond)
			for began := time.Now(); !stopped.Load(); began = time.Now() {
				assert.NoError(t, second(ks.Put(ctx, []byte(names[i%len(names)]), nil)))
				longest[i] = max(longest[i], time.Since(began))
			}
		})
	}
	return func() time.Duration {
		stopped.Store(true)
		writers.Wait()
		return slices.Max(longest)
	}
}

func TestC25AUserWhoMayOnlyRead(t *testing.T) {
	t.Parallel()
	run := func(name string, oneWay time.Duration, f func(*testing.T, *locustest.Cluster, *client.Keyspace)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := locustest.New(t, locustest.Permissions())
				ks := c.Keyspace(t, "m")
				c.ClientLink(c.Nodes[0]).Delay(oneWay)
				f(t, c, ks)
			})
		})
	}
	reader := func(t *testing.T, c *locustest.Cluster, ks *client.Keyspace, prefixes ...string) *client.Keyspace {
		var grants []client.Grant
		for _, prefix := range prefixes {
			grants = append(grants, client.Grant{Permission: api.PermissionRead, Keyspace: ks.Name(), Prefix: []byte(prefix)})
		}
		return c.User(t, "reader", grants...).Keyspace(ks.Name())
	}

	run("scans from far away", 100*time.Millisecond, func(t *testing.T, c *locustest.Cluster, ks *client.Keyspace) {
		r := reader(t, c, ks, "")
		defer keepWriting(t, ks, "a", "z")()
		time.Sleep(time.Second)
		require.Equal(t, 2, must(count(r.Scan(ctx, r.All()))))
		require.Equal(t, 2, must(count(r.Scan(ctx, r.All(), client.Limit(5)))))
	})

	run("scans that overlap", 5*time.Millisecond, func(t *testing.T, c *locustest.Cluster, ks *client.Keyspace) {
		r := reader(t, c, ks, "")
		stop := keepWriting(t, ks, "a", "z")
		var scans sync.WaitGroup
		for i := range 200 {
			time.Sleep(10 * time.Millisecond)
			scans.Go(func() { assert.NoError(t, second(count(r.Scan(ctx, r.Span(fmt.Append(nil, i), nil))))) })
		}
		scans.Wait()
		require.Less(t, stop(), 200*time.Millisecond)
	})

	limited := func(t *testing.T, c *locustest.Cluster, ks *client.Keyspace, perSecond uint64) *client.Keyspace {
		r := reader(t, c, ks, "")
		must(c.DB.Auth().SetLimits(ctx, "reader", client.UserLimits{RequestsPerSecond: perSecond}))
		return r
	}

	run("gets at a rate limit", time.Millisecond, func(t *testing.T, c *locustest.Cluster, ks *client.Keyspace) {
		r := limited(t, c, ks, 100)
		names := []string{"a", "b", "c", "x", "y", "z"}
		wanted := lists.Map(names, func(name string) []byte { return []byte(name) })
		stop := keepWriting(t, ks, names...)
		var readers sync.WaitGroup
		for range 8 {
			readers.Go(func() {
				for range 4 {
					assert.NoError(t, second(r.GetMany(ctx, wanted)))
				}
			})
		}
		readers.Wait()
		require.Less(t, stop(), 100*time.Millisecond)
	})

	run("a scan at a rate limit", time.Millisecond, func(t *testing.T, c *locustest.Cluster, ks *client.Keyspace) {
		r := limited(t, c, ks, 3)
		defer keepWriting(t, ks, "a", "z")()
		time.Sleep(time.Second)
		for range 3 {
			require.Equal(t, 2, must(count(r.Scan(ctx, r.All()))))
		}
	})

	for _, prefixes := range [][]string{{"a/", "z/"}, {"a/", "c/", "z/"}} {
		run(fmt.Sprint("many keys in ", prefixes), 5*time.Millisecond, func(t *testing.T, c *locustest.Cluster, ks *client.Keyspace) {
			r := reader(t, c, ks, prefixes...)
			var many [][]byte
			for i := range 1200 {
				many = append(many, fmt.Append(nil, prefixes[i%len(prefixes)], i/len(prefixes)))
			}
			defer keepWriting(t, ks, "a/1", "z/1")()
			time.Sleep(100 * time.Millisecond)
			require.NoError(t, second(r.GetMany(ctx, many)))
		})
	}
}
