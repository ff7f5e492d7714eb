package gossip

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/locuskv/locus/internal/base/machine"
)

// transport is a memberlist.Transport on a simulated network. On the real one, memberlist uses its own, which also
// chooses an interface to advertise and sizes the socket's buffers.
type transport struct {
	network  machine.Network
	listener net.Listener
	socket   net.PacketConn
	streams  chan net.Conn
	packets  chan *memberlist.Packet
	closed   chan struct{}
	readers  sync.WaitGroup
}

func newTransport(network machine.Network, address string) (*transport, error) {
	l, err := network.Listen(address)
	if err != nil {
		return nil, err
	}
	socket, err := network.ListenPacket(l.Addr().String())
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	t := &transport{
		network: network, listener: l, socket: socket,
		streams: make(chan net.Conn), packets: make(chan *memberlist.Packet), closed: make(chan struct{}),
	}
	t.readers.Go(t.accept)
	t.readers.Go(t.receive)
	return t, nil
}

func (t *transport) accept() {
	for {
		c, err := t.listener.Accept()
		if err != nil {
			return
		}
		select {
		case t.streams <- c:
		case <-t.closed:
			_ = c.Close()
		}
	}
}

func (t *transport) receive() {
	for buf := make([]byte, 64<<10); ; {
		n, from, err := t.socket.ReadFrom(buf)
		if err != nil {
			return
		}
		select {
		case t.packets <- &memberlist.Packet{Buf: slices.Clone(buf[:n]), From: from, Timestamp: time.Now()}:
		case <-t.closed:
		}
	}
}

func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *transport) StreamCh() <-chan net.Conn           { return t.streams }

func (t *transport) FinalAdvertiseAddr(ip string, _ int) (net.IP, int, error) {
	bound := t.listener.Addr().(*net.TCPAddr)
	if ip == "" {
		return bound.IP, bound.Port, nil
	}
	given, err := netip.ParseAddr(ip)
	return given.AsSlice(), bound.Port, err
}

func (t *transport) WriteTo(b []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err == nil {
		_, err = t.socket.WriteTo(b, net.UDPAddrFromAddrPort(to))
	}
	return time.Now(), err
}

func (t *transport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return t.network.Dial(ctx, nil, address)
}

func (t *transport) Shutdown() error {
	close(t.closed)
	err := errors.Join(t.listener.Close(), t.socket.Close())
	t.readers.Wait()
	return err
}
