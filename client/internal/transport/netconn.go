package transport

import (
	"bytes"
	"errors"
	"net"
	"sync/atomic"
)

// traffic counts the bytes of all connections as they are on the network.
type traffic struct {
	sent, received atomic.Uint64
}

// countingConn counts bytes below TLS and HTTP/2. A gRPC stats handler would count them above, and cost more.
type countingConn struct {
	net.Conn
	traffic  *traffic
	answered bool // something was read
}

// errRedis is the error of a connection whose other end speaks Redis's protocol.
var errRedis = errors.New("it is the address of a Redis port, not that of a node's --listen")

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.traffic.received.Add(uint64(n))
	if !c.answered && n > 0 {
		c.answered = true
		// A node's first bytes are the length of a short frame, or those of TLS. Redis takes the client's for an unknown command.
		if bytes.HasPrefix(b[:n], []byte("-ERR ")) || bytes.HasPrefix(b[:n], []byte("-NOAUTH ")) {
			return 0, errRedis
		}
	}
	return n, err
}

func (c *countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.traffic.sent.Add(uint64(n))
	return n, err
}

// firstBufferSize is the size with which the read buffer of a connection begins.
const firstBufferSize = 2 << 10

// bufferedConn has a read buffer that grows with the traffic, up to bufferSize. gRPC's own has its full size from the
// start, which would be two thirds of all that a short-lived client allocates.
type bufferedConn struct {
	net.Conn
	buf    []byte
	unread []byte // a part of buf
	filled bool   // the last read has filled buf, so a larger one would have got more
	err    error  // came with the unread bytes
}

func (c *bufferedConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 && c.err == nil && len(b) > 0 {
		if c.buf == nil || c.filled && len(c.buf) < bufferSize {
			c.buf = make([]byte, max(firstBufferSize, 4*len(c.buf)))
		}
		var n int
		n, c.err = c.Conn.Read(c.buf)
		c.unread, c.filled = c.buf[:n], n == len(c.buf)
	}
	if len(c.unread) == 0 {
		err := c.err
		c.err = nil
		return 0, err
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}
