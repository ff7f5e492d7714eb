package rpc

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"

	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/frames"
	"github.com/locuskv/locus/internal/protocol/tunnel"
	"github.com/locuskv/locus/server/internal/peers/watchdog"
)

const (
	// probeTimeout is how long a ping may take before its path is checked. On a new connection it takes four round trips with
	// TLS, and nine through a tunnel.
	probeTimeout = time.Second
	// handshakeTime is the time that a ping gets for a new connection, when it tries to end a detour.
	handshakeTime = 2 * time.Second
	// relayTimeout bounds the search for a relay. A relay gives its own attempt 1.5 s.
	relayTimeout = 2 * time.Second
	// checkPause is the least time between two checks of the path to a peer.
	checkPause = time.Second
	// maxRelays is how many members are asked at once to forward a connection.
	maxRelays = 3
)

// Rule L30: Nodes reach each other through a third member.
// After a dial that fails, or a dial, write or call that stays unanswered, the watchdog pings the peer (rule L32). A ping
// that fails or is late starts a check. If the peer answers another member and, after that, does not answer this node, the
// node closes its connections to the peer and dials them through that member, until the peer answers directly again. Calls
// in progress fail at both changes as on any lost connection. No call waits for a check, so a dead peer is noticed as early
// as without one. Raft messages and the tunnels themselves are always direct, so tunnels do not nest.
//
// Without it: while one link is cut, all ranges keep their leaders, but a transaction over a range of each of the two
// nodes cannot commit or release its locks.
//
// Tests: TestDetours; in internal/suites/serving, TestOneLinkIsCut.

// DetourOptions configure the second path of a Pool.
type DetourOptions struct {
	// Dial makes a direct connection.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Credentials are those of side connections (package frames). Without them, all streams stay on gRPC.
	Credentials credentials.TransportCredentials
	// Members returns the addresses of the other members that may be alive.
	Members func() map[ids.StoreID]string
	Log     *slog.Logger
}

// path is one way to a peer. Its connections are closed when inUse ends.
type path struct {
	relay string // address of the member that forwards; empty if the path is direct
	store ids.StoreID
	inUse context.Context
	leave context.CancelFunc

	unanswered atomic.Bool // a ping on this path has failed or is late, and none has been answered since
	checking   atomic.Bool // a check owns the path; only that check replaces it
}

// NewDetouringPool is NewPool for a member of a cluster: its connections follow rule L30.
func NewDetouringPool(o DetourOptions, options ...grpc.DialOption) *Pool {
	p := NewPool(options...)
	p.detours = o
	return p
}

// Dial connects to a node on the current path, for a caller with a gRPC client of its own.
// REQUIRES: NewDetouringPool made the pool.
func (p *Pool) Dial(ctx context.Context, address string) (net.Conn, error) {
	return p.dialClass(ctx, address, Control)
}

// dialClass is Dial for a connection of the pool. Writes on that of heartbeats raise no doubt, because the watchdog sees
// all its calls, and its keepalives would cause pings that keep it open for ever.
func (p *Pool) dialClass(ctx context.Context, address string, class Class) (net.Conn, error) {
	doubt := func() { p.doubt(address) }
	silence := time.AfterFunc(watchdog.PingAfter, doubt)
	defer silence.Stop()
	for {
		way := p.current(address)
		conn, err := p.dial(ctx, address, way)
		if err == nil {
			if class == Heartbeats {
				doubt = func() {}
			}
			return watch(way.inUse, conn, doubt), nil
		}
		if way.inUse.Err() == nil || ctx.Err() != nil {
			doubt()
			return nil, err
		}
	}
}

// doubt has a peer pinged, if there could be a detour to it.
func (p *Pool) doubt(address string) {
	if store, relays := p.members(address); store != 0 && len(relays) > 0 {
		p.watchdog.Doubt(address)
	}
}

// Frames returns the dialer for the side connection of a new stream, or nil if the stream is tunneled. Like the stream's
// own connection, a side connection for requests reports silence, and ends with its path.
func (p *Pool) Frames(address string, class Class) *frames.Dialer {
	if p.detours.Credentials == nil {
		return nil
	}
	d := &frames.Dialer{Address: address, Credentials: p.detours.Credentials}
	d.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := p.detours.Dial(ctx, address)
		limitUnacknowledged(conn) // after a cut, a new connection works sooner than TCP's next retransmission
		return conn, err
	}
	if class == Raft {
		return d
	}
	way := p.current(address)
	if way.relay != "" {
		return nil
	}
	d.Wrap = func(conn net.Conn) net.Conn { return watch(way.inUse, conn, func() { p.doubt(address) }) }
	return d
}

// dial gives up when the path is left.
func (p *Pool) dial(ctx context.Context, address string, way *path) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(way.inUse, cancel)()
	if way.relay == "" {
		return p.detours.Dial(ctx, address)
	}
	relay, err := p.Get(way.relay, tunnels)
	if err != nil {
		return nil, err
	}
	return tunnel.Open(ctx, relay, uint64(way.store), p.watchdog.Go)
}

// current returns the path to a peer, which is direct at first.
func (p *Pool) current(address string) *path {
	p.mu.Lock()
	defer p.mu.Unlock()
	way := p.mu.paths[address]
	if way == nil {
		way = new(path)
		way.inUse, way.leave = context.WithCancel(context.Background())
		p.mu.paths[address] = way
	}
	return way
}

