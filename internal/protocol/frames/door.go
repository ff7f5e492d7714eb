package frames

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/internal/protocol/inbound"
)

const (
	// metadataKey asks for frames in a stream's metadata, and has the ticket in its header.
	metadataKey = "locus-frames"
	// version is what a caller asks for. A node that does not know a version gives no ticket.
	version = "1"
	// greeting begins a side connection, before the ticket, and is the node's answer if it accepts. HTTP/2 begins with
	// 'P', and a node's first answer with 0.
	greeting  = 0xf1
	ticketLen = 32
	// maxSilence is how long a node waits to read or write any byte on a side connection. That is enough for one late
	// ping. A node may hold a caller back, but a caller always reads its responses.
	maxSilence = 2 * pingInterval
)

// Door is a node's end of all side connections. It is safe for concurrent use, and a nil *Door offers none.
type Door struct {
	tickets sync.Map // a ticket that is not used yet, to its *Stream
	moved   atomic.Int64
}

// Moved returns the number of open streams that have moved to a side connection.
func (d *Door) Moved() int64 { return d.moved.Load() }

// Stream is a node's end of a Batch or Raft stream. It is a Source, and a Sender can serve it.
type Stream struct {
	door      *Door
	call      grpc.ServerStream
	confirmed atomic.Pointer[Conn] // the offered connection, once the caller has confirmed the move

	// admitting is held while the node writes its greeting. The confirmation can arrive before that write returns.
	admitting sync.Mutex
	offered   *Conn // the connection that has presented the ticket
}

// Accept offers a side connection to the caller of a stream, if it has asked for one. Both end with the stream's context.
func (d *Door) Accept(call grpc.ServerStream) *Stream {
	s := &Stream{door: d, call: call}
	asked := metadata.ValueFromIncomingContext(call.Context(), metadataKey)
	if d == nil || len(asked) != 1 || asked[0] != version {
		return s
	}
	var random [ticketLen / 2]byte
	rand.Read(random[:])
	ticket := hex.EncodeToString(random[:])

	d.tickets.Store(ticket, s)
	context.AfterFunc(call.Context(), func() { d.tickets.Delete(ticket) })
	_ = call.SendHeader(metadata.Pairs(metadataKey, ticket)) // if the stream has ended, Recv says so
	return s
}

// Recv implements Source. It returns io.EOF if the caller has ended its side of the gRPC stream.
func (s *Stream) Recv(m Message) error {
	side := s.confirmed.Load()
	if side == nil {
		if err := s.call.RecvMsg(m); err != nil {
			return err
		}
		s.admitting.Lock()
		side = s.offered
		s.admitting.Unlock()
		if side == nil || m.SizeVT() > 0 {
			return nil
		}
		s.confirmed.Store(side)
		s.door.moved.Add(1)
		context.AfterFunc(s.call.Context(), func() { s.door.moved.Add(-1) })
		time.AfterFunc(maxSilence, side.Interrupt) // gRPC may yet clear a deadline, at the end of its handshake
	}

	err := side.Recv(m)
	for errors.Is(err, ErrInterrupted) && side.socket.heard.Swap(false) {
		_ = side.conn.SetReadDeadline(time.Now().Add(maxSilence)) // if it fails, so does the read
		err = side.Recv(m)
	}
	switch ended := s.call.Context().Err(); {
	case ended != nil:
		return status.FromContextError(ended).Err()
	case errors.Is(err, ErrInterrupted):
		return status.Error(codes.Unavailable, "the stream's side connection is silent")
	case err != nil:
		return status.Error(codes.Unavailable, err.Error())
	}
	return nil
}

// Idle implements Source.
func (s *Stream) Idle() bool {
	side := s.confirmed.Load()
	return side != nil && side.Idle()
}

// Credentials returns credentials that take the side connections out of a gRPC server, after their TLS handshake.
func (d *Door) Credentials(creds credentials.TransportCredentials) credentials.TransportCredentials {
	return doorCredentials{creds, d}
}

type doorCredentials struct {
	credentials.TransportCredentials
	door *Door
}

// ServerHandshake reads the first byte of each connection. gRPC has set a deadline, and closes raw after an error.
func (c doorCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	s := newSocket(raw)
	conn, info, err := c.TransportCredentials.ServerHandshake(s)
	if err != nil {
		return nil, nil, err
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return nil, nil, err
	}
	if first[0] != greeting {
		return &rewound{conn, first}, info, nil
	}
	return nil, nil, c.door.admit(conn, s)
}

// admit gives a side connection to the stream whose ticket it presents, and then returns ErrConnDispatched.
func (d *Door) admit(conn net.Conn, s *socket) error {
	ticket := make([]byte, ticketLen)
	if _, err := io.ReadFull(conn, ticket); err != nil {
		return err
	}
	found, ok := d.tickets.LoadAndDelete(string(ticket))
	if !ok {
		return errors.New("frames: no stream has this ticket")
	}
	stream := found.(*Stream)

	stream.admitting.Lock()
	defer stream.admitting.Unlock()
	if _, err := conn.Write([]byte{greeting}); err != nil {
		return err
	}
	s.patience = maxSilence
	stream.offered = newConn(conn, s)
	stream.offered.limited = true
	stream.offered.meter = inbound.CallOf(stream.call.Context())
	context.AfterFunc(stream.call.Context(), stream.offered.close)
	return credentials.ErrConnDispatched
}

// rewound is a connection whose first byte is read again.
type rewound struct {
	net.Conn
	first []byte
}

func (r *rewound) Read(b []byte) (int, error) {
	if len(r.first) == 0 {
		return r.Conn.Read(b)
	}
	n := copy(b, r.first)
	r.first = r.first[n:]
	return n, nil
}
