package locustest_test

import (
	"context"
	"io"
	"net"
	"regexp"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

func open(t *testing.T, c *locustest.Cluster, o client.Options) *client.DB {
	if o.Addrs == nil {
		o.Addrs = c.Addrs()
	}
	db, err := client.Open(simnet.Context(t), o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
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

// move writes the key "k" until the client's stream to a node has moved to a side connection.
func move(t *testing.T, c *locustest.Cluster, n *locustest.Node, ks *client.Keyspace) {
	t.Helper()
	before := framedStreams(t, c, n)
	for range 40 {
		put(t, ks, "v")
	}
	require.Greater(t, framedStreams(t, c, n), before)
}

// Rule U31.
func TestFramesAreCheckedAndCounted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), locustest.New(t, locustest.Permissions())
		name := c.Keyspace(t).Name()
		db := c.User(t, "ann", client.Grant{Permission: client.PermissionWrite, Keyspace: name, Prefix: []byte("k")})
		ks := db.Keyspace(name)
		move(t, c, c.Nodes[0], ks)

		requests := func() uint64 {
			list, err := c.DB.Activities(ctx, client.ActivityFilter{Owner: "ann", Kind: client.ActivityConnection})
			require.NoError(t, err)
			require.Len(t, list.Activities, 1, "a side connection is a part of its stream's connection")
			return list.Activities[0].Requests
		}
		counted, before := requests(), db.Stats()
		for range 100 {
			put(t, ks, string(make([]byte, 1000)))
		}
		require.GreaterOrEqual(t, requests()-counted, uint64(100))
		require.Greater(t, db.Stats().BytesSent-before.BytesSent, uint64(100*1000))
		require.Greater(t, db.Stats().BytesReceived-before.BytesReceived, uint64(100*20))

		_, err := ks.Put(ctx, []byte("other"), nil)
		require.ErrorIs(t, err, client.ErrPermission)
		require.Equal(t, 1, framedStreams(t, c, c.Nodes[0]))
	})
}

// lossyConn loses what is written to it once it is muted, as a firewall does that has forgotten the connection.
type lossyConn struct {
	net.Conn
	muted  atomic.Bool
	closed atomic.Bool
	// lastDelay, if set, mutes the connection when the next data arrives, and delays that data by so many nanoseconds.
	lastDelay atomic.Int64
}

func (c *lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if delay := c.lastDelay.Swap(0); delay > 0 {
		c.muted.Store(true)
		time.Sleep(time.Duration(delay))
	}
	return n, err
}

func (c *lossyConn) Write(p []byte) (int, error) {
	if c.muted.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *lossyConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

// lossyClient returns a client whose stream has moved, and the side connection.
func lossyClient(t *testing.T, c *locustest.Cluster, retry client.RetryOptions) (*client.Keyspace, *lossyConn) {
	name := c.Keyspace(t).Name()
	require.NoError(t, c.WaitHealthy(t.Context()))
	var newest atomic.Pointer[lossyConn]
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := c.Dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		lossy := &lossyConn{Conn: conn}
		newest.Store(lossy)
		return lossy, nil
	}
	ks := open(t, c, client.Options{Dial: dial, Retry: retry}).Keyspace(name)
	for range 40 {
		put(t, ks, "before")
	}
	return ks, newest.Load()
}

// putWithOneRetry checks that a put waits for about one attempt.
func putWithOneRetry(t *testing.T, ks *client.Keyspace, attempt time.Duration) {
	t.Helper()
	begin := time.Now()
	put(t, ks, "after")
	require.Greater(t, time.Since(begin), attempt/2, "the muted connection was not in use")
	require.Less(t, time.Since(begin), attempt+time.Second)
}

// Rule L31. The gRPC connection still works, so the client has no reason to look for another path. The other nodes can
// only redirect it to the one that it takes for silent.
func TestAClientLeavesASilentSideConnection(t *testing.T) {
	t.Parallel()
	for _, attempt := range []time.Duration{3 * time.Second, 500 * time.Millisecond} {
		t.Run(attempt.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ks, side := lossyClient(t, locustest.New(t, locustest.Nodes(3)), client.RetryOptions{Attempt: attempt})
				side.muted.Store(true)
				putWithOneRetry(t, ks, attempt)

				time.Sleep(time.Minute)
				require.True(t, side.closed.Load())
			})
		})
	}

	t.Run("one node", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := locustest.New(t)
			ks, side := lossyClient(t, c, client.RetryOptions{})
			require.Equal(t, 1, framedStreams(t, c, c.Nodes[0]))
			side.muted.Store(true)
			putWithOneRetry(t, ks, 3*time.Second)

			time.Sleep(time.Minute)
			require.Zero(t, framedStreams(t, c, c.Nodes[0]))
		})
	})

	t.Run("after a late response", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			ks, side := lossyClient(t, locustest.New(t, locustest.Nodes(3)), client.RetryOptions{})
			side.lastDelay.Store(int64(1300 * time.Millisecond))
			late := make(chan error, 1)
			go func() {
				_, err := ks.Put(t.Context(), []byte("late"), nil)
				late <- err
			}()
			time.Sleep(100 * time.Millisecond)
			putWithOneRetry(t, ks, 3*time.Second)
			require.NoError(t, <-late)
		})
	})
}
