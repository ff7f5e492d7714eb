package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/retry"
)

// Links are proxies between nodes. All traffic from one node to another, gRPC and gossip, goes through a proxy in front
// of the receiver, which identifies the sender by its address. Network namespaces would need root.
//
//	node i  127.0.0.(10+i) ──▶ 127.0.1.(10+j), advertised ──▶ 127.0.0.(10+j)  node j
//	client  127.0.0.1      ──▶ 127.0.1.(10+j)             ──▶ 127.0.0.(10+j), never cut
//
// Each direction of each pair of nodes is a separate link. Nothing passes a link that is cut. TCP data is held back
// until the link is healed, as TCP does if packets are lost, and is then delivered, however late. UDP packets of
// memberlist are lost. The end of a connection is held back too.
//
// The links can also delay all traffic, that of clients included: each direction then takes half of a round trip.
//
// NB: memberlist dials from any address, so gossip by TCP (exchanges of the whole list, and probes that had no answer
// by UDP) is held back if any link to the dialled node, or from it for the answers, is cut.
//
// Its methods are safe for concurrent use.
type Links struct {
	rtt    time.Duration
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu struct {
		sync.Mutex
		proxies []*proxy
		links   map[pair]Link
		changed chan struct{} // closed when a link changes
		held    int           // number of reads and packets that met a cut link
	}
}

// Link is the state of one direction between two nodes. The zero value is a good link.
type Link struct {
	Cut   bool
	Delay time.Duration // in addition to the delay of all links
	Loss  float64       // share of the gossip packets that are lost, from 0 to 1; TCP resends lost packets
}

type pair struct{ from, to int }

// proxy is the proxy in front of a node.
type proxy struct {
	index          int
	grpc, gossip   string // addresses that the node itself listens on
	tcp, gossipTCP net.Listener
	udp            net.PacketConn
	udpTo          net.Addr
}

// hostOf returns the IP address of a node.
func hostOf(index int) string { return fmt.Sprintf("127.0.0.%d", firstHost+index) }

// firstHost is the last number of the first node's address. It leaves 127.0.0.1 to clients.
const firstHost = 11

// indexOf returns the index of the node with an address, or -1.
func indexOf(a net.Addr) int {
	host, _, err := net.SplitHostPort(a.String())
	ip := net.ParseIP(host).To4()
	if err != nil || ip == nil || ip[1] != 0 || ip[2] != 0 || ip[3] < firstHost {
		return -1
	}
	return int(ip[3]) - firstHost
}

// NewLinks returns links that add rtt to each round trip. The caller must call Close.
func NewLinks(rtt time.Duration) *Links {
	l := &Links{rtt: rtt}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.mu.links = make(map[pair]Link)
	l.mu.changed = make(chan struct{})
	return l
}

// add creates the proxy of a node, and returns the address to advertise.
func (l *Links) add(index int, grpc, gossip string) (advertise string, err error) {
	host := fmt.Sprintf("127.0.1.%d", firstHost+index)
	advertise, err = child.FreeAddress(host)
	if err != nil {
		return "", err
	}
	p := &proxy{index: index, grpc: grpc, gossip: gossip}
	_, port, err := net.SplitHostPort(gossip) // memberlist advertises one port, so the proxy uses the node's
	if err != nil {
		return "", err
	}
	if p.udpTo, err = net.ResolveUDPAddr("udp", gossip); err != nil {
		return "", err
	}
	var errs [3]error
	p.tcp, errs[0] = net.Listen("tcp", advertise)
	p.gossipTCP, errs[1] = net.Listen("tcp", net.JoinHostPort(host, port))
	p.udp, errs[2] = net.ListenPacket("udp", net.JoinHostPort(host, port))
	if err := errors.Join(errs[:]...); err != nil {
		p.close()
		return "", fmt.Errorf("cluster: links between nodes need addresses of their own: %w", err)
	}
	l.mu.Lock()
	l.mu.proxies = append(l.mu.proxies, p)
	l.mu.Unlock()
	l.wg.Go(func() { l.accept(p, p.tcp, p.grpc) })
	l.wg.Go(func() { l.accept(p, p.gossipTCP, p.gossip) })
	l.wg.Go(func() { l.packets(p) })
	return advertise, nil
}

