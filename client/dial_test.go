package client

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// TestDial: Options.Dial makes every connection, including those to nodes that the client has learned of, and their
// bytes are counted.
func TestDial(t *testing.T) {
	f := newFake(t, 3)
	var mu sync.Mutex
	var dialled []string
	db := f.open(func(o *Options) {
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			mu.Lock()
			dialled = append(dialled, addr)
			mu.Unlock()
			return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		}
	})
	for _, key := range []string{"a", "b"} {
		_, err := db.Keyspace("default").Put(ctx, []byte(key), []byte("1"))
		require.NoError(t, err)
	}
	mu.Lock()
	defer mu.Unlock()
	require.Contains(t, dialled, f.nodes[0].addr)
	for _, addr := range dialled {
		require.True(t, slices.ContainsFunc(f.nodes, func(n *fakeNode) bool { return n.addr == addr }), addr)
	}
	require.Positive(t, db.Stats().BytesReceived)
}

// TestOneWriteNeedsTwoConnections: a client that writes once connects to the node that it is opened on and to the
// leaseholder. Connections are most of what such a client costs.
func TestOneWriteNeedsTwoConnections(t *testing.T) {
	f := newFake(t, 5)
	leaseholder := f.nodes[1] // of the keyspace "default"
	for _, seed := range f.nodes {
		db := f.open(func(o *Options) { o.Addrs = []string{seed.addr} })
		_, err := db.Keyspace("default").Put(ctx, []byte("a"), []byte("1"))
		require.NoError(t, err)
		require.Subset(t, []string{seed.addr, leaseholder.addr}, db.conns.established())
	}
}

// readerConn is a connection that is only read.
type readerConn struct {
	net.Conn
	r io.Reader
}

func (c readerConn) Read(b []byte) (int, error) { return c.r.Read(b) }

func TestBufferedConn(t *testing.T) {
	data := make([]byte, 3*bufferSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for name, c := range map[string]struct {
		r    io.Reader
		size int
	}{
		"a burst":               {bytes.NewReader(data), bufferSize},
		"a trickle":             {iotest.OneByteReader(bytes.NewReader(data)), firstBufferSize},
		"the end with the data": {iotest.DataErrReader(bytes.NewReader(data)), firstBufferSize},
	} {
		conn := &bufferedConn{Conn: readerConn{r: c.r}}
		require.NoError(t, iotest.TestReader(conn, data), name)
		require.Len(t, conn.buf, c.size, name)
	}
}
