package server

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

const longValue, hugeResult = 500_000, 6 << 20

var longKey = []byte("long")

// unsentRig is a node with the smallest budget and a long value, and a client that reads its responses.
type unsentRig struct {
	*node
	ks    *client.Keyspace
	calls atomic.Int64 // of the functions that return a long result
}

func withUnsentRig(t *testing.T, test func(*testing.T, *unsentRig)) {
	synctest.Test(t, func(t *testing.T) {
		g, o := new(unsentRig), testOptions(t, t.TempDir())
		o.Memory = 768 << 20
		result, huge := make([]byte, longValue), make([]byte, hugeResult)
		var err error
		o.Functions, err = udf.NewRegistry(
			udf.ReadOnly("call", func(context.Context, udf.Reader, []byte) ([]byte, error) {
				g.calls.Add(1)
				return result, nil
			}, udf.Raw()),
			udf.Map("values", func(_ context.Context, _ []byte, _ udf.Batch, emit func([]byte) error) error {
				return emit(result)
			}, udf.Raw()),
			udf.Pure("huge", func(context.Context, []byte) ([]byte, error) { return huge, nil }, udf.Raw()),
			udf.View("view", func(context.Context, txn.Reader, []byte) ([]byte, error) {
				return result, nil
			}, udf.Raw(), udf.Keyspaces("default")))
		require.NoError(t, err)
		g.node = startNode(t, o)
		g.ks = openClient(t, []*node{g.node}).Keyspace("default")
		_, err = g.ks.Put(t.Context(), longKey, result)
		require.NoError(t, err)
		test(t, g)
	})
}

// deafConn is the connection of a client that stops reading.
type deafConn struct {
	net.Conn
	deaf *atomic.Bool
	gone <-chan struct{}
}

func (c deafConn) Read(b []byte) (int, error) {
	if c.deaf.Load() {
		<-c.gone
		return 0, net.ErrClosed
	}
	return c.Conn.Read(b)
}

// stall starts a client that makes requests, and reads nothing until ctx ends. Then it is closed.
func (g *unsentRig) stall(
	ctx context.Context, t *testing.T, warmUp, requests int, request func(context.Context, *client.DB),
) {
	var deaf atomic.Bool
	dial := func(dialing context.Context, address string) (net.Conn, error) {
		c, err := simnet.Dial(t)(dialing, address)
		if err != nil {
			return nil, err
		}
		return deafConn{c, &deaf, ctx.Done()}, nil
	}
	db, err := client.Open(ctx, client.Options{Addrs: []string{g.Addr()}, Dial: dial})
	require.NoError(t, err)
	for range warmUp {
		request(ctx, db)
	}

	deaf.Store(true)
	once, cancel := context.WithTimeout(ctx, 600*time.Millisecond) // too short for a second attempt
	t.Cleanup(cancel)
	var running sync.WaitGroup
	for range requests {
		running.Go(func() { request(once, db) })
	}
	context.AfterFunc(ctx, func() { _ = db.Close() })
	t.Cleanup(running.Wait)
}

func getLong(ctx context.Context, db *client.DB) { _, _ = db.Keyspace("default").Get(ctx, longKey) }

// One client that read nothing made a node keep the answers to all its requests, also after it had gone.
func TestU36AClientThatDoesNotRead(t *testing.T) {
	t.Parallel()
	const requests = 1000
	call := func(ctx context.Context, db *client.DB) {
		_, _ = client.NewFunc[[]byte, []byte]("call", client.Raw).Call(ctx, db.Keyspace("default").Key(longKey), nil)
	}
	scan := func(ctx context.Context, db *client.DB) {
		ks := db.Keyspace("default")
		for range ks.Scan(ctx, ks.All()) {
		}
	}
	for name, c := range map[string]struct {
		warmUp  int // after 16 messages, a stream moves to a side connection
		request func(context.Context, *client.DB)
	}{
		"gets on gRPC": {1, getLong}, "gets on frames": {20, getLong}, "scans": {20, scan}, "calls": {20, call},
	} {
		t.Run(name, func(t *testing.T) {
			withUnsentRig(t, func(t *testing.T, g *unsentRig) {
				executed := func() int64 { return max(int64(g.store.Collect().Reads), g.calls.Load()) }
				ctx, leave := context.WithCancel(t.Context())
				defer leave()
				before := executed()
				g.stall(ctx, t, c.warmUp, requests, c.request)
				time.Sleep(500 * time.Millisecond)
				held := g.unsent.Usage()[0].Used
				require.Greater(t, held, int64(10*longValue))
				require.Less(t, held, int64(100*longValue))

				_, err := g.ks.Get(t.Context(), longKey)
				require.NoError(t, err)

				time.Sleep(30 * time.Second) // the node ends the stream of a silent client
				require.Zero(t, g.unsent.Usage()[0].Used)
				require.Less(t, executed()-before, int64(requests/4), "the reads of the ended stream were dropped")
			})
		})
	}
}