// members returns the store at an address, or 0 if it is known to be down, and the addresses of the other members.
func (p *Pool) members(address string) (store ids.StoreID, relays []string) {
	for id, a := range p.detours.Members() {
		if a == address {
			store = max(store, id) // a node that has lost its data joins again with a higher id
		} else {
			relays = append(relays, a)
		}
	}
	return store, relays
}

// pingPeer is the watchdog's ping. It uses the connection of heartbeats, on which nothing large or slow is ahead. If that
// fails, it tries that of requests: a peer may refuse new connections, for example from a node whose certificate has
// expired, and still serve the old ones.
func (p *Pool) pingPeer(ctx context.Context, address string) bool {
	way := p.current(address)
	missed := func() {
		if way.relay != "" {
			way.unanswered.Store(true)
		} else if p.detours.Dial != nil && !way.checking.Swap(true) {
			way.unanswered.Store(true) // only once for a check, because every ping on a slow link is late
			p.watchdog.Go(func(ctx context.Context) { p.check(ctx, address, way) })
		}
	}
	defer time.AfterFunc(probeTimeout, missed).Stop()
	for _, class := range []Class{Heartbeats, Control} {
		if cc, err := p.Get(address, class); err == nil && ping(ctx, cc) == nil {
			way.unanswered.Store(false)
			return true
		}
	}
	missed()
	return false
}

// check looks for a detour to a peer that has missed a ping, and maintains it for as long as it is needed.
func (p *Pool) check(ctx context.Context, address string, way *path) {
	if next := p.findRelay(ctx, address); next.relay != "" && !p.answersDirectly(ctx, address, 0) && way.unanswered.Load() {
		way = p.take(address, way, next)
	}
	for retry.Sleep(ctx, checkPause) == nil && way.relay != "" {
		// The pings on both paths get time for a handshake. Otherwise a distant peer would fail each one on a new
		// connection, so its detour would never end, and would change its relay with each check.
		p.watchdog.Doubt(address)
		if store, _ := p.members(address); store == 0 || p.answersDirectly(ctx, address, handshakeTime) {
			way = p.take(address, way, &path{})
		} else if way.unanswered.Load() {
			way = p.take(address, way, p.findRelay(ctx, address))
		}
	}
	way.checking.Store(false)
}

// take moves the connections to a peer from one path to the next, and ends the pauses between their attempts to connect.
// It returns the path in use, which the caller's check owns.
func (p *Pool) take(address string, way, next *path) *path {
	pings, err := p.Get(address, Heartbeats)
	if err != nil || next.relay == way.relay {
		return way
	}
	_ = pings.Close() // otherwise a dial that has failed on the old path would fail the pings on the new one
	next.inUse, next.leave = context.WithCancel(context.Background())
	next.checking.Store(true)
	p.mu.Lock()
	maps.DeleteFunc(p.mu.conns, func(_ poolKey, c *grpc.ClientConn) bool { return c == pings })
	way.leave()
	p.mu.paths[address] = next
	for k, c := range p.mu.conns {
		// ResetConnectBackoff reads a map without a lock that the first call writes, so only failed connections are safe.
		if k.address == address && c.GetState() == connectivity.TransientFailure {
			c.ResetConnectBackoff()
		}
	}
	p.mu.Unlock()
	if next.relay != "" {
		p.detours.Log.Warn("a node does not answer directly; requests to it go through another node", "address", address, "through", next.relay)
	} else {
		p.detours.Log.Info("requests to a node go to it directly again", "address", address)
	}
	return next
}

// answersDirectly pings a peer on the connection of Raft and on a new one, because a pooled connection may be backing off
// from a peer that has just come back, or be stuck from before a cut. Given time for a handshake, it outlasts failed dials.
func (p *Pool) answersDirectly(ctx context.Context, address string, handshake time.Duration) bool {
	pooled, err := p.Get(address, Raft)
	if err != nil {
		return false
	}
	fresh, err := grpc.NewClient("passthrough:///"+address, p.options...)
	if err != nil {
		return false
	}
	defer fresh.Close()
	return race(ctx, handshake+probeTimeout, []*grpc.ClientConn{pooled, fresh}, func(ctx context.Context, cc *grpc.ClientConn) error {
		// An established connection gets no time for a handshake. If its late answer ended a detour, the next late ping
		// would begin another, and each change breaks the calls in progress.
		if cc.GetState() == connectivity.Ready {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, probeTimeout)
			defer cancel()
		}
		return ping(ctx, cc, grpc.WaitForReady(handshake > 0))
	}) != nil
}

// findRelay returns the path through the first member that opens a tunnel to a peer, or the direct path if none does. It
// sends nothing about a peer that is known to be down.
func (p *Pool) findRelay(ctx context.Context, address string) *path {
	store, relays := p.members(address)
	if store == 0 {
		return &path{}
	}
	rand.Shuffle(len(relays), func(i, j int) { relays[i], relays[j] = relays[j], relays[i] })
	relay := race(ctx, relayTimeout, relays[:min(len(relays), maxRelays)], func(ctx context.Context, relay string) error {
		conn, err := p.dial(ctx, address, &path{relay: relay, store: store, inUse: ctx})
		if err == nil {
			_ = conn.Close()
		}
		return err
	})
	return &path{relay: relay, store: store}
}

// race tries all candidates at once. It returns the first that succeeds in time, or the zero value.
func race[T any](ctx context.Context, timeout time.Duration, candidates []T, try func(context.Context, T) error) (winner T) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var first sync.Once
	var wg sync.WaitGroup
	for _, c := range candidates {
		wg.Go(func() {
			if try(ctx, c) == nil {
				first.Do(func() { winner = c; cancel() })
			}
		})
	}
	wg.Wait()
	return winner
}
