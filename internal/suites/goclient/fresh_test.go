//go:build integration

package goclient

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/locustest"
)

// Transfers keep the sum of four keys in four ranges. The links differ, so the gets of one GetMany arrive at different
// times, and so do the clocks.
func TestC15GetManyShowsWholeTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		ks, names := c.Keyspace(t, "b", "c", "d"), keysOf("a", "b", "c", "d")
		for i, r := range must(ks.Ranges(ctx)) {
			require.NoError(t, c.DB.TransferRange(ctx, r.ID, client.StoreID(c.Nodes[i%3].StoreID())))
		}
		for i, n := range c.Nodes {
			c.ClientLink(n).Delay(time.Duration(1+20*i) * time.Millisecond)
			n.SetClockOffset(time.Duration(i) * 30 * time.Millisecond)
		}
		sum := func(items []client.Item) (sum int) {
			for _, item := range items {
				n, _ := strconv.Atoi(string(item.Value))
				sum += n
			}
			return sum
		}
		var wg sync.WaitGroup
		until := time.Now().Add(5 * time.Second)
		wg.Go(func() {
			for i := 0; time.Now().Before(until); i++ {
				assert.NoError(t, second(c.DB.Transact(ctx, func(tx *client.Tx) error {
					tx.Add(ks.Key(names[i%4]), 1)
					tx.Add(ks.Key(names[(i+1+i/4%3)%4]), -1)
					return nil
				})))
			}
		})
		for reader := range 4 {
			wg.Go(func() {
				for time.Sleep(time.Duration(7*reader) * time.Millisecond); time.Now().Before(until); {
					items, err := ks.GetMany(ctx, names)
					if !assert.NoError(t, err) || !assert.Zero(t, sum(items), "%v", items) {
						return
					}
				}
			})
		}
		wg.Wait()
	})
}

// The timestamp of a read-only transaction can be used for other reads, although its own ranges were idle for long.
func TestAReadOnlyTransactionHasARecentTimestamp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "m")
		must(putAll(n.DB, ks, "1", "a", "x"))
		time.Sleep(20 * time.Second)
		at := must(n.Transact(ctx, func(tx *client.Tx) error { return second(tx.GetMany(keyIn(ks, "a"), keyIn(ks, "x"))) }))
		require.WithinDuration(t, time.Now(), at.Time(), 2*time.Second)
	})
}

// withLoneRange returns three nodes with two keyspaces that have k=1. The only replica of far is on the node home.
func withLoneRange(t *testing.T) (c *locustest.Cluster, near, far *client.Keyspace, home int) {
	c = locustest.New(t, locustest.Nodes(3))
	near, far = c.Keyspace(t), c.DB.Keyspace("far")
	require.NoError(t, c.DB.CreateKeyspace(ctx, far.Name(), client.KeyspaceOptions{Replicas: 1}))
	must(near.Put(ctx, []byte("k"), []byte("1")))
	must(far.Put(ctx, []byte("k"), []byte("1")))
	require.NoError(t, c.WaitHealthy(ctx))
	for tries := 0; len(must(far.Ranges(ctx))[0].Replicas) > 1; tries++ {
		require.Less(t, tries, 60, "the range keeps its other replicas")
		time.Sleep(time.Second)
	}
	store := must(far.Ranges(ctx))[0].Replicas[0].Store
	return c, near, far, slices.IndexFunc(c.Nodes, func(n *locustest.Node) bool { return client.StoreID(n.StoreID()) == store })
}

// One node leads both ranges of a transaction, and its clock is fast. It is cut off before the others hear of the commit.
func TestC14AViewOutwaitsLostAnchors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, near, far, home := withLoneRange(t)
		anchor := c.Nodes[home]
		reader := must(client.Open(ctx, client.Options{Addrs: c.Addrs(), Dial: c.Dial}))
		defer reader.Close()
		key := keyIn(reader.Keyspace(near.Name()), "k")
		must(reader.View(ctx, func(tx *client.ReadTx) error { return second(tx.Get(key)) }))
		anchor.SetClockOffset(200 * time.Millisecond)
		for _, n := range c.Nodes {
			if n != anchor {
				c.Link(anchor, n).Delay(20 * time.Millisecond)
			}
		}
		require.NoError(t, c.DB.TransferRange(ctx, must(near.Ranges(ctx))[0].ID, client.StoreID(anchor.StoreID())))
		for _, value := range []string{"2", "3"} { // the first one warms up the routes
			time.Sleep(500 * time.Millisecond)
			must(c.DB.Transact(ctx, func(tx *client.Tx) error {
				tx.Put(keyIn(far, "k"), []byte(value))
				tx.Put(keyIn(near, "k"), []byte(value))
				return nil
			}))
		}
		c.Partition(anchor)
		c.ClientLink(anchor).Cut()
		require.NoError(t, reader.ViewAvailable(ctx, func(tx *client.ReadTx) error {
			c.Heal()
			require.Equal(t, "3", string(must(tx.Get(key)).Value))
			return nil
		}))
	})
}

