package frames

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/protolimit"
	"github.com/locuskv/locus/internal/protocol/inbound"
)

const (
	headerLen = 4
	// MaxMessage is the largest message that a node accepts: the largest that clients of the first release send.
	MaxMessage = 33 << 20
	// readBuffer is what a connection reads ahead. Longer frames bypass it.
	readBuffer = 16 << 10
)

// Message is a message of the Batch or Raft stream, with the methods that vtprotobuf has generated.
type Message interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
	UnmarshalVT([]byte) error
}

// ErrInterrupted is what Recv returns after Interrupt. Nothing is lost, and the next Recv goes on.
var ErrInterrupted = errors.New("frames: the read was interrupted")

// buffers has a *bytes.Buffer for each frame that is being read or written, so that idle connections have none.
var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// Conn is a side connection. One goroutine at a time may read it, and one may write.
type Conn struct {
	conn   net.Conn // above TLS
	socket *socket  // below TLS
	in     *bufio.Reader
	// limited is set at a node's end, which checks a message before it decodes it.
	limited bool
	// meter counts a client's long frames, each until the next one is asked for. It is nil at other ends.
	meter   *inbound.Call
	metered int

	body   *bytes.Buffer    // what has arrived of the next frame; nil before its header
	unread io.LimitedReader // the rest of that frame
	failed error            // all further reads return it
}

func newConn(conn net.Conn, s *socket) *Conn {
	s.framed = true
	return &Conn{conn: conn, socket: s, in: bufio.NewReaderSize(conn, readBuffer)}
}

// Recv waits for the next message, and decodes it into m, which must be empty.
func (c *Conn) Recv(m Message) error {
	for c.failed == nil {
		size, err := c.read(m)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			_ = c.conn.SetReadDeadline(time.Time{}) // if it fails, so does the next read
			return ErrInterrupted
		case err != nil:
			c.failed = fmt.Errorf("the stream's side connection has failed: %v", err) // io.EOF is no orderly end here
		case size > 0:
			return nil
		}
	}
	return c.failed
}

// read reads one frame, or continues with one. Its buffer grows as the bytes arrive, and not by what the header claims.
func (c *Conn) read(m Message) (size int, err error) {
	if c.body == nil {
		if c.metered > 0 {
			c.meter.Add(-c.metered)
			c.metered = 0
		}
		header, err := c.in.Peek(headerLen)
		if err != nil {
			return 0, err
		}
		c.unread = io.LimitedReader{R: c.in, N: int64(binary.BigEndian.Uint32(header))}
		if c.unread.N > MaxMessage {
			return 0, fmt.Errorf("a frame has %d bytes, and the limit is %d", c.unread.N, MaxMessage)
		}
		if c.meter != nil && c.unread.N > readBuffer {
			c.unread.R = meteredReader{c}
		}
		_, _ = c.in.Discard(headerLen) // the bytes are buffered
		c.body = buffers.Get().(*bytes.Buffer)
		c.body.Reset()
	}

	if _, err := c.body.ReadFrom(&c.unread); err != nil || c.unread.N > 0 {
		return 0, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	body := c.body
	c.body = nil
	defer buffers.Put(body)
	if c.limited {
		if err := protolimit.Check(m, body.Bytes(), true); err != nil {
			return 0, err
		}
	}
	return body.Len(), m.UnmarshalVT(body.Bytes()) // it copies what it keeps
}

// meteredReader reads a long frame in parts, each when the node has room for it.
type meteredReader struct{ *Conn }

func (r meteredReader) Read(b []byte) (int, error) {
	if !r.meter.Await() {
		return 0, net.ErrClosed
	}
	n, err := r.in.Read(b[:min(len(b), 2*readBuffer)])
	r.meter.Add(n)
	r.metered += n
	return n, err
}

// Expect tells the next Recv that a message is about to arrive, so it may poll briefly before it sleeps. Only the reader
// may call it.
func (c *Conn) Expect() { c.socket.poller.wanted = true }

// Idle reports whether nothing has been read beyond the last message.
func (c *Conn) Idle() bool { return c.in.Buffered() == 0 }

// Direct reports whether the connection is a TCP socket of the operating system. Only then is Interrupt sure to work.
func (c *Conn) Direct() bool { return c.socket.raw != nil }

// Interrupt makes the present Recv, or else the next one that has to wait, return ErrInterrupted.
func (c *Conn) Interrupt() {
	_ = c.conn.SetReadDeadline(time.Unix(1, 0)) // it fails only if the connection is closed
}

// write sends a frame without waiting. The socket keeps what the kernel does not take.
func (c *Conn) write(m Message) error {
	buffer, size := buffers.Get().(*bytes.Buffer), m.SizeVT()
	defer buffers.Put(buffer)
	buffer.Reset()
	buffer.Grow(headerLen + size)

	frame := buffer.AvailableBuffer()[:headerLen+size]
	binary.BigEndian.PutUint32(frame, uint32(size))
	if _, err := m.MarshalToSizedBufferVT(frame[headerLen:]); err != nil {
		return err
	}
	_, err := c.conn.Write(frame)
	return err
}

// close ends the connection at once. TLS would wait for room to send its alert.
func (c *Conn) close() {
	_ = c.socket.Close()
	_ = c.conn.Close() // for the wrappers in between
}
