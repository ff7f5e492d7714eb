package rpc

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/server/internal/peers/watchdog"
)

// reconnect paces the attempts to reach a node again. They are quick at first, because most nodes that vanish are
// restarting, and at most a second apart, because a cluster that starts may be waiting for this node.
var reconnect = backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}

// Class separates kinds of traffic. Each class has a connection of its own, so that, for example, a snapshot that
// fills a connection's flow-control window does not delay heartbeats.
type Class int

// The classes.
const (
	Control    Class = iota // joins, administration, requests to ranges
	Raft                    // Raft messages
	Bulk                    // snapshots
	Functions               // parts of range functions: they may use up all concurrent calls of a connection (maxStreams)
	Heartbeats              // heartbeats: calls on Control may wait for a heartbeat, so they must not be able to block it
	tunnels                 // connections to a third node that the peer forwards (rule L30)
	// JobOrders is for orders to work on jobs, which stay open for minutes. Each class above it is a further connection for them.
	JobOrders
)

// MaxCalls is the number of calls that one connection to a node of any release can have open. Further calls may wait.
const MaxCalls = 1024

// Pool keeps one connection per address and class. Make it with NewPool, end it with Close.
type Pool struct {
	options  []grpc.DialOption
	detours  DetourOptions // zero: all connections are direct
	watchdog *watchdog.Watchdog

	mu struct {
		sync.Mutex
		conns  map[poolKey]*grpc.ClientConn
		paths  map[string]*path // by address
		closed bool
	}
}

type poolKey struct {
	address string
	class   Class
}

// ErrPoolClosed is what Get fails with once the pool is closed.
var ErrPoolClosed = errors.New("rpc: connection pool is closed")

// NewPool makes a pool whose connections have the options.
func NewPool(options ...grpc.DialOption) *Pool {
	p := &Pool{options: options}
	p.mu.conns = make(map[poolKey]*grpc.ClientConn)
	p.mu.paths = make(map[string]*path)
	p.watchdog = watchdog.New(p.pingPeer)
	return p
}

// Watchdog returns the watchdog that pings the pool's peers. It ends with the pool.
func (p *Pool) Watchdog() *watchdog.Watchdog { return p.watchdog }

// Get returns the connection to an address. It does not wait for it to be up.
func (p *Pool) Get(address string, class Class) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed {
		return nil, ErrPoolClosed
	}
	k := poolKey{address, class}
	if c := p.mu.conns[k]; c != nil {
		return c, nil
	}
	options := p.options
	if p.detours.Dial != nil && class != Raft && class != tunnels {
		dial := func(ctx context.Context, address string) (net.Conn, error) { return p.dialClass(ctx, address, class) }
		options = append(slices.Clip(options), grpc.WithContextDialer(dial))
	}
	c, err := grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return nil, err
	}
	p.mu.conns[k] = c
	return c, nil
}

// Unreachable reports whether the last attempt to connect to an address failed or is still under way. An address that
// was never called is not unreachable.
func (p *Pool) Unreachable(address string, class Class) bool {
	p.mu.Lock()
	c := p.mu.conns[poolKey{address, class}]
	p.mu.Unlock()
	if c == nil {
		return false
	}
	state := c.GetState()
	return state == connectivity.TransientFailure || state == connectivity.Connecting
}

// Retain closes the connections to all other addresses. Nodes move and leave, so this keeps the pool as large as the
// cluster.
func (p *Pool) Retain(addresses map[string]bool) {
	var drop []*grpc.ClientConn
	p.mu.Lock()
	for k, c := range p.mu.conns {
		if !addresses[k.address] {
			drop = append(drop, c)
			delete(p.mu.conns, k)
		}
	}
	// A tunnel to another address ends with its next check.
	maps.DeleteFunc(p.mu.paths, func(address string, way *path) bool { return !addresses[address] && !way.checking.Load() })
	p.mu.Unlock()
	for _, c := range drop {
		_ = c.Close()
	}
}

// Close closes every connection; calls in progress fail.
func (p *Pool) Close() {
	p.mu.Lock()
	p.mu.closed = true
	p.mu.Unlock()
	p.Retain(nil)
	p.watchdog.Close()
}

// Connected waits until a connection is established. If it fails, the caller knows that no request was sent.
func Connected(ctx context.Context, cc *grpc.ClientConn, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		s := cc.GetState()
		switch s {
		case connectivity.Ready:
			return nil
		case connectivity.Idle:
			cc.Connect()
		case connectivity.TransientFailure, connectivity.Shutdown:
			// gRPC gives the reason for the failure only to a call.
			why := status.Convert(ping(ctx, cc))
			return &api.UnavailableError{Reason: "no connection to " + cc.Target() + ": " + why.Message()}
		}
		if !cc.WaitForStateChange(ctx, s) {
			return &api.UnavailableError{Reason: "no connection to " + cc.Target() + " in time"}
		}
	}
}

// ping calls a method that does not exist, which gRPC refuses at once on a node of any release, however busy its store is.
// It returns nil if that refusal arrives.
func ping(ctx context.Context, cc *grpc.ClientConn, options ...grpc.CallOption) error {
	err := cc.Invoke(ctx, "/locus.v1.Locus/Nothing", &emptypb.Empty{}, &emptypb.Empty{}, options...)
	if status.Code(err) == codes.Unimplemented {
		return nil
	}
	return err
}