func TestC14AViewNeedsOnlyTheRangesThatItReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, near, far, home := withLoneRange(t)
		read := func(ks *client.Keyspace) func(*client.ReadTx) error {
			return func(tx *client.ReadTx) error { return second(tx.Get(keyIn(ks, "k"))) }
		}

		other := c.Nodes[(home+1)%3]
		other.Crash()
		began := time.Now()
		must(c.DB.View(ctx, read(far)))
		require.Less(t, time.Since(began), 100*time.Millisecond, "a view waits for no election in ranges that it does not read")
		require.NoError(t, c.DB.ViewAvailable(ctx, read(far)))
		require.NoError(t, other.Restart(ctx))
		require.NoError(t, c.WaitHealthy(ctx))

		c.Nodes[home].Crash()
		require.NoError(t, c.DB.ViewAvailable(ctx, func(*client.ReadTx) error { return nil }))
		time.Sleep(3 * time.Second) // for elections
		ahead := client.WithToken(ctx, client.Token(hlc.FromTime(time.Now().Add(200*time.Millisecond))))
		require.NoError(t, c.DB.ViewAvailable(ahead, read(near)), "the stores' clocks are below the token")
		require.NoError(t, c.DB.ViewAvailable(ctx, read(near)))
		errorAs[*client.UnavailableError](t, c.DB.ViewAvailable(ctx, read(far)))
		errorAs[*client.UnavailableError](t, c.DB.ViewAvailable(ctx, func(tx *client.ReadTx) error {
			for range tx.Scan(far.All()) {
			}
			return nil
		}))
		short, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		require.Error(t, second(c.DB.View(short, read(near))), "its timestamp would not be fresh everywhere")
	})
}

// A scan of many ranges asks their leaseholders only while the stores' clocks leave a gap, which may have an anchor (rule
// T11). It waits for the stores in the gap once.
func TestAScanOfManyRangesAsksTheStores(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const ranges = 70
		c, _, _, home := withLoneRange(t)
		var edges [][]byte
		for i := 1; i < ranges; i++ {
			edges = append(edges, []byte{byte(i)})
		}
		require.NoError(t, c.DB.CreateKeyspace(ctx, "wide", client.KeyspaceOptions{SplitAt: edges}))
		require.NoError(t, c.WaitHealthy(ctx))
		wide := c.DB.Keyspace("wide")
		must(wide.Put(ctx, []byte("k"), nil))
		for _, r := range must(wide.Ranges(ctx)) {
			require.NoError(t, c.DB.TransferRange(ctx, r.ID, client.StoreID(c.Nodes[(home+1)%3].StoreID())))
		}
		scan := func() (requestsPerRange uint64, took time.Duration) {
			before := c.DB.Stats().Requests
			began := time.Now()
			records := 0
			for _, err := range wide.Scan(ctx, wide.All(), client.FreshSnapshot()) {
				require.NoError(t, err)
				records++
			}
			require.Equal(t, 1, records)
			return (c.DB.Stats().Requests - before) / ranges, time.Since(began)
		}
		scan() // for the routes
		time.Sleep(time.Second)
		requests, _ := scan()
		require.EqualValues(t, 1, requests)

		c.Partition(c.Nodes[home]) // so that it gets no leases
		c.ClientLink(c.Nodes[home]).Delay(time.Second)
		for _, within := range []time.Duration{600 * time.Millisecond, 100 * time.Millisecond, 100 * time.Millisecond} {
			requests, took := scan()
			require.EqualValues(t, 2, requests)
			require.Less(t, took, within)
			time.Sleep(6 * time.Second)
		}

		c.Heal()
		c.ClientLink(c.Nodes[home]).Delay(0)
		scan()
		time.Sleep(time.Second)
		requests, _ = scan()
		require.EqualValues(t, 1, requests)
	})
}

// The node of the old keyspace b hears of the rename late, and serves b while the new keyspace a is already served.
func TestO18ReadsWaitForARename(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		near, far := c.Nodes[0], c.Nodes[2]
		for _, name := range []string{"a", "b", "restored-a", "restored-b"} {
			require.NoError(t, c.DB.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
			must(putAll(c.DB, c.DB.Keyspace(name), strconv.Itoa(len(name)), "k"))
		}
		require.NoError(t, c.WaitHealthy(ctx))
		for name, n := range map[string]*locustest.Node{"a": near, "restored-a": near, "b": far, "restored-b": far} {
			id := must(c.DB.Keyspace(name).Ranges(ctx))[0].ID
			require.NoError(t, c.DB.TransferRange(ctx, id, client.StoreID(n.StoreID())))
		}
		c.Link(near, far).Delay(100 * time.Millisecond)
		c.Link(c.Nodes[1], far).Delay(100 * time.Millisecond)
		reader := must(client.Open(ctx, client.Options{Addrs: c.Addrs(), Dial: c.Dial}))
		defer reader.Close()
		a, b := reader.Keyspace("a"), reader.Keyspace("b")

		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			time.Sleep(time.Second)
			assert.NoError(t, second(c.DB.ReplaceKeyspaces(ctx,
				client.Rename{From: "restored-a", To: "a", Options: client.RenameOptions{Replace: must(a.Info(ctx)).ID}},
				client.Rename{From: "restored-b", To: "b", Options: client.RenameOptions{Replace: must(b.Info(ctx)).ID}})))
		})
		for tries, replaced := 0, false; !replaced; tries++ {
			require.Less(t, tries, 2000, "the keyspaces are not replaced")
			var items []client.Item
			must(reader.Transact(ctx, func(tx *client.Tx) (err error) {
				items, err = tx.GetMany(keyIn(a, "k"), keyIn(b, "k"))
				return err
			}))
			require.Equal(t, string(items[0].Value), string(items[1].Value))
			replaced = string(items[0].Value) != "1"
			time.Sleep(20 * time.Millisecond)
		}
	})
}
