package simnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/locuskv/locus/internal/base/boottime"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/retry"
)

// Host is a machine on a Network.
type Host struct {
	n       *Network
	id      uint64
	offset  atomic.Int64 // of the wall clock, in nanoseconds
	free    atomic.Uint64
	sync    atomic.Int64 // the delay of a sync, in nanoseconds
	crashed bool
	sent    Traffic
}

// Traffic counts writes to connections, datagrams, and the bytes of both.
type Traffic struct{ Writes, Datagrams, Bytes int }

// TakeTraffic returns what the host has sent since the last call.
func (h *Host) TakeTraffic() (sent Traffic) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	sent, h.sent = h.sent, Traffic{}
	return sent
}

var _ machine.Machine = (*Host)(nil)

// Network returns the network of the host.
func (h *Host) Network() *Network { return h.n }

// SetClockOffset makes the wall clock of the host lead the bubble's clock, or lag it if the offset is negative.
func (h *Host) SetClockOffset(offset time.Duration) { h.offset.Store(int64(offset)) }

// SetFreeBytes makes a node on the host see so much free disk space. With 0, it sees that of the real disk.
func (h *Host) SetFreeBytes(n uint64) { h.free.Store(n) }

// FreeBytes returns the argument of [Host.SetFreeBytes].
func (h *Host) FreeBytes() uint64 { return h.free.Load() }

// SetSyncDelay sets the time that a node on the host needs to sync its Raft log.
func (h *Host) SetSyncDelay(d time.Duration) { h.sync.Store(int64(d)) }

// DelaySync waits for the argument of [Host.SetSyncDelay].
func (h *Host) DelaySync() { time.Sleep(time.Duration(h.sync.Load())) }

// Now implements machine.Machine.
func (h *Host) Now() time.Time { return time.Now().Add(time.Duration(h.offset.Load())) }

// ID implements machine.Machine.
func (h *Host) ID() uint64 { return h.id }

// Monotonic implements machine.Machine.
func (h *Host) Monotonic() time.Duration { return boottime.Now() }

// Crash closes all sockets of the host at once, as the kernel does when a process is killed. Until [Host.Boot], the
// host opens no new ones.
func (h *Host) Crash() {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	h.crashed = true
	for _, l := range h.n.listeners {
		if l.host == h {
			l.close()
		}
	}
	for _, p := range h.n.packets {
		if p.host == h {
			p.close()
		}
	}
	for c := range h.n.conns {
		if c.host == h {
			c.close()
		}
	}
	h.n.wakeAll()
}

// Boot undoes [Host.Crash]. REQUIRES: the node that ran on the host has stopped.
func (h *Host) Boot() {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	h.crashed = false
}

// Crashed implements machine.Machine.
func (h *Host) Crashed() bool {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	return h.crashed
}

// LookupIP implements machine.Network. The only host name is localhost.
func (h *Host) LookupIP(_ context.Context, host string) ([]net.IP, error) {
	ip, err := lookup(host)
	if err != nil {
		return nil, err
	}
	return []net.IP{ip.AsSlice()}, nil
}

// Dial implements machine.Network. It takes one round trip, and waits while the link is cut.
func (h *Host) Dial(ctx context.Context, from net.IP, address string) (net.Conn, error) {
	to, err := parse(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	source, ok := netip.AddrFromSlice(from)
	if !ok {
		source = loopback
	}
	c, err := h.dial(ctx, source.Unmap(), to)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
	}
	return c, nil
}

func (h *Host) dial(ctx context.Context, from netip.Addr, to netip.AddrPort) (*conn, error) {
	for ctx.Err() == nil {
		c, roundTrip, healed, err := h.connect(from, to)
		if err != nil {
			return nil, err
		}
		if c == nil {
			select {
			case <-healed:
			case <-ctx.Done():
			}
			continue
		}
		if roundTrip == 0 || retry.Sleep(ctx, roundTrip) == nil {
			return c, nil
		}
		_ = c.Close()
	}
	return nil, ctx.Err()
}

// connect puts a new connection into the backlog of a listener. If the link is cut, it returns only a channel that is
// closed when the caller should try again.
func (h *Host) connect(from netip.Addr, to netip.AddrPort) (_ *conn, roundTrip time.Duration, healed <-chan struct{}, _ error) {
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[to.Port()]
	if h.crashed {
		return nil, 0, nil, syscall.ENETDOWN
	}
	if l == nil || !l.at.Addr().IsUnspecified() && l.at.Addr() != to.Addr() {
		return nil, 0, nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	out, back := n.link(h, l.host), n.link(l.host, h)
	if out.isCut() || back.isCut() {
		return nil, 0, n.healed, nil
	}
	n.lastSource++
	source := netip.AddrPortFrom(from, firstSource+n.lastSource%(firstPort-firstSource))
	up, down := n.newStream(out), n.newStream(back)
	near := &conn{host: h, peer: l.host, local: source, remote: to, in: down, out: up}
	far := &conn{host: l.host, peer: h, local: to, remote: source, in: up, out: down}
	n.conns[near], n.conns[far] = struct{}{}, struct{}{}
	l.backlog = append(l.backlog, far)
	l.changed.Broadcast()
	return near, out.delay + back.delay, nil, nil
}

// firstSource is the lowest port from which connections come.
const firstSource = 32768
