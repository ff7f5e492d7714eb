package rpc

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/tunnel"
)

const (
	// doubtAfter is how long a dial or a write may stay unanswered before the path is checked.
	doubtAfter = 500 * time.Millisecond
	// probeTimeout bounds a probe. One on a new connection takes four round trips with TLS, and nine through a tunnel.
	probeTimeout = time.Second
	// relayTimeout bounds the search for a relay. A relay gives its own attempt 1.5 s.
	relayTimeout = 2 * time.Second
	// checkPause is the least time between two checks of the path to a peer.
	checkPause = time.Second
	// maxRelays is how many members are asked at once to forward a connection.
	maxRelays = 3
)

// Rule L30: Nodes reach each other through a third member.
// A dial that fails, or a dial or write that stays unanswered, starts a check. If the peer answers another member and,
// after that, does not answer this node, the node closes its connections to the peer and dials them through that
// member, until the peer answers directly again. Calls in progress fail at both changes as on any lost connection. No
// call waits for a check, so a dead peer is noticed as early as without one. Raft messages and the tunnels themselves
// are always direct, so tunnels do not nest.
//
// Without it: while one link is cut, all ranges keep their leaders, but a transaction over a range of each of the two
// nodes cannot commit or release its locks.
//
// Tests: TestDetours; in locustest, TestOneLinkIsCut.

// DetourOptions configure the second path of a Pool.
type DetourOptions struct {
	// Dial makes a direct connection.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Members returns the addresses of the other members that may be alive.
	Members func() map[ids.StoreID]string
	Log     *slog.Logger
}

// detours chooses the path to each peer.
type detours struct {
	o    DetourOptions
	pool *Pool
	life context.Context
	stop context.CancelFunc

	tasks sync.WaitGroup
	mu    sync.Mutex // guards peers and their fields, and orders the start of a task before the end of life
	peers map[string]*peerPath
}

type peerPath struct {
	path     path
	checking bool
	doubted  bool // since the last check began
}

// path is one way to a peer. Its connections are closed when inUse ends.
type path struct {
	relay string // address of the member that forwards; empty if the path is direct
	store ids.StoreID
	inUse context.Context
	leave context.CancelFunc
}

// NewDetouringPool is NewPool for a member of a cluster: its connections follow rule L30.
func NewDetouringPool(o DetourOptions, options ...grpc.DialOption) *Pool {
	p := NewPool(options...)
	p.detours = &detours{o: o, pool: p, peers: make(map[string]*peerPath)}
	p.detours.life, p.detours.stop = context.WithCancel(context.Background())
	return p
}

// Dial connects to a node on the current path, for a caller with a gRPC client of its own.
// REQUIRES: NewDetouringPool made the pool.
func (p *Pool) Dial(ctx context.Context, address string) (net.Conn, error) {
	d := p.detours
	doubt := func() { d.doubt(address) }
	silence := time.AfterFunc(doubtAfter, doubt)
	defer silence.Stop()
	for {
		way := d.current(address)
		conn, err := d.dial(ctx, address, way)
		if err == nil {
			return watch(way.inUse, conn, doubt), nil
		}
		if way.inUse.Err() == nil || ctx.Err() != nil {
			doubt()
			return nil, err
		}
	}
}

// dial gives up when the path is left.
func (d *detours) dial(ctx context.Context, address string, way path) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(way.inUse, cancel)()
	if way.relay == "" {
		return d.o.Dial(ctx, address)
	}
	relay, err := d.pool.Get(way.relay, tunnels)
	if err != nil {
		return nil, err
	}
	return tunnel.Open(ctx, relay, uint64(way.store), d.spawn)
}

// current returns the path to a peer, which is direct at first.
func (d *detours) current(address string) path {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.peers[address] == nil {
		d.peers[address] = new(peerPath)
		way := &d.peers[address].path
		way.inUse, way.leave = context.WithCancel(context.Background())
	}
	return d.peers[address].path
}

// doubt has the path to a peer checked soon. It does not wait.
func (d *detours) doubt(address string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peers[address]
	if p == nil || d.life.Err() != nil {
		return
	}
	if p.doubted = true; !p.checking {
		p.checking = true
		d.tasks.Go(func() {
			for d.due(p) {
				d.check(d.life, address, p)
				_ = retry.Sleep(d.life, checkPause)
			}
		})
	}
}

