package server

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/rpc"
)

// A node drains when somebody has asked for it, until it is restarted or the request is undone, and while it stops. It
// hands over the leases that it has or wins (handover.go).
//
// Rule L1: A draining or stopping node reports its own state.
// The node reports the state in every heartbeat and is given no leases, so draining needs no persistent record. It also
// reports its clock as wrong, because placement drivers of every release respect that flag. If it wins an election, it
// transfers the leadership again.
//
// Without it: a stopping node has the fewest leases, so rebalancing returns them just before it exits.
//
// Tests: TestStoppingNodeSaysThatItDrains, TestDrain.

const (
	// handOverTime bounds how long a stopping node tries to transfer its leases; Docker kills a process after 10 s. The
	// ranges that are left elect a new leader, which takes longer but needs no help from this node.
	handOverTime = 5 * time.Second
	// handOverPoll is how often a node looks at its ranges while transfers are under way, which take a few milliseconds.
	handOverPoll = 5 * time.Millisecond
	// drainPoll is how often a draining node looks for leases that it has won, or that another voter can take by now.
	drainPoll = 100 * time.Millisecond
	// drainRetry is how long a draining node waits before it offers a lease to the same store again.
	drainRetry = 2 * time.Second
	// announceWait bounds the wait for the heartbeat that announces a drain. There may be no driver to answer it.
	announceWait = 200 * time.Millisecond
	// drainCallTime bounds a call of DrainNode that is passed on. A client waits three seconds for one node.
	drainCallTime = 2 * time.Second
	// electionTicks is the store's election timeout, which the node leaves at its default.
	electionTicks = 10
)

// drainState says why a node drains.
type drainState struct {
	asked, stopping atomic.Bool
	wake            chan struct{} // for drainWhenAsked
}

func (d *drainState) draining() bool { return d.asked.Load() || d.stopping.Load() }

// DrainNode makes the node of a store begin or end to drain. It does not wait until the leases have moved; NodeStatus
// tells how far that is.
func (s *locusService) DrainNode(ctx context.Context, req *locuspb.DrainNodeRequest) (*locuspb.DrainNodeResponse, error) {
	store := ids.StoreID(req.StoreId)
	switch {
	case store == s.n.ident.StoreID:
		s.n.setDraining(ctx, !req.Undo)
		s.n.propagate(ctx)
		return &locuspb.DrainNodeResponse{}, nil
	case heartbeat.Forwarded(ctx):
		return nil, &api.UnavailableError{Reason: fmt.Sprintf("the node of store %d is at that address", s.n.ident.StoreID)}
	}
	resp, err := s.n.passDrainOn(ctx, store, req)
	if err == nil {
		s.n.propagate(ctx)
	}
	return resp, err
}

// setDraining begins or ends a drain. If there is a driver, it usually knows that when setDraining returns.
func (n *node) setDraining(ctx context.Context, on bool) {
	if n.drain.asked.Swap(on) != on {
		n.log.Info("draining", "on", on)
	}
	n.reporter.AwaitReport(ctx, announceWait)
	select {
	case n.drain.wake <- struct{}{}:
	default:
	}
}

// passDrainOn sends a request to the node that it is about.
func (n *node) passDrainOn(ctx context.Context, store ids.StoreID, req *locuspb.DrainNodeRequest) (*locuspb.DrainNodeResponse, error) {
	if _, known := n.cmap.Node(store); !known {
		n.reporter.AwaitReport(ctx, announceWait) // it may have joined a moment ago
	}
	switch info, known := n.cmap.Node(store); {
	case !known:
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("the cluster has no store %d, or it has left: see locus node list", store)}
	case info.State == stateDead || info.State == stateSuspect && time.Duration(info.SinceHeartbeatMs)*time.Millisecond > mostHeartbeat:
		// A node that has only just joined, or that a new driver has not heard yet, is suspect too.
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("the node of store %d is unresponsive, and can't be drained: others take over its leases", store)}
	}
	limited, cancel := context.WithTimeout(ctx, drainCallTime)
	defer cancel()
	resp, err := askStore(limited, n, store, func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.DrainNodeResponse, error) {
		resp, err := locuspb.NewLocusClient(conn).DrainNode(ctx, req)
		if status.Code(err) == codes.Unimplemented {
			return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("the node of store %d runs an earlier release, which can't be drained: "+
				"stop it with SIGTERM, and it hands over its leases", store)}
		}
		return resp, err
	})
	if err != nil && ctx.Err() == nil && (limited.Err() != nil || message.Retryable(err) || api.CodeOf(err) == api.CodeClusterMismatch) {
		return nil, &api.UnavailableError{Reason: fmt.Sprintf("the node of store %d does not answer (%v)", store, err)}
	}
	return resp, err
}

