package frames

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/proto"
)

func header(size int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(size)) }

func frameOf(m *message) []byte {
	body, _ := m.MarshalVT() // it has no field that can be invalid
	return append(header(len(body)), body...)
}

// The pieces end in the header, in the body, and with TLS also inside records.
func TestAnInterruptLosesNothing(t *testing.T) {
	onTCP(t, func(t *testing.T, s security) {
		near, far := pair(t, s)
		near.socket.raw = nil // so that the socket keeps all bytes
		large := numbered(1, 200<<10)
		require.NoError(t, errors.Join(near.write(large), near.write(empty), near.write(numbered(2, 5))))
		rest := near.socket.unsent()

		got := new(message)
		for _, size := range []int{2, 3, 100, 40_000, 1, 70_000} {
			far.socket.heard.Store(false)
			result := make(chan error)
			go func() { result <- far.Recv(got) }()
			_, err := near.socket.Conn.Write(rest[:size])
			require.NoError(t, err)
			rest = rest[size:]
			eventually(t, "the piece arrives", far.socket.heard.Load)
			far.Interrupt()
			require.ErrorIs(t, <-result, ErrInterrupted)
		}

		go func() { _, _ = near.socket.Conn.Write(rest) }()
		for _, want := range []*message{large, numbered(2, 5)} {
			require.NoError(t, far.Recv(got))
			require.True(t, proto.Equal(want, got))
			got.Reset()
		}
	})
}

// scripted is a connection on which some bytes arrive before it ends.
type scripted struct {
	net.Conn
	in  io.Reader
	out bytes.Buffer
}

func (s *scripted) Read(b []byte) (int, error)  { return s.in.Read(b) }
func (s *scripted) Write(b []byte) (int, error) { return s.out.Write(b) }
func (s *scripted) Close() error                { return nil }

func TestBadFrames(t *testing.T) {
	for reason, data := range map[string][]byte{
		"and the limit is": header(MaxMessage + 1),
		"unexpected EOF":   append(header(MaxMessage), "little"...),
		"failed: EOF":      header(1)[:3],
		"proto:":           append(append(header(1), 0), frameOf(numbered(1, 1))...),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		s := newSocket(&scripted{in: bytes.NewReader(data)})
		c := newConn(s, s)
		for range 2 {
			err := c.Recv(new(message))
			require.ErrorContains(t, err, reason)
			require.NotErrorIs(t, err, io.EOF, "that would be the orderly end of a stream")
		}
		runtime.ReadMemStats(&after)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20), "a header alone reserves no memory")
	}
}

// contextOnly is a stream that lasts as long as a test.
type contextOnly struct {
	grpc.ServerStream
	t *testing.T
}

func (c contextOnly) Context() context.Context { return c.t.Context() }

// FuzzDoor gives a node the bytes of a new connection. Only the right greeting and ticket lead to frames, and all other
// bytes reach gRPC unchanged or end the connection.
func FuzzDoor(f *testing.F) {
	ticket := strings.Repeat("7", ticketLen)
	hello := append([]byte{greeting}, ticket...)
	f.Add([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))
	f.Add(hello[:9])
	f.Add(append([]byte{greeting}, strings.Repeat("8", ticketLen)...))
	f.Add(bytes.Join([][]byte{hello, frameOf(numbered(1, 9)), frameOf(empty), frameOf(numbered(2, 0)), header(9)}, nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		var door Door
		stream, raw := &Stream{call: contextOnly{t: t}}, &scripted{in: bytes.NewReader(data)}
		door.tickets.Store(ticket, stream)
		conn, _, err := door.Credentials(plain.server).ServerHandshake(raw)

		rest, admitted := bytes.CutPrefix(data, hello)
		require.Equal(t, admitted, errors.Is(err, credentials.ErrConnDispatched))
		require.Equal(t, admitted, raw.out.Len() > 0)
		require.Equal(t, len(data) > 0 && data[0] != greeting, err == nil)
		if err == nil {
			passed, _ := io.ReadAll(conn)
			require.Equal(t, data, passed)
		}
		if admitted {
			checkFrames(t, stream.offered, rest)
		}
	})
}

// checkFrames compares what a connection receives with a plain decoding of its bytes.
func checkFrames(t *testing.T, c *Conn, data []byte) {
	for len(data) >= headerLen {
		size := int64(binary.BigEndian.Uint32(data))
		data = data[headerLen:]
		want, got := new(message), new(message)
		if size > int64(len(data)) || want.UnmarshalVT(data[:size]) != nil {
			break
		}
		data = data[size:]
		if size > 0 {
			require.NoError(t, c.Recv(got))
			require.True(t, proto.Equal(want, got))
		}
	}
	require.Error(t, c.Recv(new(message)))
}
