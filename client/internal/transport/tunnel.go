package transport

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb/accesspb"
)

// tunnelChunk is the most data in one request of a tunnel. With its framing, it fits one of gRPC's 32 KiB buffers.
const tunnelChunk = 31 << 10

// errMemberDown reports that a node would forward, but can't reach the member either.
var errMemberDown = errors.New("the node can't reach it")

// dialTunnel connects to a store through one of the configured addresses. It prefers those that it is connected to, and
// otherwise takes them in random order, so that an unresponsive one does not fail every attempt.
func (c *Conns) dialTunnel(ctx context.Context, store uint64) (net.Conn, error) {
	var connected, others []string
	established := c.Established()
	for _, i := range rand.Perm(len(c.o.Entries)) {
		if entry := c.o.Entries[i]; slices.Contains(established, entry) {
			connected = append(connected, entry)
		} else {
			others = append(others, entry)
		}
	}
	var last error
	for _, entry := range append(connected, others...) {
		conn, err := c.tunnelThrough(ctx, entry, store)
		if err == nil {
			return conn, nil
		}
		last = fmt.Errorf("dial through %s: %v", entry, err)
		if errors.Is(err, errMemberDown) || ctx.Err() != nil {
			break
		}
	}
	return nil, last
}

// tunnelThrough opens a tunnel. As with any dialer, ctx bounds only the opening.
func (c *Conns) tunnelThrough(ctx context.Context, entry string, store uint64) (_ net.Conn, err error) {
	p, err := c.connectDirectly(ctx, entry)
	if err != nil {
		return nil, err
	}
	life, end := context.WithCancel(context.Background())
	defer context.AfterFunc(ctx, end)()
	defer func() {
		if err != nil {
			end()
		}
	}()
	stream, err := accesspb.NewAccessClient(p.cc).Tunnel(life)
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
		return nil, fmt.Errorf("%w: %s", errMemberDown, first.Failure)
	}
	near, far := net.Pipe() // provides the deadlines that TLS and gRPC need
	if !c.o.Spawn(func(context.Context) { copyTunnel(stream, far) }) {
		return nil, ErrClosed
	}
	return &bufferedConn{Conn: tunnelConn{near, end}}, nil
}

// tunnelConn is the client's end of a tunnel.
type tunnelConn struct {
	net.Conn
	endStream context.CancelFunc
}

func (c tunnelConn) Close() error {
	c.endStream()
	return c.Conn.Close()
}

// copyTunnel copies in both directions until the stream ends.
func copyTunnel(stream accesspb.Access_TunnelClient, pipe net.Conn) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer pipe.Close()
	wg.Go(func() {
		buf := make([]byte, tunnelChunk)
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