// askStore calls the node of another store, which must answer the call itself.
func askStore[T any](ctx context.Context, n *node, store ids.StoreID, call func(context.Context, grpc.ClientConnInterface) (T, error)) (T, error) {
	address, err := n.peers.Address(store)
	if err != nil {
		var zero T
		return zero, err
	}
	return heartbeat.AskOne(ctx, n.finder, rpc.Control, address, nil, call)
}

// drainWhenAsked hands over leases whenever the node has been asked to drain, until ctx ends.
func (n *node) drainWhenAsked(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.drain.wake:
		}
		h := n.newHandOver("the node is draining", drainRetry)
		for n.drain.asked.Load() && !n.drain.stopping.Load() && ctx.Err() == nil {
			pause := drainPoll
			if h.stepPage(time.Now(), n.store); h.underWay() {
				pause = handOverPoll
			}
			_ = retry.Sleep(ctx, pause)
		}
	}
}

// handOverToStop transfers the leases of a node that stops, and waits until other nodes lead: if the node ended in the
// middle of a transfer, the range would need an election. Each lease is offered to each store once, so that nodes which
// stop together don't pass it around. It returns an error if it ran out of time.
func (n *node) handOverToStop(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	n.drain.stopping.Store(true)
	if n.hasCompany() {
		// The answer also says which other nodes drain. The last one may be from before a neighbour's restart.
		n.reporter.AwaitReport(ctx, announceWait)
	}
	h := n.newHandOver("the node is stopping", limit)
	for h.stepPage(time.Now(), n.store) && retry.Sleep(ctx, handOverPoll) == nil {
	}
	return ctx.Err()
}

// hasCompany reports whether the cluster has another node that is not known to be gone.
func (n *node) hasCompany() bool {
	gone := n.goneStores()
	for _, info := range n.cmap.Nodes() {
		if store := ids.StoreID(info.StoreId); store != n.ident.StoreID && !gone[store] {
			return true
		}
	}
	return false
}

// goneStores returns the stores whose nodes have left gossip or failed there. A node that gossip has never seen is not
// among them.
func (n *node) goneStores() map[ids.StoreID]bool {
	gone := make(map[ids.StoreID]bool)
	for _, m := range n.gossip.Members() {
		gone[m.Store] = !m.Alive
	}
	return gone
}

func (n *node) newHandOver(reason string, retry time.Duration) *handOver {
	return &handOver{
		self: n.ident.StoreID, reason: reason, retry: retry, patience: 2 * electionTicks * n.o.TickInterval,
		run: n.store.RunOperator, node: n.cmap.Node, gone: n.goneStores,
		note: func(op *locuspb.Operator, d *topology.Descriptor, refusal error) {
			n.reporter.OperatorLog.Add(op, d, refusal)
			if refusal != nil { // the log of operators ends with a node that stops
				n.log.Info("a lease was not handed over", "range", d.ID, "to", ids.StoreID(op.GetTransfer().GetStoreId()), "why", refusal)
			}
		},
		leaseZone: func(span keys.Span) string {
			id, _ := keys.KeyspaceOf(span.Start)
			return n.cmap.LeaseZone(id)
		},
	}
}

// stopWhenLeft stops the node once the driver says that it has left the cluster. It ends when the node stops for another
// reason. Stop can't wait for this goroutine, which calls it.
func (n *node) stopWhenLeft() {
	select {
	case <-n.reporter.Left:
		n.log.Info("the node has been decommissioned", "store", n.ident.StoreID)
		_ = n.Stop(context.Background()) // Wait returns the error
	case <-n.background.Done():
	}
}
