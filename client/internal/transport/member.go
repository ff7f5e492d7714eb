package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/protocol/version"
)

const (
	// headStart is how long a direct connection may take before a tunnel is tried as well.
	headStart = 100 * time.Millisecond
	// directRetry is the time between two attempts to replace a tunnel with a direct connection.
	directRetry = time.Second
	// tunnelLinger is how long streams stay on a replaced tunnel to receive their responses, and how long a tunnel
	// without calls stays open.
	tunnelLinger = 30 * time.Second
)

// member chooses between the two ways to the node at an advertised address: a direct connection, and a tunnel through
// one of the entries (tunnel.go). It uses neither before the node at the other end has identified itself, because on
// the client's network the address may lead to another node or another cluster.
type member struct {
	conns *Conns
	addr  string
	// nodes are the stores with this address. There are several after a node has lost its data and joined again.
	nodes atomic.Pointer[[]*locuspb.NodeInfo]

	// Conns.mu guards these fields.
	doubt  func()           // makes maintain compare the direct path with a tunnel; may be nil
	path   *path            // nil until a caller needs one
	tunnel *grpc.ClientConn // nil until it is first tried
}

// path is the result of one choice. It lasts until its connection fails or is replaced.
type path struct {
	chosen   chan struct{} // closed once cc or err is set
	cc       *grpc.ClientConn
	err      error
	tunneled bool
	replaced chan struct{} // closed when a path of the other kind replaces this one; nil if that can't happen
}

// SetMembers records which stores the advertised addresses stand for. Without it, all connections are direct.
func (c *Conns) SetMembers(nodes []*locuspb.NodeInfo) {
	byAddr := make(map[string][]*locuspb.NodeInfo)
	for _, n := range nodes {
		if n.GetAddress() != "" && n.State != "left" {
			byAddr[n.Address] = append(byAddr[n.Address], n)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, m := range c.mu.members {
		if byAddr[addr] == nil {
			delete(c.mu.members, addr)
			if m.tunnel != nil {
				_ = m.tunnel.Close()
			}
		}
	}
	if c.mu.closed {
		return
	}
	for addr, list := range byAddr {
		if c.mu.members[addr] == nil {
			c.mu.members[addr] = &member{conns: c, addr: addr}
		}
		c.mu.members[addr].nodes.Store(&list)
	}
}

// Connect returns an established connection for calls that any node can serve. A configured address is used as it is,
// whichever node it leads to, so the client can always refresh its list of members. After an error, nothing was sent.
func (c *Conns) Connect(ctx context.Context, addr string) (*grpc.ClientConn, error) {
	connect := c.connectMember
	if slices.Contains(c.o.Entries, addr) {
		connect = c.connectDirectly
	}
	p, err := connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	return p.cc, nil
}

func (c *Conns) connectDirectly(ctx context.Context, addr string) (*path, error) {
	cc, err := c.get(addr)
	if err != nil {
		return nil, err
	}
	return &path{cc: cc}, waitReady(ctx, cc)
}

// connectMember returns an established path to the member that advertises an address.
func (c *Conns) connectMember(ctx context.Context, addr string) (*path, error) {
	c.mu.Lock()
	m := c.mu.members[addr]
	if m == nil || ctx.Err() != nil {
		c.mu.Unlock()
		return c.connectDirectly(ctx, addr)
	}
	first := m.path == nil
	if first {
		m.path = &path{chosen: make(chan struct{}), replaced: make(chan struct{})}
	}
	p := m.path
	c.mu.Unlock()
	if first && !c.o.Spawn(func(ctx context.Context) { m.maintain(ctx, p) }) {
		p.err = ErrClosed
		close(p.chosen)
	}
	select {
	case <-p.chosen:
		if p.err != nil {
			return nil, p.err
		}
		return p, waitReady(ctx, p.cc)
	case <-ctx.Done():
		return nil, notConnected(ctx, addr)
	}
}

// maintain chooses the connection of a path, and ends the path when that fails. It replaces a tunnel when the direct
// connection works, and the direct connection when it is silent and a tunnel works.
func (m *member) maintain(ctx context.Context, p *path) {
	lead := headStart
	if m.conns.tunneled.Load() {
		lead = 0 // the previous race was won by a tunnel
	}
	if p.cc, p.tunneled, p.err = m.race(ctx, lead); p.err != nil {
		m.setPath(nil)
		close(p.chosen)
		return
	}
	m.conns.tunneled.Store(p.tunneled)
	close(p.chosen)
	defer m.setPath(nil)
	for {
		next := &path{chosen: p.chosen, cc: m.awaitReplacement(ctx, p), tunneled: !p.tunneled, replaced: make(chan struct{})}
		if next.cc == nil {
			return
		}
		m.setPath(next)
		m.conns.tunneled.Store(next.tunneled)
		close(p.replaced)
		p = next
	}
}

// Rule L31: A client leaves a silent path.
// When a store falls silent, the client lets the direct connection race a tunnel, and ends the streams on the direct
// one if the tunnel wins. Their requests are repeated under their sessions, as after any lost connection. When the
// gateway of a run sends nothing, the client asks another node about it, and continues elsewhere if the cluster misses
// the gateway's heartbeats (gatewayFailed in package client).
//
// A side connection can fall silent while the gRPC connection works. If it has owed responses for half the time limit
// of an attempt and has delivered none, new requests take a new stream (link.quiet). The core avoids a store that
// it takes for silent, so no new request might come. It therefore repeats its ping when the store falls silent.
//
// Without it: after a cut between a client and a leaseholder, the client waits 15 s for gRPC's pings. A node that is
// cut off from the other nodes fails its share of all queries.
//
// Tests: in internal/suites/serving, TestAClientLeavesASilentConnection, TestABusyClientLeavesASilentConnection,
// TestQueriesLeaveAnIsolatedGateway; in locustest, TestAClientLeavesASilentSideConnection.

// doubt reports that the member at an address does not answer. It does not wait.
func (c *Conns) doubt(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.mu.members[addr]; m != nil && m.doubt != nil {
		m.doubt()
	}
}

// awaitTunnel returns a tunnel once the member has fallen silent and answers only there, or nil if ctx ends first.
func (m *member) awaitTunnel(ctx context.Context) *grpc.ClientConn {
	for ctx.Err() == nil {
		trusted, doubt := context.WithCancel(ctx)
		m.conns.mu.Lock()
		m.doubt = doubt
		m.conns.mu.Unlock()
		<-trusted.Done()
		for ctx.Err() == nil {
			cc, tunneled, err := m.race(ctx, headStart)
			if tunneled {
				return cc
			}
			if err == nil || retry.Sleep(ctx, directRetry) != nil {
				break
			}
		}
	}
	return nil
}

func (m *member) setPath(p *path) {
	m.conns.mu.Lock()
	defer m.conns.mu.Unlock()
	m.path = p
}

// race returns the first connection on which the member identifies itself. The direct one has a head start.
func (m *member) race(ctx context.Context, lead time.Duration) (cc *grpc.ClientConn, tunneled bool, err error) {
	ctx, finish := context.WithTimeout(ctx, DialTimeout)
	defer finish()
	waiting, stopWaiting := context.WithTimeout(ctx, lead)
	defer stopWaiting()
	var tunnel *grpc.ClientConn
	var tunnelErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		<-waiting.Done()
		if tunnel, tunnelErr = m.tryTunnel(ctx); tunnelErr == nil {
			finish()
		}
	})
	if cc, err = m.tryDirect(ctx); err == nil {
		finish()
	}
	stopWaiting()
	wg.Wait()
	switch {
	case err == nil:
		return cc, false, nil
	case tunnelErr == nil:
		return tunnel, true, nil
	case errors.Is(ctx.Err(), context.Canceled):
		return nil, false, ErrClosed
	}
	return nil, false, fmt.Errorf("%w; forwarding to this advertised address failed too: %v", err, tunnelErr)
}

