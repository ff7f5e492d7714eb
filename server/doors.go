package server

import (
	"context"
	"crypto/tls"
	"net"
	"sync"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/server/doors"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// openDoors opens the door for Redis's protocol.
//
// The doors' clients are like any other: they ask this node by its address, and learn the others from it. With TLS they
// have the node's certificate, but each names the user for whom it acts, and has only that user's permissions. Only
// their Batch streams to this node bypass the network (openStream).
func (n *node) openDoors(context.Context) error {
	if n.redis == nil {
		return nil
	}
	o := redisdoor.Options{Client: n.doorClient, Keyspace: n.o.RedisKeyspace, Version: n.o.Version, MaxBytes: n.o.memoryPlan().Frontend}
	o.Connections, o.Evictions = n.limits.Connections, n.limits.Log
	o.ClusterVersion = n.gate.Version
	o.OnConnect = trackRedis(n.activity)
	if n.creds.own != nil {
		o.TLS = n.serverTLS
	}
	n.redisDoor = redisdoor.New(o)
	n.alerts.Watch(n.redisDoor.Usage)
	n.wg.Go(func() { _ = n.redisDoor.Serve(doors.Listener(n.redis, doors.Stall)) }) // ends with the door, without an error
	return nil
}

// dialFromDoor opens a connection to a node for the doors' client. It does the TLS handshake itself, because a client takes
// its certificate and authorities once, and those of a node change.
func (n *node) dialFromDoor(ctx context.Context, addr string) (net.Conn, error) {
	at, dial := addr, n.pool.Dial
	if addr == n.address { // what others call this node may not lead here from inside
		at, dial = n.listener.Addr().String(), machine.Dialer(n.o.machine, nil)
	}
	c, err := dial(ctx, at)
	if err != nil || n.creds.own == nil {
		return c, err
	}
	config := n.creds.own.ClientConfig()
	config.ServerName, _, _ = net.SplitHostPort(addr)
	config.NextProtos = []string{"h2"}
	secure := tls.Client(c, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = c.Close()
		return nil, err
	}
	return secure, nil
}

// closeDoors refuses new requests at the doors, and gives those under way until the end of ctx.
func (n *node) closeDoors(ctx context.Context) {
	var closing sync.WaitGroup
	if n.redisDoor != nil {
		closing.Go(func() { n.redisDoor.Close(ctx) })
	}
	if n.door != nil {
		n.door.Close(ctx)
		n.page.Close()
	}
	closing.Wait()
	n.doorClient.Close()
}
