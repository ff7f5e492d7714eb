package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestSilentNodes: nodes that accept a connection and send nothing, like a stopped process, delay a client only
// briefly while others answer. Without the short wait each of them would cost two seconds for every command of the
// command line.
func TestSilentNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		const silent = 6
		addrs := []string{f.nodes[0].addr} // the last that is asked
		for range silent {
			addrs = append(addrs, simnet.Listen(t).Addr().String())
		}
		begun := time.Now()
		f.open(func(o *Options) { o.Addrs, o.Timeout = addrs, time.Minute })
		require.Less(t, time.Since(begun), silent*transport.DialTimeout/2)
	})
}

// stillConn is a connection to a machine that can lose its power. From then on nothing arrives, not even the end of
// the connection.
type stillConn struct {
	net.Conn
	still *atomic.Bool
	ended context.Context
	end   context.CancelFunc
}

func (c stillConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.still.Load() {
		<-c.ended.Done()
	}
	return n, err
}

func (c stillConn) Close() error {
	c.end()
	return c.Conn.Close()
}

// TestSilentGateway: if the gateway of a run loses its power, the run continues on another node before gRPC notices
// the failure after 15 s. Later runs begin with other nodes.
func TestSilentGateway(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		var still atomic.Bool
		db := f.open(func(o *Options) {
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				c, err := simnet.Dial(t)(ctx, addr)
				if err != nil || addr != f.nodes[1].addr {
					return c, err
				}
				ended, end := context.WithCancel(context.Background())
				return stillConn{c, &still, ended, end}, nil
			}
		})
		ks := db.Keyspace("default")
		count := NewRangeFunc[struct{}, int]("count")
		// run returns when the client has last found the second node unresponsive.
		run := func(times int) time.Time {
			for range times {
				_, err := count.Run(ctx, ks.All(), struct{}{})
				require.NoError(t, err)
			}
			db.nodes.mu.Lock()
			defer db.nodes.mu.Unlock()
			return db.nodes.silent[f.nodes[1].addr]
		}
		run(4) // on both
		still.Store(true)
		noticed := run(2)
		require.NotZero(t, noticed, "the client's own check has found the failure")
		require.Equal(t, noticed, run(6), "no later run has waited for that node")
	})
}
