// Package tunnel connects to a member of the cluster through another member, for clients and nodes that can't reach it
// directly. The caller does its own TLS handshake over the tunnel. Package server/internal/peers/relay is the other end.
package tunnel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb/accesspb"
)

// chunk is the most data in one request of a tunnel. With its framing, it fits one of gRPC's 32 KiB buffers.
const chunk = 31 << 10

// ErrMemberDown reports that a node would forward, but can't reach the member either.
var ErrMemberDown = errors.New("the node can't reach it")

// Open opens a tunnel to a store, which has identified itself to the relay when Open succeeds. As with any dialer, ctx
// bounds only the opening. spawn runs a task that ends with the tunnel, or returns false if its owner is closed.
func Open(
	ctx context.Context, relay grpc.ClientConnInterface, store uint64, spawn func(task func(context.Context)) bool,
) (_ net.Conn, err error) {
	life, end := context.WithCancel(context.Background())
	defer context.AfterFunc(ctx, end)()
	defer func() {
		if err != nil {
			end()
		}
	}()
	stream, err := accesspb.NewAccessClient(relay).Tunnel(life)
	if err != nil {
		return nil, api.FromStatus(err)
	}
	_ = stream.Send(&accesspb.TunnelRequest{StoreId: store}) // Recv returns the reason for a failure
	switch first, err := stream.Recv(); {
	case status.Code(err) == codes.Unimplemented:
		return nil, errors.New("the node does not forward connections: it runs an earlier release, or has not joined the cluster")
	case err != nil:
		return nil, api.FromStatus(err)
	case first.Failure != "":
		return nil, fmt.Errorf("%w: %s", ErrMemberDown, first.Failure)
	}
	near, far := net.Pipe() // provides the deadlines that TLS and gRPC need
	if !spawn(func(context.Context) { copyBoth(stream, far) }) {
		return nil, net.ErrClosed
	}
	return conn{near, end}, nil
}

// conn is the caller's end of a tunnel.
type conn struct {
	net.Conn
	endStream context.CancelFunc
}

func (c conn) Close() error {
	c.endStream()
	return c.Conn.Close()
}

// copyBoth copies in both directions until the stream ends.
func copyBoth(stream accesspb.Access_TunnelClient, pipe net.Conn) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer pipe.Close()
	wg.Go(func() {
		buf := make([]byte, chunk)
		for {
			n, err := pipe.Read(buf)
			if err != nil {
				return
			}
			_ = stream.Send(&accesspb.TunnelRequest{Data: buf[:n]}) // if it fails, so does Recv
		}
	})
	for {
		m, err := stream.Recv()
		if err != nil {
			return
		}
		if _, err := pipe.Write(m.Data); err != nil {
			return
		}
	}
}
