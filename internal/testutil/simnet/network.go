package simnet

import (
	"net"
	"net/netip"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/locuskv/locus/internal/base/machine"
)

// Network connects hosts. It must be used only in the bubble that created it.
type Network struct {
	// mu guards all state of the network, its hosts and their sockets. Sockets wait on conditions of it.
	mu         sync.Mutex
	hosts      map[string]*Host
	links      map[[2]*Host]*link
	listeners  map[uint16]*listener
	packets    map[uint16]*packetConn
	conns      map[*conn]struct{}
	lastPort   uint16
	lastSource uint16        // counts the connections, to give them source ports
	healed     chan struct{} // closed and replaced whenever a link is healed or a host crashes
}

// DefaultDelay is the time that data needs between two hosts. Without one, a client that sends requests in a loop would
// never let the clock advance.
const DefaultDelay = time.Millisecond

// link is one direction between two hosts.
type link struct {
	delay time.Duration
	cutAt time.Time // zero unless the link is cut
}

func (l *link) isCut() bool { return !l.cutAt.IsZero() }

// New returns a network without hosts.
func New() *Network {
	return &Network{
		hosts: map[string]*Host{}, links: map[[2]*Host]*link{}, listeners: map[uint16]*listener{},
		packets: map[uint16]*packetConn{}, conns: map[*conn]struct{}{}, healed: make(chan struct{}),
	}
}

// Host returns the host with a name, and creates it if there is none.
func (n *Network) Host(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hosts[name] == nil {
		n.hosts[name] = &Host{n: n, id: machine.IDOf(name)}
	}
	return n.hosts[name]
}

// Clients returns the host on which a test's clients run, unless it gives them hosts of their own.
func (n *Network) Clients() *Host { return n.Host("clients") }

// link returns the link from one host to another. REQUIRES: n.mu is locked.
func (n *Network) link(from, to *Host) *link {
	k := [2]*Host{from, to}
	if n.links[k] == nil {
		n.links[k] = &link{}
		if from != to {
			n.links[k].delay = DefaultDelay
		}
	}
	return n.links[k]
}

// Delay sets the time that data needs between two hosts, in each direction.
func (n *Network) Delay(a, b *Host, oneWay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(a, b).delay, n.link(b, a).delay = oneWay, oneWay
}

// Cut silently blocks the traffic from one host to another. Datagrams are lost. Connections stay open, and their data
// arrives once the link is healed, as if TCP had retransmitted it. New connections wait in both directions.
func (n *Network) Cut(from, to *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.link(from, to); !l.isCut() {
		l.cutAt = time.Now()
	}
}

// Heal undoes [Network.Cut] in both directions.
func (n *Network) Heal(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(a, b).cutAt, n.link(b, a).cutAt = time.Time{}, time.Time{}
	n.wakeAll()
}

// wakeAll makes dials and connections look at their links again. REQUIRES: n.mu is locked.
func (n *Network) wakeAll() {
	close(n.healed)
	n.healed = make(chan struct{})
	for c := range n.conns {
		c.in.changed.Broadcast()
	}
}

// Drop resets the connections between two hosts, and loses the data that has not been read. The hosts can connect again.
func (n *Network) Drop(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.host == a && c.peer == b || c.host == b && c.peer == a {
			c.in.reset = true
			c.in.segments = nil
			c.in.size = 0
			c.in.changed.Broadcast()
		}
	}
}

// The ports that the network chooses are above those that Linux chooses. So a client that a test forgot to put on this
// network finds no real server there.
const firstPort, lastPort = 61000, 65535

// freePort returns a port that nothing is bound to. It cycles through all ports, so a stopped node can come back to its
// own. REQUIRES: n.mu is locked.
func (n *Network) freePort() uint16 {
	for {
		if n.lastPort < firstPort || n.lastPort == lastPort {
			n.lastPort = firstPort - 1
		}
		n.lastPort++
		if n.listeners[n.lastPort] == nil && n.packets[n.lastPort] == nil {
			return n.lastPort
		}
	}
}

// FreeAddress returns an address at which nothing listens, and which the network does not choose for another socket.
func (n *Network) FreeAddress() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return netip.AddrPortFrom(loopback, n.freePort()).String()
}

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// parse resolves an address. The only host name is localhost.
func parse(address string) (netip.AddrPort, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return netip.AddrPort{}, &net.AddrError{Err: "invalid port", Addr: address}
	}
	ip, err := lookup(host)
	return netip.AddrPortFrom(ip, uint16(number)), err
}

func lookup(host string) (netip.Addr, error) {
	switch host {
	case "":
		return netip.IPv4Unspecified(), nil
	case "localhost":
		return loopback, nil
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return ip, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return ip, nil
}

// bind chooses the address of a new socket. A port belongs to one socket of each protocol, whatever its IP address.
// REQUIRES: h.n.mu is locked.
func bind[S any](h *Host, sockets map[uint16]*S, address string) (netip.AddrPort, error) {
	at, err := parse(address)
	switch {
	case err != nil:
	case h.crashed:
		err = syscall.ENETDOWN
	case at.Port() == 0:
		at = netip.AddrPortFrom(at.Addr(), h.n.freePort())
	case sockets[at.Port()] != nil:
		err = syscall.EADDRINUSE
	}
	return at, err
}

// waiter lets the goroutines of a socket wait for a change, or until a time. In a bubble, waiting for a sync.Cond lets
// the clock advance, and waiting for a mutex does not.
type waiter struct{ sync.Cond }

// wait returns after a Broadcast, or at the earlier of two times. A zero time means no limit. REQUIRES: w.L is locked.
func (w *waiter) wait(a, b time.Time) {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		a = b
	}
	if !a.IsZero() {
		defer time.AfterFunc(time.Until(a), func() {
			w.L.Lock()
			defer w.L.Unlock()
			w.Broadcast()
		}).Stop()
	}
	w.Wait()
}

// set changes a deadline of the goroutines that wait.
func (w *waiter) set(deadline *time.Time, to time.Time) error {
	w.L.Lock()
	defer w.L.Unlock()
	*deadline = to
	w.Broadcast()
	return nil
}

// passed reports whether a time has come. The zero time never does.
func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }
