// Package watchdog ends a node's calls to a peer that hangs. A stopped process or a frozen machine closes no
// connection, and gRPC's keepalive takes 15 s to notice, while the peer's ranges have new leaseholders after 2 s.
//
// It judges the peer and not the call: a call may take any time while the peer answers pings. It sends nothing unless a
// call or a connection is slow, and it never repeats a call. The same pings tell rpc.Pool when to look for a detour. Raft
// messages and gossip can't replace them, because two nodes may share no range, and gossip takes longer to give up on a
// member than the placement driver does.
package watchdog

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/retry"
)

const (
	// PingAfter is how long a call, a dial or a write waits before its peer is pinged, and the pause between two pings.
	PingAfter = 500 * time.Millisecond
	// silentAfter is how long a peer may take to answer a ping. With PingAfter, it is about the time of an election.
	silentAfter = 1500 * time.Millisecond
	// attemptTimeout bounds one ping, so that the next one can use a new connection.
	attemptTimeout = 3 * time.Second
	// probeLife bounds how long a silent peer is pinged, because it may have left the cluster. The next slow call begins
	// a new probe.
	probeLife = time.Minute
)

// Rule L32: No call waits for a peer that answers no ping.
// A peer is pinged while a call to it is slow. If it does not answer within silentAfter, it is silent until it does: the
// calls that wait for it fail as if their connection had broken, and new ones fail without being sent. Their callers
// then try another replica, or another node that may run the placement driver, so a wrong verdict costs only a retry.
// A reader of a pipeline's rows has no other node to ask, and retries the same one for up to 15 s.
//
// Without it: the driver's node hangs, and a node without a replica of the system range sends each heartbeat to it for
// 15 s. The new driver takes that node for unresponsive too, and reports ranges without a majority. A query waits for
// as long for the old leaseholder of a range.
//
// Tests: TestSlowCallToALivePeerGoesOn, TestCallsToASilentPeerFail; in internal/suites/serving, TestHungDriverIsTheOnlySuspect,
// TestRequestsLeaveAHungNode, TestRowsOutlastAPausedNode; in kvclient, TestRequestsToAHungStoreFailAtOnce.

// Watchdog watches the calls of one node. Make it with New, end it with Close.
type Watchdog struct {
	ping     func(ctx context.Context, address string) bool
	life     context.Context
	stop     context.CancelFunc
	tasks    sync.WaitGroup
	starting sync.Mutex // orders the start of a task before the end of life; is locked after mu

	mu struct {
		sync.RWMutex
		probes map[string]*probe // by address
	}
}

// probe pings a peer for as long as calls wait for it, or until a silent peer answers. All those calls share it.
type probe struct {
	overdue   context.Context // ends if the answer is overdue
	calls     int             // that wait; guarded by Watchdog.mu
	suspected context.Context // ends when a call is slow; otherwise the probe pings once, and gives no verdict
	suspect   func()          // ends suspected
}

// New returns a watchdog that uses ping to ask a peer for a sign of life. A ping reports whether the peer has answered.
func New(ping func(ctx context.Context, address string) bool) *Watchdog {
	w := &Watchdog{ping: ping}
	w.life, w.stop = context.WithCancel(context.Background())
	w.mu.probes = make(map[string]*probe)
	return w
}

// Go starts a task on the connections to peers, unless the watchdog is closed, and reports whether it did. The task must
// end with its context or its connection.
func (w *Watchdog) Go(task func(context.Context)) bool {
	w.starting.Lock()
	defer w.starting.Unlock()
	if w.life.Err() != nil {
		return false
	}
	w.tasks.Go(func() { task(w.life) })
	return true
}

// Close ends the pings and the other tasks, and waits for them.
func (w *Watchdog) Close() {
	w.starting.Lock()
	w.stop()
	w.starting.Unlock()
	w.tasks.Wait()
}

// Check returns an *api.UnavailableError if the peer at an address is silent.
func (w *Watchdog) Check(address string) error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if p := w.mu.probes[address]; p != nil && p.overdue.Err() != nil {
		return &api.UnavailableError{Reason: unresponsive(address)}
	}
	return nil
}