func (p *proxy) close() {
	for _, c := range []io.Closer{p.tcp, p.gossipTCP, p.udp} {
		if c != nil {
			_ = c.Close()
		}
	}
}

// Close ends all proxies and their connections.
func (l *Links) Close() {
	l.cancel()
	l.mu.Lock()
	proxies := l.mu.proxies
	l.mu.Unlock()
	for _, p := range proxies {
		p.close()
	}
	l.wg.Wait()
}

// Set sets the state of one direction between two nodes, which are given by their index in Nodes.
func (l *Links) Set(from, to int, link Link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.links[pair{from, to}] = link
	l.change()
}

// Heal undoes all calls of Set.
func (l *Links) Heal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.mu.links)
	l.change()
}

// change wakes the goroutines that wait for a change. REQUIRES: the lock is held.
func (l *Links) change() {
	close(l.mu.changed)
	l.mu.changed = make(chan struct{})
}

// Held returns how often data or a packet met a cut link.
func (l *Links) Held() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.held
}

// external stands for a sender whose address is not a node's: a client, or a TCP connection of memberlist.
const external = -1

// direction is one direction of a connection.
type direction struct {
	pair
	gossip bool
}

// state returns the current state of a direction. For external it is always good, except for gossip.
func (l *Links) state(d direction) (link Link, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if d.gossip {
		for p, x := range l.mu.links {
			link.Cut = link.Cut || x.Cut && (p.from == d.from || p.to == d.to)
		}
	} else if d.from != external && d.to != external {
		link = l.mu.links[d.pair]
	}
	if link.Cut {
		l.mu.held++
	}
	return link, l.mu.changed
}

// pass waits until a direction is not cut. It returns false if the links are closed.
func (l *Links) pass(d direction) bool {
	for {
		link, changed := l.state(d)
		if !link.Cut {
			return true
		}
		select {
		case <-changed:
		case <-l.ctx.Done():
			return false
		}
	}
}

// accept accepts connections to a node.
func (l *Links) accept(p *proxy, at net.Listener, to string) {
	for {
		c, err := at.Accept()
		if err != nil {
			return // closed
		}
		out := direction{pair{indexOf(c.RemoteAddr()), p.index}, at == p.gossipTCP}
		l.wg.Go(func() { l.connect(c, to, out) })
	}
}

// connect proxies one connection until both sides have closed it.
func (l *Links) connect(a net.Conn, to string, out direction) {
	defer a.Close()
	back := direction{pair{out.to, out.from}, out.gossip}
	// A TCP handshake needs both directions.
	if !l.pass(out) || !l.pass(back) || retry.Sleep(l.ctx, l.delay(out.pair)+l.delay(back.pair)) != nil {
		return
	}
	b, err := (&net.Dialer{}).DialContext(l.ctx, "tcp", to)
	if err != nil {
		return
	}
	defer b.Close()
	stop := context.AfterFunc(l.ctx, func() { _, _ = a.Close(), b.Close() })
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() { l.pump(a, b, out) })
	wg.Go(func() { l.pump(b, a, back) })
	wg.Wait()
}

// maxPacket is larger than any packet of memberlist.
const maxPacket = 64 << 10

// packets forwards gossip packets to a node. They are sent from the sender's proxy, so that answers go there.
func (l *Links) packets(p *proxy) {
	buf := make([]byte, maxPacket)
	for {
		n, from, err := p.udp.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) || l.ctx.Err() != nil {
			return
		}
		if err != nil {
			continue // an ICMP error for an earlier packet to a node that is down
		}
		index := indexOf(from)
		l.mu.Lock()
		var sender *proxy
		if index >= 0 && index < len(l.mu.proxies) {
			sender = l.mu.proxies[index]
		}
		l.mu.Unlock()
		if sender == nil {
			continue
		}
		link, _ := l.state(direction{pair: pair{index, p.index}})
		switch delay := l.delay(pair{index, p.index}); {
		case link.Cut || rand.Float64() < link.Loss:
		case delay > 0:
			packet := append([]byte(nil), buf[:n]...)
			time.AfterFunc(delay, func() { _, _ = sender.udp.WriteTo(packet, p.udpTo) })
		default:
			_, _ = sender.udp.WriteTo(buf[:n], p.udpTo)
		}
	}
}
