//go:build integration

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// meteredConn counts the bytes that are written.
type meteredConn struct {
	net.Conn
	sent *atomic.Int64
}

func (c meteredConn) Write(b []byte) (int, error) {
	c.sent.Add(int64(len(b)))
	return c.Conn.Write(b)
}

// TestOneAddress: a client works wherever the advertised addresses lead, and uses them once they lead to their nodes.
func TestOneAddress(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c, other := locustest.New(t, locustest.Nodes(3)), locustest.New(t)
		addrs := c.Addrs()
		const entry = "balancer:7400"
		next := map[string]string{addrs[0]: addrs[1], addrs[1]: addrs[2], addrs[2]: addrs[0]}
		closed := freeAddress(t)
		for name, leadsTo := range map[string]func(context.Context, string) string{
			"a closed port":   func(context.Context, string) string { return closed },
			"a black hole":    func(ctx context.Context, _ string) string { <-ctx.Done(); return closed },
			"another cluster": func(context.Context, string) string { return other.Addrs()[0] },
			"another member":  func(_ context.Context, addr string) string { return next[addr] },
		} {
			simnet.Step(t, name, func(t *testing.T) {
				ctx := simnet.Context(t)
				wrong, repair := context.WithCancel(ctx)
				defer repair()
				var forwarded atomic.Int64
				db, err := client.Open(ctx, client.Options{Addrs: []string{entry}, Timeout: time.Minute, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
					if addr == entry {
						conn, err := c.Dial(ctx, addrs[1])
						return meteredConn{conn, &forwarded}, err
					}
					if wrong.Err() != nil {
						return c.Dial(ctx, addr)
					}
					conn, err := c.Dial(ctx, leadsTo(ctx, addr))
					if err == nil {
						context.AfterFunc(wrong, func() { _ = conn.Close() })
					}
					return conn, err
				}})
				require.NoError(t, err)
				defer func() { require.NoError(t, db.Close()) }()
				ks := db.Keyspace("default")
				key := []byte(name)
				value := bytes.Repeat([]byte(name), 10_000)
				putIsForwarded := func() bool {
					before := forwarded.Load()
					_, err := ks.Put(ctx, key, value)
					require.NoError(t, err)
					return forwarded.Load()-before >= int64(len(value))
				}
				require.True(t, putIsForwarded())
				for _, reader := range []*client.DB{db, c.DB} {
					item, err := reader.Keyspace("default").Get(ctx, key)
					require.NoError(t, err)
					require.Equal(t, value, item.Value)
				}
				repair()
				require.Eventually(t, func() bool { return !putIsForwarded() }, time.Minute, 200*time.Millisecond)
			})
		}
	})
}

// TestUnreachableAdvertisedAddress: commands work although not even the node itself can reach the address that it advertises.
func TestUnreachableAdvertisedAddress(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := map[string]string{"LOCUS_ADDR": freeAddress(t)}
		startWaiting(t, server.Options{Listen: env["LOCUS_ADDR"], Advertise: freeAddress(t)})()
		require.Zero(t, locus(t, env, "put", "k", "stored").code)
		require.Contains(t, locus(t, env, "get", "k").out, "stored")
	})
}

// TestTunnelLimits: a node forwards only to running members, and only as many connections as its memory allows.
func TestTunnelLimits(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		const limit = 384
		c := locustest.New(t, locustest.Nodes(3), locustest.Configure(func(_ int, o *server.Options) { o.Memory = limit * 2 << 20 }))
		conn, err := grpc.NewClient("passthrough:///"+c.Addrs()[0], grpc.WithContextDialer(c.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, c.DB.Close()) // it could have tunnels too
		open := func(ctx context.Context, store uint64) (failure string) {
			s, err := accesspb.NewAccessClient(conn).Tunnel(ctx)
			require.NoError(t, err)
			require.NoError(t, s.Send(&accesspb.TunnelRequest{StoreId: store}))
			m, err := s.Recv()
			if err != nil {
				return err.Error()
			}
			if m.Failure == "" {
				go keepOpen(s)
			}
			return m.Failure
		}
		require.Contains(t, open(t.Context(), 99), "not a member")

		require.NoError(t, c.Nodes[2].Stop(t.Context()))
		stranger, err := simnet.Machine(t).Listen(c.Nodes[2].Addr())
		require.NoError(t, err)
		defer stranger.Close()
		require.Contains(t, open(t.Context(), c.Nodes[2].StoreID()), "does not answer")

		held, release := context.WithCancel(t.Context())
		defer release()
		failure := ""
		for i := 0; i < 2*limit && failure == ""; i++ {
			failure = open(held, 1)
		}
		require.Contains(t, failure, fmt.Sprintf("the limit of %d forwarded connections", limit))
		release()
		require.Eventually(t, func() bool { return open(t.Context(), 1) == "" }, time.Minute, 100*time.Millisecond)
	})
}

// keepOpen speaks just enough HTTP/2 to keep a tunnel open until its context ends. The member closes a connection that
// has no handshake or has been silent for some seconds, which would free its place.
func keepOpen(s accesspb.Access_TunnelClient) {
	const (
		prefaceAndSettings = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
		windowUpdate       = "\x00\x00\x04\x08\x00\x00\x00\x00\x00" + "\x00\x00\x00\x01"
	)
	for data := prefaceAndSettings; s.Send(&accesspb.TunnelRequest{Data: []byte(data)}) == nil; data = windowUpdate {
		select {
		case <-s.Context().Done():
			return
		case <-time.After(5 * time.Second):
		}
	}
}
