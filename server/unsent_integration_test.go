//go:build integration

package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/rpc"
)

// Views do not wait for room, so their results are refused.
func TestU36ViewsOfAClientThatDoesNotRead(t *testing.T) {
	t.Parallel()
	withUnsentRig(t, func(t *testing.T, g *unsentRig) {
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		g.stall(ctx, t, 20, 120, func(ctx context.Context, db *client.DB) {
			_, _ = client.NewFunc[[]byte, []byte]("view", client.Raw).Call(ctx, db, nil)
		})
		time.Sleep(500 * time.Millisecond)
		held := g.unsent.Usage()[0].Used
		require.Greater(t, held, int64(10*longValue))
		require.Less(t, held, int64(90*longValue))
	})
}

func TestU36ManyClientsThatDoNotRead(t *testing.T) {
	t.Parallel()
	withUnsentRig(t, func(t *testing.T, g *unsentRig) {
		ctx, leave := context.WithCancel(t.Context())
		for range 30 {
			g.stall(ctx, t, 1, 100, getLong)
			require.LessOrEqual(t, g.unsent.Usage()[0].Used, g.unsent.Usage()[0].Max)
		}

		// This client has more to read than the whole budget, and is the same owner as the others.
		items, err := g.ks.GetMany(t.Context(), slices.Repeat([][]byte{longKey}, 300), client.Eventual())
		require.NoError(t, err)
		require.Len(t, items[299].Value, longValue)
		time.Sleep(2 * time.Second)
		require.LessOrEqual(t, g.unsent.Usage()[0].Used, g.unsent.Usage()[0].Max*3/8)

		leave()
		time.Sleep(time.Second)
		require.Zero(t, g.unsent.Usage()[0].Used)
	})
}

func TestU36HTTPClientsThatDoNotRead(t *testing.T) {
	t.Parallel()
	const name, clients = "bytes of unsent HTTP responses", 48
	withUnsentRig(t, func(t *testing.T, g *unsentRig) {
		// The result does not fit into the network's buffers, and the results of all clients not into the budget.
		var conns []net.Conn
		for range clients {
			c, err := simnet.Dial(t)(t.Context(), g.HTTPAddr())
			require.NoError(t, err)
			conns = append(conns, c)
			fmt.Fprint(c, "POST /v1/call/huge HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n",
				"Content-Type: application/octet-stream\r\nContent-Length: 0\r\n\r\n")
			time.Sleep(100 * time.Millisecond)
		}
		held := g.limit(name)
		require.Greater(t, held.Used, held.Max-2*hugeResult)
		require.LessOrEqual(t, held.Used, held.Max)

		n, _ := io.Copy(io.Discard, conns[0])
		assert.Less(t, n, int64(hugeResult), "the first client was disconnected")
		n, _ = io.Copy(io.Discard, conns[clients-1])
		assert.Greater(t, n, int64(hugeResult))

		for _, c := range conns {
			_ = c.Close()
		}
		time.Sleep(time.Second)
		require.Zero(t, g.limit(name).Used)
	})
}

// limit returns the use of one of the node's limits.
func (g *unsentRig) limit(name string) share.Usage {
	all := g.alerts.Limits()
	return all[slices.IndexFunc(all, func(u share.Usage) bool { return u.Name == name })]
}

// Clients that filled the budget stopped the streams of other nodes too.
func TestU36NodesDoNotWaitForClients(t *testing.T) {
	t.Parallel()
	withUnsentRig(t, func(t *testing.T, g *unsentRig) {
		others := g.unsent.Open(nil)
		defer others.Close()
		others.Add(g.unsent.Usage()[0].Max)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		stream := g.batch(ctx, t, rpc.Identify(g.ident.ClusterID)...)
		key := keys.Layout{ID: 1}.Encode(longKey)
		route := g.cmap.Tile(keys.KeyspaceSpan(1))[0].Route.Descriptor
		require.NoError(t, stream.Send(&locuspb.BatchRequest{Requests: []*locuspb.Request{{
			RangeId: uint64(route.ID), BoundsEpoch: route.Epoch.Bounds,
			Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}},
		}}}))
		frame, err := stream.Recv()
		require.NoError(t, err)
		require.Len(t, frame.Responses[0].GetGet().GetValue(), longValue)
	})
}

