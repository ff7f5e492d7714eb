package transport

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"

	"github.com/locuskv/locus/internal/protocol/tunnel"
)

// dialTunnel connects to a store through one of the configured addresses. It prefers those that it is connected to, and
// otherwise takes them in random order, so that an unresponsive one does not fail every attempt. The store's own
// address comes last, because its connection may look established although it is silent.
func (c *Conns) dialTunnel(ctx context.Context, store uint64, own string) (net.Conn, error) {
	var connected, others, itself []string
	established := c.Established()
	for _, i := range rand.Perm(len(c.o.Entries)) {
		if entry := c.o.Entries[i]; entry == own {
			itself = append(itself, entry)
		} else if slices.Contains(established, entry) {
			connected = append(connected, entry)
		} else {
			others = append(others, entry)
		}
	}
	var last error
	for _, entry := range slices.Concat(connected, others, itself) {
		conn, err := c.tunnelThrough(ctx, entry, store)
		if err == nil {
			return conn, nil
		}
		last = fmt.Errorf("dial through %s: %v", entry, err)
		if errors.Is(err, tunnel.ErrMemberDown) || ctx.Err() != nil {
			break
		}
	}
	return nil, last
}

// tunnelThrough opens a tunnel. As with any dialer, ctx bounds only the opening.
func (c *Conns) tunnelThrough(ctx context.Context, entry string, store uint64) (net.Conn, error) {
	p, err := c.connectDirectly(ctx, entry)
	if err != nil {
		return nil, err
	}
	conn, err := tunnel.Open(ctx, p.cc, store, c.o.Spawn)
	if err != nil {
		return nil, err
	}
	return &bufferedConn{Conn: conn}, nil
}
