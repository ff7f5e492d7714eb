// Package relay forwards a client's connection to a member of the cluster that the client can't reach itself. The
// client may be another node (rule L30).
//
// It copies bytes and lends no credentials: the client does its own TLS handshake with the member, which checks every
// call as it does on a direct connection. Only the source address differs, so no permission may depend on that.
package relay

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/share"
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
	open *share.Pool // of tunnels
}

// New returns a Relay through which one user can have limit tunnels.
func New(dial Dial, limit int) *Relay {
	l := share.Limit{Name: "forwarded connections", Max: share.Each(int64(limit)), Cure: "the limit grows with --memory", RetryAfter: time.Second}
	return &Relay{dial: dial, open: share.NewPool(l)}
}

// Usage returns the use of the limit on tunnels.
func (r *Relay) Usage() []share.Usage { return []share.Usage{r.open.Usage()} }

// Tunnel serves one tunnel until either side closes it. It has no queue, so a slow reader slows the writer.
func (r *Relay) Tunnel(stream accesspb.Access_TunnelServer, by share.Claimant) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if refused, ok := errors.AsType[*api.OverloadedError](r.open.Take(by, 1)); ok {
		return api.ToStatus(&api.UnavailableError{Reason: refused.Reason}) // the client tries another node
	}
	defer r.open.Give(by.Owner, 1)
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
