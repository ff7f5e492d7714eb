// Package relay forwards a client's connection to a member of the cluster that the client can't reach itself. The
// client may be another node (rule L30).
//
// It copies bytes and lends no credentials: the client does its own TLS handshake with the member, which checks every
// call as it does on a direct connection. Only the source address differs, so no permission may depend on that.
package relay

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/internal/ids"
)

const (
	// maxData is the most data in one request, as the protocol defines it.
	maxData = 64 << 10
	// readSize leaves room for the framing of a response within one of gRPC's 32 KiB buffers.
	readSize = 31 << 10
	// dialTimeout is below the 2 s that clients give a connection, so that they learn the reason for a failure.
	dialTimeout = 1500 * time.Millisecond
)

// Dial connects to the gRPC port of a store. It must fail unless the store is a member.
type Dial func(context.Context, ids.StoreID) (net.Conn, error)

// Relay serves the tunnels of one node.
type Relay struct {
	dial Dial
	open chan struct{} // one element for each tunnel
}

// New returns a Relay that refuses further tunnels while limit of them are open.
func New(dial Dial, limit int) *Relay { return &Relay{dial: dial, open: make(chan struct{}, limit)} }

// Tunnel serves one tunnel until either side closes it. It has no queue, so a slow reader slows the writer.
func (r *Relay) Tunnel(stream accesspb.Access_TunnelServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	select {
	case r.open <- struct{}{}:
		defer func() { <-r.open }()
	default:
		return api.ToStatus(&api.UnavailableError{Reason: fmt.Sprintf("the node already forwards %d connections, the limit for its --memory", cap(r.open))})
	}
	ctx, cancel := context.WithTimeout(stream.Context(), dialTimeout)
	member, err := r.dial(ctx, ids.StoreID(first.StoreId))
	cancel()
	if err != nil {
		return stream.Send(&accesspb.TunnelResponse{Failure: err.Error()})
	}
	// The stream's context ends when the client leaves or this method returns.
	context.AfterFunc(stream.Context(), func() { _ = member.Close() })
	if err := stream.Send(&accesspb.TunnelResponse{}); err != nil {
		return err
	}
	go toMember(stream, member) // can't be awaited, because only returning interrupts Recv
	buf := make([]byte, readSize)
	for {
		n, err := member.Read(buf)
		if err != nil {
			return nil // the client sees the end of its connection
		}
		if err := stream.Send(&accesspb.TunnelResponse{Data: buf[:n]}); err != nil {
			return err
		}
	}
}

func toMember(stream accesspb.Access_TunnelServer, member net.Conn) {
	for {
		m, err := stream.Recv()
		if err != nil || len(m.Data) > maxData {
			_ = member.Close()
			return
		}
		if _, err := member.Write(m.Data); err != nil {
			return // the reader still delivers the member's last bytes, such as a TLS alert
		}
	}
}
