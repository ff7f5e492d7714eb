//go:build integration

package serving

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func leaseholder(t *testing.T, c *locustest.Cluster, ks *client.Keyspace) *locustest.Node {
	t.Helper()
	ranges, err := ks.Ranges(t.Context())
	require.NoError(t, err)
	i := slices.IndexFunc(c.Nodes, func(n *locustest.Node) bool { return n.StoreID() == uint64(ranges[0].Leaseholder) })
	require.NotEqual(t, -1, i)
	return c.Nodes[i]
}

// rangePerNode creates the keyspace "spread", in which Nodes[i] leads the range of nodeKey(i). Each such key is 0.
func rangePerNode(t *testing.T, c *locustest.Cluster, replicas int) *client.Keyspace {
	ctx, ks := t.Context(), c.DB.Keyspace("spread")
	o := client.KeyspaceOptions{SplitAt: [][]byte{nodeKey(1), nodeKey(2)}, Replicas: replicas}
	require.NoError(t, c.DB.CreateKeyspace(ctx, "spread", o))
	require.NoError(t, c.WaitHealthy(ctx))
	ranges, err := ks.Ranges(ctx)
	require.NoError(t, err)
	for i, r := range ranges {
		if replicas > 1 {
			require.NoError(t, c.DB.TransferRange(ctx, r.ID, client.StoreID(c.Nodes[i].StoreID())))
		}
		_, err := ks.Put(ctx, nodeKey(i), []byte("0"))
		require.NoError(t, err)
	}
	time.Sleep(2 * time.Second) // until all nodes know the leaseholders
	return ks
}

func nodeKey(i int) []byte { return []byte{'a' + byte(i)} }

// within fails unless f succeeds within a limit of fake time.
func within(t *testing.T, limit time.Duration, f func() error) {
	t.Helper()
	began := time.Now()
	require.NoError(t, f())
	require.Less(t, time.Since(began), limit)
}

func countAll(t *testing.T, db *client.DB, ks *client.Keyspace) func() error {
	return func() error {
		_, err := db.Query(t.Context(), ks.All(), client.Query{})
		return err
	}
}

// increment adds 1 to the keys of some nodes.
func increment(_ context.Context, tx txn.Tx, nodes []int) (int, error) {
	for _, i := range nodes {
		value, _, err := tx.Get("spread", nodeKey(i))
		if err != nil {
			return 0, err
		}
		n, _ := strconv.Atoi(string(value))
		if err := tx.Put("spread", nodeKey(i), []byte(strconv.Itoa(n+1))); err != nil {
			return 0, err
		}
	}
	return 0, nil
}

// framedStreams returns the gauge locus_framed_streams of a node.
func framedStreams(t *testing.T, c *locustest.Cluster, n *locustest.Node) int {
	t.Helper()
	web := simnet.HTTPClient(t)
	defer web.CloseIdleConnections()
	address := n.HTTPAddr()
	if !n.Options.Insecure {
		address = ":" + c.Token(t, "monitor") + "@" + address // the token is the password
	}
	resp, err := web.Get("http://" + address + "/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	streams, err := strconv.Atoi(string(regexp.MustCompile(`\nlocus_framed_streams (\d+)`).FindSubmatch(text)[1]))
	require.NoError(t, err)
	return streams
}

// onBothWires runs a test in fake time, once with new streams, and once with streams that have moved to
// side connections. The test calls prepare before each fault, with the nodes that take part in it.
func onBothWires(t *testing.T, test func(t *testing.T, prepare func(*locustest.Cluster, ...int))) {
	t.Run("grpc", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, func(*locustest.Cluster, ...int) {}) })
	})
	t.Run("frames", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			test(t, func(c *locustest.Cluster, nodes ...int) {
				ks := c.DB.Keyspace("spread")
				for range 40 {
					_, err := c.DB.Transact(t.Context(), func(tx *client.Tx) error {
						for _, i := range nodes {
							tx.Add(ks.Key(nodeKey(i)), 0)
						}
						return nil
					})
					require.NoError(t, err)
				}
				streams := 0
				for _, i := range nodes {
					streams += framedStreams(t, c, c.Nodes[i])
				}
				require.GreaterOrEqual(t, streams, 3*len(nodes), "two for Raft on each node, and one with the requests")
			})
		})
	})
}