// awaitReplacement returns the connection that replaces that of a path, or nil if the path's own ends first.
func (m *member) awaitReplacement(ctx context.Context, p *path) *grpc.ClientConn {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		p.cc.WaitForStateChange(ctx, connectivity.Ready)
		cancel()
	})
	if !p.tunneled {
		return m.awaitTunnel(ctx)
	}
	for {
		if cc, err := m.tryDirect(ctx); err == nil {
			return cc
		}
		if retry.Sleep(ctx, directRetry) != nil {
			return nil
		}
	}
}

func (m *member) tryDirect(ctx context.Context) (*grpc.ClientConn, error) {
	cc, err := m.conns.get(m.addr)
	if err != nil {
		return nil, err
	}
	return cc, m.verify(ctx, cc)
}

func (m *member) tryTunnel(ctx context.Context) (*grpc.ClientConn, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	cc, err := m.getTunnel()
	if err != nil {
		return nil, err
	}
	return cc, m.verify(ctx, cc)
}

// getTunnel returns a connection that differs from the direct one only in its dialer. It has the same credentials, and
// expects the same name in the node's certificate.
func (m *member) getTunnel() (cc *grpc.ClientConn, err error) {
	c := m.conns
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.members[m.addr] != m {
		return nil, errors.New("the node has moved or left")
	}
	if m.tunnel == nil {
		dial := func(ctx context.Context, _ string) (conn net.Conn, err error) {
			for _, n := range *m.nodes.Load() {
				if conn, err = c.dialTunnel(ctx, n.StoreId, m.addr); err == nil {
					break
				}
			}
			return conn, err
		}
		m.tunnel, err = grpc.NewClient(scheme+m.addr, append(slices.Clip(c.opts), grpc.WithContextDialer(dial), grpc.WithIdleTimeout(tunnelLinger))...)
	}
	return m.tunnel, err
}

// verify establishes a connection, and checks that it leads to the member.
func (m *member) verify(ctx context.Context, cc *grpc.ClientConn) error {
	if err := waitReady(ctx, cc); err != nil {
		return err
	}
	got, err := accesspb.NewAccessClient(cc).Identify(ctx, &accesspb.IdentifyRequest{})
	if authenticationError(err) != nil {
		return nil // the request that needs the connection is refused too, and reports the reason
	}
	for _, n := range *m.nodes.Load() {
		earlierRelease := status.Code(err) == codes.Unimplemented && version.Number(n.Supports) < version.Merges
		if earlierRelease || err == nil && got.ClusterId == m.conns.ClusterID() && got.StoreId == n.StoreId {
			return nil
		}
	}
	if err == nil {
		return &api.UnavailableError{Reason: "the address " + m.addr + " leads to another node"}
	}
	if err = api.FromStatus(err); api.CodeOf(err) == api.CodeClusterMismatch {
		return err
	}
	return &api.UnavailableError{Reason: "the node at " + m.addr + " does not identify itself: " + err.Error()}
}
