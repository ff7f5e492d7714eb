// Package machine is the seam through which a node or a client reaches the network and the clocks.
//
// A program runs on [Real]. A test passes a host of package simnet instead, in the context that it gives to
// server.Start or client.Open, and then the whole cluster runs in memory and in the fake time of testing/synctest.
// Timers and timeouts need no seam, because synctest replaces those of package time.
//
// Code that runs on a node must follow two rules, or it stops the fake clock and the test hangs:
//
//   - It waits for no socket, pipe or other file, except through a Machine.
//   - It holds no sync.Mutex while it waits for a timer or the network, if another goroutine may want that mutex. It
//     uses a [Mutex] instead.
//
// A channel or timer must also not outlive its cluster, for example in a global sync.Pool.
package machine

import (
	"context"
	"net"
	"time"

	"github.com/locuskv/locus/internal/base/boottime"
)

// Machine is the computer on which a node or a client runs.
type Machine interface {
	Network
	// Now reads the wall clock, which may jump.
	Now() time.Time
	// Monotonic reads a clock that cannot be set, and that goes on while the machine sleeps. It is never 0.
	Monotonic() time.Duration
	// ID is equal for programs whose clocks stop together, as when a hypervisor pauses their machine. 0: it is not known.
	ID() uint64
	// Crashed reports whether a test has crashed the machine. A node on it must then end without saving anything.
	Crashed() bool
}

// Network is a machine's access to TCP, UDP and DNS. Addresses have the form host:port.
type Network interface {
	Listen(address string) (Listener, error)
	ListenPacket(address string) (net.PacketConn, error)
	// Dial opens a TCP connection from one of the machine's IP addresses. If from is nil, the machine chooses it.
	Dial(ctx context.Context, from net.IP, address string) (net.Conn, error)
	LookupIP(ctx context.Context, host string) ([]net.IP, error)
}

// Listener accepts TCP connections. A deadline interrupts Accept and leaves the port bound.
type Listener interface {
	net.Listener
	SetDeadline(time.Time) error
}

// Dialer returns Dial in the form that gRPC and client.Options take.
func Dialer(n Network, from net.IP) func(ctx context.Context, address string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) { return n.Dial(ctx, from, address) }
}

type key struct{}

// With returns a context that makes server.Start and client.Open use m.
func With(ctx context.Context, m Machine) context.Context { return context.WithValue(ctx, key{}, m) }

// From returns the argument of [With], or [Real].
func From(ctx context.Context) Machine {
	if m, ok := ctx.Value(key{}).(Machine); ok {
		return m
	}
	return Real
}

// Real is the machine on which this process runs.
var Real Machine = system{}

// Skewed returns [Real] with a wall clock that is ahead by offset.
func Skewed(offset time.Duration) Machine { return system{offset} }

// IsReal reports whether n is the network of the operating system.
func IsReal(n Network) bool {
	switch n.(type) {
	case system, *virtual:
		return true
	}
	return false
}

type system struct{ offset time.Duration }

func (s system) Now() time.Time         { return time.Now().Add(s.offset) }
func (system) Monotonic() time.Duration { return boottime.Now() }
func (system) ID() uint64               { return systemID() }
func (system) Crashed() bool            { return false }

func (system) Listen(address string) (Listener, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	return l.(*net.TCPListener), nil
}

func (system) ListenPacket(address string) (net.PacketConn, error) {
	return net.ListenPacket("udp", address)
}

func (system) Dial(ctx context.Context, from net.IP, address string) (net.Conn, error) {
	var d net.Dialer
	if from != nil {
		d.LocalAddr = &net.TCPAddr{IP: from}
	}
	return d.DialContext(ctx, "tcp", address)
}

func (system) LookupIP(ctx context.Context, host string) ([]net.IP, error) {
	return net.DefaultResolver.LookupIP(ctx, "ip", host)
}
