package server

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/raftstore"
)

// Node is one running node. Start creates it, and Stop ends it.
type Node struct {
	// NB: No field or method may lead to the type node or to a component. Every package that names Node would compile
	// the generic types in them again, which takes seconds. Function values hide those types.
	shutDown func(context.Context) error
	hasLeft  func() bool

	ident         raftstore.Ident
	address       string // gRPC, as advertised
	httpAddress   string
	httpSecure    bool
	gossipAddress string
	redis         net.Listener // nil without Options.RedisListen

	stopping atomic.Bool
	failed   chan struct{} // closed after a failure that ends the node
	stopped  chan struct{} // closed once Stop is done
	mu       struct {
		sync.Mutex
		failure error
		stopErr error
	}
}

// Start opens a node's directory, or creates it, and starts the node; the package comment has the steps. ctx bounds
// the start only: an empty node with Options.Join keeps asking until ctx ends. If a step fails, everything that was
// started is stopped, and nothing on disk is damaged.
//
//go:noinline
func Start(ctx context.Context, o Options) (*Node, error) {
	n, err := start(ctx, o) // inlining Start would expose the type node to the caller's package
	if err != nil {
		return nil, err
	}
	return &n.Node, nil
}

// Addr is the gRPC address under which clients and nodes reach this node.
func (n *Node) Addr() string { return n.address }

// HTTPAddr is the address of health checks, metrics and profiles and, with Options.Insecure, of data.
func (n *Node) HTTPAddr() string { return n.httpAddress }

// RedisAddr is the address for clients that speak Redis's protocol; empty without Options.RedisListen.
func (n *Node) RedisAddr() string {
	if n.redis == nil {
		return ""
	}
	return n.redis.Addr().String()
}

// HTTPSecure reports whether HTTPAddr takes TLS.
func (n *Node) HTTPSecure() bool { return n.httpSecure }

// GossipAddr is the address of membership gossip.
func (n *Node) GossipAddr() string { return n.gossipAddress }

// ClusterID is the UUID of the node's cluster.
func (n *Node) ClusterID() string { return n.ident.ClusterID }

// NodeID is the node's UUID, which never changes.
func (n *Node) NodeID() string { return n.ident.NodeID }

// StoreID is the number of the node's store in its cluster.
func (n *Node) StoreID() uint64 { return uint64(n.ident.StoreID) }

// Wait waits until the node has been stopped or has failed: a write or a sync failed, or data was found damaged.
// After a failure the process must end, because what it would acknowledge could be lost. A node that has been
// decommissioned stops by itself (Left).
func (n *Node) Wait() error {
	select {
	case <-n.failed:
	case <-n.stopped:
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return errors.Join(n.mu.failure, n.mu.stopErr)
}

// Stop ends the node in order (see the package comment) and returns the errors of the steps. A crash instead loses
// nothing that was acknowledged, but Stop saves the other nodes an election and this node the recovery. If it is
// called again, it waits for the first call.
func (n *Node) Stop(ctx context.Context) error {
	if !n.stopping.Swap(true) {
		err := n.shutDown(ctx)
		n.mu.Lock()
		n.mu.stopErr = err
		n.mu.Unlock()
		close(n.stopped)
	}
	<-n.stopped
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.stopErr
}

// Left reports whether the node has been decommissioned. It then stops by itself, and its directory can be deleted.
func (n *Node) Left() bool { return n.hasLeft() }
