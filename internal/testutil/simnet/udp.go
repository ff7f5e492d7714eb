package simnet

import (
	"bytes"
	"net"
	"net/netip"
	"os"
	"time"
)

// maxDatagrams bounds the datagrams that wait to be read. Further ones are lost.
const maxDatagrams = 1024

// packetConn is a bound UDP port.
type packetConn struct {
	host     *Host
	at       netip.AddrPort
	changed  waiter
	arrived  []datagram
	deadline time.Time
	closed   bool
}

type datagram struct {
	data []byte
	from net.Addr
}

// ListenPacket implements machine.Network.
func (h *Host) ListenPacket(address string) (net.PacketConn, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	at, err := bind(h, h.n.packets, address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "udp", Addr: net.UDPAddrFromAddrPort(at), Err: err}
	}
	p := &packetConn{host: h, at: at}
	p.changed.L, h.n.packets[at.Port()] = &h.n.mu, p
	return p, nil
}

func (p *packetConn) LocalAddr() net.Addr               { return net.UDPAddrFromAddrPort(p.at) }
func (p *packetConn) SetDeadline(t time.Time) error     { return p.SetReadDeadline(t) }
func (p *packetConn) SetReadDeadline(t time.Time) error { return p.changed.set(&p.deadline, t) }
func (p *packetConn) SetWriteDeadline(time.Time) error  { return nil } // a write never waits

func (p *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	p.host.n.mu.Lock()
	defer p.host.n.mu.Unlock()
	for {
		switch {
		case p.closed:
			return 0, nil, net.ErrClosed
		case passed(p.deadline):
			return 0, nil, os.ErrDeadlineExceeded
		case len(p.arrived) > 0:
			d := p.arrived[0]
			p.arrived = p.arrived[1:]
			return copy(b, d.data), d.from, nil
		}
		p.changed.wait(p.deadline, time.Time{})
	}
}

func (p *packetConn) WriteTo(b []byte, to net.Addr) (int, error) {
	at, err := parse(to.String())
	if err != nil {
		return 0, err
	}
	n := p.host.n
	n.mu.Lock()
	defer n.mu.Unlock()
	if p.closed {
		return 0, net.ErrClosed
	}
	p.host.sent.Datagrams++
	p.host.sent.Bytes += len(b)
	if q := n.packets[at.Port()]; q != nil && !n.link(p.host, q.host).isCut() {
		d := datagram{data: bytes.Clone(b), from: p.LocalAddr()}
		time.AfterFunc(n.link(p.host, q.host).delay, func() { q.deliver(d) })
	}
	return len(b), nil
}

func (p *packetConn) deliver(d datagram) {
	p.host.n.mu.Lock()
	defer p.host.n.mu.Unlock()
	if len(p.arrived) < maxDatagrams {
		p.arrived = append(p.arrived, d)
		p.changed.Broadcast()
	}
}

func (p *packetConn) Close() error {
	p.host.n.mu.Lock()
	defer p.host.n.mu.Unlock()
	p.close()
	return nil
}

// close is Close with the network's mutex locked.
func (p *packetConn) close() {
	if !p.closed {
		delete(p.host.n.packets, p.at.Port())
	}
	p.closed = true
	p.changed.Broadcast()
}
