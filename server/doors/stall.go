package doors

import (
	"errors"
	"net"
	"os"
	"time"
)

// Stall is how long a node waits for a client that takes or sends nothing in the middle of a request or an answer.
const Stall = 30 * time.Second

// Listener returns a listener for TCP whose connections end if the client takes no byte of an answer for some time.
// Otherwise a scan that nobody reads would hold its place among the requests, and its timestamp, for as long as the
// client lives. A time limit for whole answers would also end those of clients that are merely slow.
func Listener(l net.Listener, stall time.Duration) net.Listener { return &listener{l, stall} }

type listener struct {
	net.Listener
	stall time.Duration
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if tcp, ok := c.(tcpConn); ok {
		return &conn{tcp, l.stall}, err
	}
	return c, err
}

// conn is a connection whose writes fail if the client takes no byte for some time.
type conn struct {
	tcpConn
	stall time.Duration
}

// tcpConn is a *net.TCPConn, or its counterpart on a simulated network.
type tcpConn interface {
	net.Conn
	// CloseWrite lets a client read the answer to a request that was refused before its end.
	CloseWrite() error
}

// SetLinger is that of net.TCPConn.
func (c *conn) SetLinger(seconds int) error {
	if tcp, ok := c.tcpConn.(*net.TCPConn); ok {
		return tcp.SetLinger(seconds)
	}
	return nil
}

// Write writes all of b, however long that takes, as long as some of it is taken in each period.
func (c *conn) Write(b []byte) (written int, err error) {
	for {
		if err := c.SetWriteDeadline(time.Now().Add(c.stall)); err != nil {
			return written, err
		}
		n, err := c.tcpConn.Write(b[written:])
		written += n
		if err == nil || n == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return written, err
		}
	}
}