// Rule L30, over TLS. The first cut falls into a commit. Each node is cut from each other in turn, so some of the cuts
// separate a node from the placement driver, and the second and third need the link that was cut before.
func TestOneLinkIsCut(t *testing.T) {
	t.Parallel()
	onBothWires(t, func(t *testing.T, prepare func(*locustest.Cluster, ...int)) {
		procedure := udf.Procedure("increment", increment, udf.Keyspaces("spread"))
		ctx, c := t.Context(), locustest.New(t, locustest.Nodes(3), locustest.Permissions(), locustest.Functions(procedure))
		ks := rangePerNode(t, c, 3)
		var want [3]int
		for _, pair := range [][]int{{1, 2}, {0, 1}, {2, 0}} {
			link := c.Link(c.Nodes[pair[0]], c.Nodes[pair[1]])
			transact := func() error {
				_, err := c.DB.Transact(ctx, func(tx *client.Tx) error {
					tx.Add(ks.Key(nodeKey(pair[0])), 1)
					tx.Add(ks.Key(nodeKey(pair[1])), 1)
					return nil
				})
				return err
			}
			call := func() error {
				_, err := client.NewFunc[[]int, int]("increment").Call(ctx, ks.Home(nodeKey(pair[0])), pair)
				return err
			}
			require.NoError(t, transact())
			require.NoError(t, call())
			prepare(c, pair...)
			link.Delay(10 * time.Millisecond)
			time.AfterFunc(15*time.Millisecond, link.Cut)
			within(t, 5*time.Second, transact)
			time.Sleep(8 * time.Second)
			within(t, time.Second, transact)
			within(t, time.Second, call)
			for range c.Nodes {
				within(t, 4*time.Second, countAll(t, c.DB, ks))
			}
			status, err := c.DB.Status(ctx)
			require.NoError(t, err)
			require.EqualValues(t, 3, status.LiveNodes)
			for _, i := range pair {
				want[i] += 5
				item, err := ks.Get(ctx, nodeKey(i))
				require.NoError(t, err)
				require.Equal(t, strconv.Itoa(want[i]), string(item.Value))
			}
			link.Heal()
			time.Sleep(4 * time.Second)
		}
	})
}

// Rule L31. The cut loses the response to a command that has taken effect.
func TestAClientLeavesASilentConnection(t *testing.T) {
	t.Parallel()
	onBothWires(t, func(t *testing.T, prepare func(*locustest.Cluster, ...int)) {
		ctx, c := t.Context(), locustest.New(t, locustest.Nodes(3))
		ks := rangePerNode(t, c, 3)
		for i, n := range c.Nodes {
			prepare(c, i)
			link := c.ClientLink(n)
			began := time.Now()
			link.Delay(10 * time.Millisecond)
			time.AfterFunc(19*time.Millisecond, link.Cut)
			within(t, 5*time.Second, func() error {
				_, err := c.DB.Transact(ctx, func(tx *client.Tx) error { tx.Add(ks.Key(nodeKey(i)), 1); return nil })
				return err
			})
			require.Greater(t, time.Since(began), time.Second, "the transaction did not use the link")
			link.Heal()
			time.Sleep(3 * time.Second)
			item, err := ks.Get(ctx, nodeKey(i))
			require.NoError(t, err)
			require.Equal(t, "1", string(item.Value))
		}
	})
}

// Rule L31. The second request makes the client abandon a side connection, on which its ping still waits.
func TestABusyClientLeavesASilentConnection(t *testing.T) {
	t.Parallel()
	onBothWires(t, func(t *testing.T, prepare func(*locustest.Cluster, ...int)) {
		c := locustest.New(t, locustest.Nodes(3))
		ks := rangePerNode(t, c, 3)
		prepare(c, 1)
		put := func() error {
			_, err := ks.Put(t.Context(), nodeKey(1), []byte("1"))
			return err
		}

		link := c.ClientLink(c.Nodes[1])
		link.Cut()
		defer link.Heal()
		second := make(chan error, 1)
		time.AfterFunc(2*time.Second, func() { second <- put() })
		within(t, 5*time.Second, func() error { return errors.Join(put(), <-second) })
	})
}

// Rule L31. Nodes[0] runs the placement driver at first.
func TestQueriesLeaveAnIsolatedGateway(t *testing.T) {
	t.Parallel()
	for _, isolated := range []int{0, 2} {
		t.Run(fmt.Sprint("node ", isolated), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := locustest.New(t, locustest.Nodes(3))
				ks := rangePerNode(t, c, 3)
				c.Partition(c.Nodes[isolated])
				defer c.Heal()
				time.Sleep(10 * time.Second)
				began := time.Now()
				for range 9 {
					require.NoError(t, countAll(t, c.DB, ks)())
				}
				require.Less(t, time.Since(began), 3*time.Second, "only one query waits for the isolated node")
			})
		})
	}
}

// Changing gateways must neither hide nor much delay the error of a span that no node can serve.
func TestAnUnavailableSpanStillFailsAQuery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		ks := rangePerNode(t, c, 1)
		c.Partition(leaseholder(t, c, ks))
		defer c.Heal()
		time.Sleep(10 * time.Second)
		for range c.Nodes {
			began := time.Now()
			require.ErrorAs(t, countAll(t, c.DB, ks)(), new(*client.SpanUnavailableError))
			require.Less(t, time.Since(began), 25*time.Second)
		}
	})
}
