package rpc

import (
	"context"
	"net"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/locuskv/locus/internal/protocol/connlimit"
	"github.com/locuskv/locus/internal/protocol/evictions"
	"github.com/locuskv/locus/internal/protocol/inbound"
	"github.com/locuskv/locus/internal/protocol/unsent"
)

// Limits bound the memory that clients can make a gRPC server hold (rule U36). Only Log may be nil.
type Limits struct {
	Connections *connlimit.Limit
	Inbound     *inbound.Budget
	// Unsent counts the messages that gRPC keeps, which can be long after their handlers have returned.
	Unsent *unsent.Budget
	Log    *evictions.Log
}

// ServerOptions are those of a server that serves clients. They must precede all others. The server's tap handler must
// admit or release the Place of each call, and call Meter for those of clients.
func (l Limits) ServerOptions(creds credentials.TransportCredentials) []grpc.ServerOption {
	return slices.Concat(
		[]grpc.ServerOption{grpc.ChainStreamInterceptor(meterStream)}, countUnsent(l.Unsent), ServerOptions(creds),
		// These two replace those of ServerOptions. A limitedConn has its own buffer.
		[]grpc.ServerOption{grpc.Creds(limited{disconnectable{creds}, l}), grpc.ReadBufferSize(0)},
	)
}

// limited are server credentials whose connections count against limits.
type limited struct {
	disconnectable
	limits Limits
}

func (l limited) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	place := l.limits.Connections.Open(func() {
		l.limits.Log.Report(raw.RemoteAddr(), evictions.Stranger)
		_ = raw.Close() // it may be in its handshake
	})
	conn, info, err := l.disconnectable.ServerHandshake(raw)
	if err != nil {
		place.Release() // also for a side connection, which the limit on streams bounds
		return conn, info, err
	}

	c := &limitedConn{addressedConn: conn.(*addressedConn), log: l.limits.Log, place: place}
	c.limited = c
	c.meter = newMeter(conn, l.limits.Inbound.Open(func() { c.evict(evictions.Inbound) }))
	context.AfterFunc(c.life, c.place.Release)
	return c, info, nil
}

type limitedConn struct {
	*addressedConn
	log   *evictions.Log
	place *connlimit.Conn
	meter *meter
}

func (c *limitedConn) Read(b []byte) (int, error) { return c.meter.Read(b) }

func (c *limitedConn) evict(why evictions.Reason) {
	c.log.Report(c.RemoteAddr(), why)
	_ = c.Close()
}

// connOf returns the connection of a call. REQUIRES: the server has Limits.
func connOf(ctx context.Context) *limitedConn {
	p, _ := peer.FromContext(ctx)
	return p.Addr.(connAddr).conn.limited
}

// Place returns the place of a call's connection in the limit on connections. REQUIRES: the server has Limits.
func Place(ctx context.Context) *connlimit.Conn { return connOf(ctx).place }

// Evict closes the connection of a call whose client does not read. REQUIRES: the server has Limits.
func Evict(ctx context.Context) { connOf(ctx).evict(evictions.Unsent) }
