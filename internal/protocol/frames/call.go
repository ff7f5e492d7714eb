package frames

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
)

const (
	// busyAfter is the number of messages after which a stream moves. A short-lived client needs no second handshake.
	busyAfter = 16
	// handshakeTime bounds the attempt to move, which a stream makes once. Nothing waits for it.
	handshakeTime = 10 * time.Second
	// pingInterval is short enough to keep a connection in the tables of firewalls and balancers.
	pingInterval = 5 * time.Second
	// grace is how long the stream or its side connection is still read after the other has ended. The stream has the
	// reason, and the side connection may have the last responses.
	grace = 100 * time.Millisecond
)

// Dialer makes the side connections to one node.
type Dialer struct {
	Address     string
	Credentials credentials.TransportCredentials
	Dial        func(ctx context.Context, address string) (net.Conn, error)
	// Wrap may observe the bytes of a connection. If Dial wrapped it instead, it would not be Direct.
	Wrap func(net.Conn) net.Conn
}

// Call is the caller's end of a Batch or Raft stream.
type Call struct {
	// Open opens the gRPC stream.
	Open func(context.Context) (grpc.ClientStream, error)
	// Dialer is nil if the stream is to stay on gRPC.
	Dialer *Dialer
	Sender *Sender
	// Receive handles the messages of a source until that fails or ctx ends. It is called for the gRPC stream, and
	// concurrently for the side connection, which is a *Conn.
	Receive func(ctx context.Context, from Source) error
}

// Run runs the stream until it fails or ctx ends, and returns the reason. It waits for all its goroutines.
func (c Call) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.Dialer != nil {
		ctx = metadata.AppendToOutgoingContext(ctx, metadataKey, version)
	}
	stream, err := c.Open(ctx)
	if err != nil {
		return err
	}

	// The first failure stops the sender. The receivers end by themselves, or else after the grace.
	healthy, fail := context.WithCancelCause(ctx)
	context.AfterFunc(healthy, func() { time.AfterFunc(grace, cancel) })
	var tasks sync.WaitGroup
	var reason error
	tasks.Go(func() {
		err := c.Receive(ctx, grpcSource{stream})
		if ctx.Err() == nil {
			reason = err
		}
		fail(err)
	})

	var offered atomic.Pointer[Conn]
	sent := 0
	viaGRPC := func(m any) error {
		sent++
		if sent == busyAfter && c.Dialer != nil {
			tasks.Go(func() {
				if side := c.Dialer.connect(healthy, stream); side != nil {
					context.AfterFunc(ctx, side.close)
					offered.Store(side)
					fail(c.Receive(ctx, side))
				}
			})
		}
		return stream.SendMsg(m)
	}
	move := func() *Conn {
		if side := offered.Load(); side != nil && stream.SendMsg(empty) == nil {
			return side
		}
		return nil
	}
	pings := time.NewTicker(pingInterval)
	defer pings.Stop()
	fail(c.Sender.serve(healthy, pings.C, move, viaGRPC))

	tasks.Wait()
	return cmp.Or(reason, context.Cause(healthy))
}

// connect returns a side connection that the node has accepted for a stream, or nil.
func (d *Dialer) connect(ctx context.Context, stream grpc.ClientStream) *Conn {
	header, _ := stream.Header() // after an error there is no ticket
	tickets := header.Get(metadataKey)
	if len(tickets) != 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTime)
	defer cancel()
	raw, err := d.Dial(ctx, d.Address)
	if err != nil {
		return nil
	}

	s := newSocket(raw)
	wrapped := net.Conn(s)
	if d.Wrap != nil {
		wrapped = d.Wrap(s)
	}
	keep := context.AfterFunc(ctx, func() { _ = wrapped.Close() })
	conn, err := d.greet(ctx, wrapped, tickets[0])
	if err != nil || !keep() {
		return nil
	}
	return newConn(conn, s)
}

// greet makes the TLS handshake, and presents the ticket.
func (d *Dialer) greet(ctx context.Context, raw net.Conn, ticket string) (net.Conn, error) {
	//lint:ignore SA1019 gRPC expects this name on the stream's connection
	name := d.Credentials.Info().ServerName
	conn, _, err := d.Credentials.ClientHandshake(ctx, cmp.Or(name, d.Address), raw)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write(append([]byte{greeting}, ticket...)); err != nil {
		return nil, err
	}
	answer := make([]byte, 1)
	if _, err := io.ReadFull(conn, answer); err != nil || answer[0] != greeting {
		return nil, cmp.Or(err, errors.New("frames: the other end does not accept frames"))
	}
	return conn, nil
}
