package client

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestCanceledBefore: the first operation of a DB whose context has ended already says only that. No node was asked, so
// the error must not blame one.
func TestCanceledBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, f := simnet.Context(t), newFake(t, 2)
		canceled, cancel := context.WithCancel(ctx)
		cancel()
		expired, expire := context.WithDeadline(ctx, time.Now().Add(-time.Second))
		defer expire()
		const late = "locus: deadline exceeded: no node completed the request before the context's deadline or, without one, within Options.Timeout"
		for name, addrs := range map[string][]string{"one address": {f.nodes[0].addr}, "two addresses": {f.nodes[0].addr, f.nodes[1].addr}} {
			for _, c := range []struct {
				ctx  context.Context
				want string
			}{{canceled, "context canceled"}, {expired, late}} {
				_, err := Open(c.ctx, Options{Addrs: addrs})
				require.EqualError(t, err, c.want, name)
				db := f.open(func(o *Options) { o.Addrs = addrs })
				_, err = db.Keyspace("default").Get(c.ctx, []byte("k"))
				require.EqualError(t, err, c.want, name)
				_, err = db.Status(c.ctx)
				require.EqualError(t, err, c.want, name)
				_, err = NewRangeFunc[any, int]("count").Run(c.ctx, db.Keyspace("default").All(), nil)
				require.EqualError(t, err, c.want, name)
			}
		}
	})
}

// TestCanceledWhileConnecting: a caller who gives up while the client connects is not told that the node took too long.
func TestCanceledWhileConnecting(t *testing.T) {
	for _, addrs := range [][]string{{"127.0.0.1:7400"}, {"127.0.0.1:7400", "127.0.0.1:7401"}} {
		canceled, cancel := context.WithCancel(ctx)
		_, err := Open(canceled, Options{Addrs: addrs, Dial: func(ctx context.Context, _ string) (net.Conn, error) { // connects to nothing
			cancel()
			<-ctx.Done()
			return nil, ctx.Err()
		}})
		require.EqualError(t, err, "context canceled")
	}
}