// batch opens a Batch stream on a connection of its own.
func (g *unsentRig) batch(ctx context.Context, t *testing.T, options ...grpc.DialOption) locuspb.Locus_BatchClient {
	options = append(dialOptions(t, insecure.NewCredentials()), options...)
	conn, err := grpc.NewClient("passthrough:///"+g.Addr(), options...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	stream, err := locuspb.NewLocusClient(conn).Batch(ctx)
	require.NoError(t, err)
	return stream
}

// Paused runs filled the budget that gets wait for, and were disconnected after a second.
func TestU36PausedRunsDisturbNobody(t *testing.T) {
	t.Parallel()
	withUnsentRig(t, func(t *testing.T, g *unsentRig) {
		conn, err := grpc.NewClient("passthrough:///"+g.Addr(),
			append(dialOptions(t, insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10))...)
		require.NoError(t, err)
		defer conn.Close()
		var runs []grpc.ServerStreamingClient[locuspb.RunResponse]
		for range 150 {
			run, err := locuspb.NewLocusClient(conn).Run(t.Context(), &locuspb.RunRequest{
				Function: "values", Span: api.SpanToProto(keys.KeyspaceSpan(1)), Stream: true,
			})
			require.NoError(t, err)
			runs = append(runs, run)
		}
		time.Sleep(5 * time.Minute)
		assert.Greater(t, g.limits.Unsent.Usage()[0].Used, g.unsent.Usage()[0].Max/2)

		_, err = g.ks.Get(t.Context(), longKey)
		require.NoError(t, err)
		for _, run := range runs {
			for done := false; !done; {
				m, err := run.Recv()
				require.NoError(t, err)
				require.Nil(t, m.Error)
				done = m.Done
			}
		}
	})
}

// haltingConn stops in the middle of its first long write.
type haltingConn struct {
	net.Conn
	gone <-chan struct{}
}

func (c haltingConn) Write(b []byte) (int, error) {
	if len(b) < longValue {
		return c.Conn.Write(b)
	}
	n, _ := c.Conn.Write(b[:longValue/2])
	<-c.gone
	return n, net.ErrClosed
}

// Nothing counted the incomplete frames of side connections.
func TestU36IncompleteFrames(t *testing.T) {
	t.Parallel()
	withUnsentRig(t, func(t *testing.T, g *unsentRig) {
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		dial := func(dialing context.Context, address string) (net.Conn, error) {
			c, err := simnet.Dial(t)(dialing, address)
			return haltingConn{c, ctx.Done()}, err
		}
		db, err := client.Open(ctx, client.Options{Addrs: []string{g.Addr()}, Dial: dial})
		require.NoError(t, err)
		for range 40 {
			getLong(ctx, db)
		}
		go func() { _, _ = db.Keyspace("default").Put(ctx, longKey, make([]byte, longValue)) }()
		time.Sleep(500 * time.Millisecond)
		assert.Greater(t, g.limits.Inbound.Usage()[0].Used, int64(longValue/2))

		leave()
		require.NoError(t, db.Close())
		time.Sleep(time.Second)
		assert.Less(t, g.limits.Inbound.Usage()[0].Used, int64(longValue/10))
	})
}

// Connections had no bound by memory.
func TestU36Connections(t *testing.T) {
	t.Parallel()
	withUnsentRig(t, func(t *testing.T, g *unsentRig) {
		silent, err := simnet.Dial(t)(t.Context(), g.Addr())
		require.NoError(t, err)
		defer silent.Close()
		time.Sleep(time.Second)
		for by := (share.Claimant{Owner: g.limit("connections").Top}); err == nil; {
			err = g.limits.Connections.Open(func() {}).Admit(by)
		}
		require.LessOrEqual(t, g.limit("connections").Used, g.o.Memory/(256<<10))
		for range g.limits.Connections.Each() / 2 {
			g.limits.Connections.Open(func() {})
		}
		require.NoError(t, silent.SetReadDeadline(time.Now().Add(time.Second)))
		_, err = silent.Read(make([]byte, 1))
		require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the oldest stranger is closed")

		_, err = g.batch(t.Context(), t).Recv()
		require.ErrorContains(t, err, "the limit grows with --memory")
		web, err := simnet.Dial(t)(t.Context(), g.HTTPAddr())
		require.NoError(t, err)
		fmt.Fprint(web, "GET /v1/kv/default?key=a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
		refusal, _ := io.ReadAll(web)
		require.Contains(t, string(refusal), "the limit grows with --memory")

		peer := g.batch(t.Context(), t, rpc.Identify(g.ident.ClusterID)...)
		require.NoError(t, peer.CloseSend())
		_, err = peer.Recv()
		require.ErrorIs(t, err, io.EOF, "nodes are exempt")
		_, err = g.ks.Get(t.Context(), longKey)
		require.NoError(t, err, "a client that was connected before")
	})
}