// due reports whether a path needs another check. A tunnel always does.
func (d *detours) due(p *peerPath) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	p.checking, p.doubted = (p.doubted || p.path.relay != "") && d.life.Err() == nil, false
	return p.checking
}

// check chooses the path to a peer. Only check writes p.path.
func (d *detours) check(ctx context.Context, address string, p *peerPath) {
	next := d.choose(ctx, address, p.path)
	if next.relay == p.path.relay || ctx.Err() != nil {
		return
	}
	if next.relay != "" {
		d.o.Log.Warn("a node does not answer directly; requests to it go through another node", "address", address, "through", next.relay)
	} else {
		d.o.Log.Info("requests to a node go to it directly again", "address", address)
	}
	next.inUse, next.leave = context.WithCancel(context.Background())
	d.mu.Lock()
	p.path.leave()
	p.path = next
	d.mu.Unlock()
	d.pool.redial(address)
}

// choose returns the path to use in place of the current one. It sends nothing about a peer that is known to be down.
func (d *detours) choose(ctx context.Context, address string, way path) path {
	var store ids.StoreID
	var relays []string
	for id, a := range d.o.Members() {
		if a == address {
			store = max(store, id) // a node that has lost its data joins again with a higher id
		} else {
			relays = append(relays, a)
		}
	}
	if store == 0 || len(relays) == 0 && way.relay == "" {
		return path{}
	}
	class, probe := Raft, answers
	if way.relay != "" {
		class, probe = Heartbeats, connectsAndAnswers
	}
	if cc, err := d.pool.Get(address, class); err != nil || !probe(ctx, cc) {
		way = d.findRelay(ctx, store, relays)
	}
	if way.relay == "" {
		return way
	}
	// A pooled connection may be backing off from a peer that has just come back, or be stuck from before a cut.
	cc, err := grpc.NewClient("passthrough:///"+address, d.pool.options...)
	if err != nil {
		return path{}
	}
	defer cc.Close()
	if probe(ctx, cc) {
		return path{}
	}
	return way
}

// answers reports whether a node answers on a connection. A refusal, such as that of an earlier release, is an answer.
func answers(ctx context.Context, cc *grpc.ClientConn) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := accesspb.NewAccessClient(cc).Identify(ctx, &accesspb.IdentifyRequest{})
	return !slices.Contains([]codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled}, status.Code(err))
}

// connectsAndAnswers is answers with separate time for the handshake. Otherwise a distant peer would fail each probe on
// a new connection, so its detour would never end, and would change its relay with each check.
func connectsAndAnswers(ctx context.Context, cc *grpc.ClientConn) bool {
	connecting, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for s := cc.GetState(); s != connectivity.Ready; s = cc.GetState() {
		if cc.Connect(); !cc.WaitForStateChange(connecting, s) {
			return false
		}
	}
	return answers(ctx, cc)
}

// findRelay returns the path through the first member that opens a tunnel to a store, or the direct path if none does.
func (d *detours) findRelay(ctx context.Context, store ids.StoreID, relays []string) (found path) {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	rand.Shuffle(len(relays), func(i, j int) { relays[i], relays[j] = relays[j], relays[i] })
	var first sync.Once
	var wg sync.WaitGroup
	for _, relay := range relays[:min(len(relays), maxRelays)] {
		wg.Go(func() {
			way := path{relay: relay, store: store, inUse: ctx}
			if conn, err := d.dial(ctx, "", way); err == nil {
				_ = conn.Close()
				first.Do(func() { found = way; cancel() })
			}
		})
	}
	wg.Wait()
	return found
}

func (d *detours) spawn(task func(context.Context)) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.life.Err() != nil {
		return false
	}
	d.tasks.Go(func() { task(d.life) })
	return true
}

// retain forgets the direct paths to all other addresses. A tunnel to one of them ends with its next check.
func (d *detours) retain(addresses map[string]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for address, p := range d.peers {
		if !addresses[address] && !p.checking {
			delete(d.peers, address)
		}
	}
}

// close waits for the checks and tunnels. REQUIRES: the pool's connections are closed.
func (d *detours) close() {
	d.mu.Lock()
	d.stop()
	d.mu.Unlock()
	d.tasks.Wait()
}
