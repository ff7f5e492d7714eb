package transport

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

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
