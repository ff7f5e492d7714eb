package rpc

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// Disconnect starts to close the connection of a call, and reports whether it can. A client must open a new connection
// to present a renewed certificate.
func Disconnect(p *peer.Peer) bool {
	a, ok := p.Addr.(connAddr)
	if ok {
		go a.conn.Close() // TLS waits up to 5 s for room to send its alert
	}
	return ok
}

// disconnectable are server credentials whose connections Disconnect can close. The peer's address is all that gRPC
// reveals of a connection, so the address leads to it.
type disconnectable struct {
	credentials.TransportCredentials
}

func (d disconnectable) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := d.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return conn, info, err
	}
	life, end := context.WithCancel(context.Background())
	return &addressedConn{Conn: conn, life: life, end: end}, info, nil
}

type addressedConn struct {
	net.Conn
	life    context.Context // ends when the connection is closed
	end     context.CancelFunc
	limited *limitedConn // nil if the server has no Limits
}

func (c *addressedConn) RemoteAddr() net.Addr { return connAddr{c.Conn.RemoteAddr(), c} }

func (c *addressedConn) Close() error {
	defer c.end()
	return c.Conn.Close()
}

type connAddr struct {
	net.Addr
	conn *addressedConn
}
