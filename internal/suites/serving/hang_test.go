//go:build integration

package serving

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// hang makes a node answer nothing, without closing its connections.
func hang(c *locustest.Cluster, n *locustest.Node) {
	c.Partition(n)
	c.ClientLink(n).Cut()
}

// clientOf returns a client that connects to one node only, and reaches the others through it.
func clientOf(t *testing.T, c *locustest.Cluster, n *locustest.Node) *client.DB {
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if address != n.Options.Listen {
			return nil, syscall.ECONNREFUSED
		}
		return c.Dial(ctx, address)
	}
	db, err := client.Open(t.Context(), client.Options{Addrs: []string{n.Options.Listen}, Dial: dial})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// driverAndOthers returns the node of the placement driver, and the other nodes.
func driverAndOthers(t *testing.T, c *locustest.Cluster) (*locustest.Node, []*locustest.Node) {
	s, err := c.DB.Status(t.Context())
	require.NoError(t, err)
	i := slices.IndexFunc(c.Nodes, func(n *locustest.Node) bool { return n.Options.Listen == s.DriverAddress })
	require.NotEqual(t, -1, i)
	return c.Nodes[i], slices.Delete(slices.Clone(c.Nodes), i, i+1)
}

// One of four nodes has no replica of the system range, so Raft does not tell it of the new driver. Without rule L32
// it sends its heartbeats to the old one for 15 s, and is reported as suspect too.
func TestHungDriverIsTheOnlySuspect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(4))
		time.Sleep(3 * time.Second)
		driver, others := driverAndOthers(t, c)
		var dbs []*client.DB
		for _, n := range others {
			dbs = append(dbs, clientOf(t, c, n))
		}
		hang(c, driver)
		time.Sleep(8 * time.Second) // a new driver waits 5 s for reports before it answers
		for range 3 {
			for _, db := range dbs {
				s, err := db.Status(t.Context())
				require.NoError(t, err)
				require.Nil(t, s.LocalView)
				require.Equal(t, [2]uint64{3, 1}, [2]uint64{s.LiveNodes, s.SuspectNodes}, "live and suspect nodes")
			}
			time.Sleep(time.Second)
		}
	})
}

// Each request makes a healthy node call the one that hangs, which leads a range and runs the placement driver. Without
// rule L32 that call takes 15 s.
func TestRequestsLeaveAHungNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		name := load(t, c.Keyspace(t, string(key(10)), string(key(20))), 30).Name()
		driver, others := driverAndOthers(t, c)
		ranges, err := c.DB.Keyspace(name).Ranges(t.Context())
		require.NoError(t, err)
		for i, n := range []*locustest.Node{others[0], driver, others[1]} {
			require.NoError(t, c.DB.TransferRange(t.Context(), ranges[i].ID, client.StoreID(n.StoreID())))
		}
		db := clientOf(t, c, others[0])
		ks := db.Keyspace(name)
		requests := map[string]func(context.Context) error{
			"query": func(ctx context.Context) error {
				_, err := db.Query(ctx, ks.All(), client.Query{})
				return err
			},
			"pipeline": func(ctx context.Context) error {
				rows := 0
				for _, err := range db.QueryRows(ctx, ks.All(), client.Query{GroupBy: []string{"id"}}) {
					if err != nil {
						return err
					}
					rows++
				}
				assert.Equal(t, 30, rows)
				return nil
			},
		}
		all := func(limit time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			var wg sync.WaitGroup
			for what, request := range requests {
				wg.Go(func() { assert.NoError(t, request(ctx), what) })
			}
			wg.Wait()
		}
		all(time.Minute) // opens the connections
		hang(c, driver)
		all(4 * time.Second)
		all(time.Second)
	})
}

// Rows that a query has begun to deliver can't be computed again, so it waits for the node that has the rest.
func TestRowsOutlastAPausedNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const records = 400
		c := locustest.New(t, locustest.Nodes(3))
		ks := c.Keyspace(t)
		w := ks.BulkWriter(t.Context(), client.BulkOptions{})
		for i := range records { // more than the streams buffer
			require.NoError(t, w.Put(key(i), fmt.Appendf(nil, `{"id":%d,"text":"%0*d"}`, i, 64<<10, i)))
		}
		require.NoError(t, w.Close())
		_, others := driverAndOthers(t, c)
		ranges, err := ks.Ranges(t.Context())
		require.NoError(t, err)
		require.NoError(t, c.DB.TransferRange(t.Context(), ranges[0].ID, client.StoreID(others[1].StoreID())))
		db, rows := clientOf(t, c, others[0]), 0
		for _, err := range db.QueryRows(t.Context(), db.Keyspace(ks.Name()).All(), client.Query{Select: []string{"id", "text"}, By: "id"}) {
			require.NoError(t, err)
			rows++
			if rows == 1 {
				c.Partition(others[1])
				time.AfterFunc(4*time.Second, c.Heal)
			}
		}
		require.Equal(t, records, rows)
	})
}

// The nodes take turns as gateways. A query whose turn fell on the hung node would wait for its connection.
func TestQueriesPassOverAConnectionThatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		name := load(t, c.Keyspace(t), 30).Name()
		_, others := driverAndOthers(t, c)
		hang(c, others[1])
		time.Sleep(5 * time.Second) // for elections
		db, err := client.Open(t.Context(), client.Options{Addrs: []string{others[0].Options.Listen}, Dial: c.Dial, DirectOnly: true})
		require.NoError(t, err)
		defer db.Close()
		for range 6 {
			began := time.Now()
			_, err := db.Query(t.Context(), db.Keyspace(name).All(), client.Query{})
			require.NoError(t, err)
			require.Less(t, time.Since(began), time.Second)
		}
	})
}