// Suspect pings the peer at an address. It is for callers that have a timeout of their own, and use Check.
func (w *Watchdog) Suspect(address string) { w.probeOf(address, 0).suspect() }

// Doubt pings the peer at an address once, unless it is being pinged. That alone does not make it silent, because callers
// treat a peer that refuses connections differently from one that hangs.
func (w *Watchdog) Doubt(address string) { w.probeOf(address, 0) }

// errSilent is the cause with which the context of a call is canceled.
var errSilent = errors.New("watchdog: the peer is silent")

// Call runs call with a context that ends when call returns, or if the peer at an address falls silent. If the peer is
// silent or becomes so, the error has the gRPC status of a broken connection.
func (w *Watchdog) Call(ctx context.Context, address string, call func(context.Context) error) error {
	if w.Check(address) == nil {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer time.AfterFunc(PingAfter, func() { w.watch(ctx, address, cancel) }).Stop()
		if err := call(ctx); err == nil || !errors.Is(context.Cause(ctx), errSilent) {
			return err
		}
	}
	return status.Error(codes.Unavailable, unresponsive(address))
}

// Conn returns a connection whose unary calls go through Call. Its streams do not, because an open stream need not
// be waiting for anything.
func (w *Watchdog) Conn(address string, conn grpc.ClientConnInterface) grpc.ClientConnInterface {
	return watchedConn{conn, w, address}
}

type watchedConn struct {
	grpc.ClientConnInterface
	w       *Watchdog
	address string
}

func (c watchedConn) Invoke(ctx context.Context, method string, req, reply any, options ...grpc.CallOption) error {
	return c.w.Call(ctx, c.address, func(ctx context.Context) error {
		return c.ClientConnInterface.Invoke(ctx, method, req, reply, options...)
	})
}

func unresponsive(address string) string { return "the node at " + address + " is unresponsive" }

// watch has a peer pinged until the context of a call ends, and cancels the call if the peer falls silent. It does not wake
// while the peer answers, because a node may have thousands of calls that wait for minutes.
func (w *Watchdog) watch(ctx context.Context, address string, cancel context.CancelCauseFunc) {
	p := w.probeOf(address, 1)
	p.suspect()
	select {
	case <-p.overdue.Done():
		cancel(errSilent)
	case <-ctx.Done():
	}
	w.mu.Lock()
	p.calls--
	w.mu.Unlock()
}

// probeOf returns the probe of an address, which it starts if necessary, and adds to its calls.
func (w *Watchdog) probeOf(address string, calls int) *probe {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.mu.probes[address]
	if p == nil {
		overdue, expire := context.WithCancel(context.Background())
		p = &probe{overdue: overdue}
		p.suspected, p.suspect = context.WithCancel(context.Background())
		w.mu.probes[address] = p
		w.Go(func(ctx context.Context) {
			for w.round(ctx, address, p, expire) {
			}
		})
	}
	p.calls += calls
	return p
}

// round pings a peer until it answers, and reports whether the probe goes on. It outlives the call that started it, so that
// calls with short timeouts lead to a verdict too.
func (w *Watchdog) round(ctx context.Context, address string, p *probe, expire func()) (again bool) {
	pinging, stop := context.WithTimeout(ctx, probeLife)
	var verdict sync.WaitGroup
	verdict.Go(func() {
		select {
		case <-pinging.Done():
		case <-p.suspected.Done(): // a slow call gets all of silentAfter, even if a doubt has sent the ping earlier
			if retry.Sleep(pinging, silentAfter) == nil {
				expire()
			}
		}
	})
	answered := w.answers(pinging, address)
	for !answered && p.suspected.Err() != nil && retry.Sleep(pinging, PingAfter/5) == nil {
		answered = w.answers(pinging, address)
	}
	stop()
	verdict.Wait()
	if answered && p.overdue.Err() == nil {
		_ = retry.Sleep(ctx, PingAfter) // the answer stands for all calls until then
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if again = p.calls > 0 && p.overdue.Err() == nil && ctx.Err() == nil; !again {
		delete(w.mu.probes, address)
	}
	return again
}

func (w *Watchdog) answers(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return w.ping(ctx, address)
}
