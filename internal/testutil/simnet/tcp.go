package simnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/locuskv/locus/internal/base/machine"
)

// listener is a bound TCP port.
type listener struct {
	host     *Host
	at       netip.AddrPort
	changed  waiter
	backlog  []*conn
	deadline time.Time
	closed   bool
}

// Listen implements machine.Network.
func (h *Host) Listen(address string) (machine.Listener, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	at, err := bind(h, h.n.listeners, address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
	}
	l := &listener{host: h, at: at}
	l.changed.L, h.n.listeners[at.Port()] = &h.n.mu, l
	return l, nil
}

func (l *listener) Addr() net.Addr                { return net.TCPAddrFromAddrPort(l.at) }
func (l *listener) SetDeadline(t time.Time) error { return l.changed.set(&l.deadline, t) }

func (l *listener) Accept() (net.Conn, error) {
	l.host.n.mu.Lock()
	defer l.host.n.mu.Unlock()
	for {
		switch {
		case l.closed:
			return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
		case passed(l.deadline):
			return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: os.ErrDeadlineExceeded}
		case len(l.backlog) > 0:
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
		l.changed.wait(l.deadline, time.Time{})
	}
}

func (l *listener) Close() error {
	l.host.n.mu.Lock()
	defer l.host.n.mu.Unlock()
	l.close()
	return nil
}

// close is Close with the network's mutex locked.
func (l *listener) close() {
	if !l.closed {
		delete(l.host.n.listeners, l.at.Port())
	}
	for _, c := range l.backlog {
		c.close()
	}
	l.closed, l.backlog = true, nil
	l.changed.Broadcast()
}

// window bounds the bytes that have been written to a connection and not read. It is Linux's largest send buffer.
const window = 4 << 20

// stream is one direction of a connection. Its reader and its writer both wait on changed.
type stream struct {
	link     *link
	changed  waiter
	segments []segment
	size     int // of the segments' data

	ended, abandoned, reset     bool // the writer has closed; the reader has closed; Network.Drop
	readDeadline, writeDeadline time.Time
}

// segment is the data of one write. One without data ends the stream.
type segment struct {
	data []byte
	due  time.Time
}

func (n *Network) newStream(l *link) *stream {
	s := &stream{link: l}
	s.changed.L = &n.mu
	return s
}

func (s *stream) send(data []byte) {
	s.segments = append(s.segments, segment{data: data, due: time.Now().Add(s.link.delay)})
	s.size += len(data)
	s.changed.Broadcast()
}

// due returns the time from which the first segment can be read; zero if there is none, or if a cut holds it back.
func (s *stream) due() time.Time {
	if len(s.segments) == 0 || s.link.isCut() && !s.segments[0].due.Before(s.link.cutAt) {
		return time.Time{}
	}
	return s.segments[0].due
}

// atEnd reports whether the next read returns io.EOF.
func (s *stream) atEnd() bool { return passed(s.due()) && s.segments[0].data == nil }

// conn is one end of a TCP connection.
type conn struct {
	host, peer    *Host
	local, remote netip.AddrPort
	in, out       *stream
}

func (c *conn) LocalAddr() net.Addr                { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr               { return net.TCPAddrFromAddrPort(c.remote) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.in.changed.set(&c.in.readDeadline, t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.out.changed.set(&c.out.writeDeadline, t) }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // cannot fail
	return c.SetWriteDeadline(t)
}

func (c *conn) failed(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (c *conn) Read(b []byte) (n int, err error) {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	for s := c.in; len(b) > 0; s.changed.wait(s.readDeadline, s.due()) {
		switch {
		case s.abandoned:
			return 0, c.failed("read", net.ErrClosed)
		case passed(s.readDeadline):
			return 0, c.failed("read", os.ErrDeadlineExceeded)
		case s.reset:
			return 0, c.failed("read", syscall.ECONNRESET)
		case s.atEnd():
			return 0, io.EOF
		}
		for n < len(b) && passed(s.due()) && !s.atEnd() {
			first := &s.segments[0]
			taken := copy(b[n:], first.data)
			if n, first.data = n+taken, first.data[taken:]; len(first.data) == 0 {
				*first, s.segments = segment{}, s.segments[1:]
			}
		}
		if n > 0 {
			s.size -= n
			s.changed.Broadcast()
			break
		}
	}
	return n, nil
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	for s := c.out; ; s.changed.wait(s.writeDeadline, time.Time{}) {
		switch {
		case c.in.abandoned:
			return n, c.failed("write", net.ErrClosed)
		case passed(s.writeDeadline):
			return n, c.failed("write", os.ErrDeadlineExceeded)
		case s.reset || c.in.reset:
			return n, c.failed("write", syscall.ECONNRESET)
		case s.ended, s.abandoned && c.in.atEnd(): // the writer learns of a close only when that has arrived
			return n, c.failed("write", syscall.EPIPE)
		case s.abandoned:
			return len(b), nil
		}
		if fits := min(len(b)-n, window-s.size); fits > 0 {
			s.send(bytes.Clone(b[n : n+fits]))
			n += fits
			c.host.sent.Writes++
			c.host.sent.Bytes += fits
		}
		if n == len(b) {
			return n, nil
		}
	}
}

// PeerClosed reports whether the next read fails because the other end has closed the connection.
func (c *conn) PeerClosed() bool {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	return c.in.reset || c.in.atEnd()
}

// CloseWrite ends the direction to the peer, as net.TCPConn.CloseWrite does.
func (c *conn) CloseWrite() error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	c.out.end()
	return nil
}

func (s *stream) end() {
	if !s.ended {
		s.ended = true
		s.send(nil)
	}
}

func (c *conn) Close() error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	c.close()
	return nil
}

// close is Close with the network's mutex locked.
func (c *conn) close() {
	delete(c.host.n.conns, c)
	c.in.abandoned = true
	c.in.segments = nil
	c.in.size = 0
	c.in.changed.Broadcast()
	c.out.end()
}
