// Package drain moves the leases away from a node. A node drains while it stops. It also drains on request, until it is
// restarted or the request is undone. A draining node hands over the leases that it has or wins (handover.go). So does
// a slow node, because the placement driver would need a round trip over its slow links for every few leases.
package drain

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/gossip"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

const (
	// HandOverTime bounds how long a stopping node tries to transfer its leases; Docker kills a process after 10 s. The
	// ranges that are left elect a new leader, which takes longer but needs no help from this node.
	HandOverTime = 5 * time.Second
	// handOverPoll is how often a node looks at its ranges while transfers are under way, which take a few
	// milliseconds.
	handOverPoll = 5 * time.Millisecond
	// drainPoll is how often a draining node looks for leases that it has won, or that another voter has become able
	// to take.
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

// Config holds the dependencies of a Drainer.
type Config struct {
	Self         ids.StoreID
	Store        *raftstore.Store
	TickInterval time.Duration // of Store
	Map          *clustermap.Map
	Members      func() []gossip.Member
	Finder       *heartbeat.Finder
	Reporter     *heartbeat.Reporter
	Log          *slog.Logger
}

// Drainer knows whether and why its node drains, and hands over the leases.
type Drainer struct {
	Config
	asked, stopping atomic.Bool
	wake            chan struct{} // for Run
}

// New returns the Drainer of a node that does not drain yet.
func New(c Config) *Drainer { return &Drainer{Config: c, wake: make(chan struct{}, 1)} }

// Draining reports whether the node has been asked to drain, or is stopping.
//
// Rule L1: A draining or stopping node reports its own state.
// The node reports the state in every heartbeat and is given no leases, so draining needs no persistent record. It also
// reports its clock as wrong, because placement drivers of every release respect that flag. If it wins an election, it
// transfers the leadership again.
//
// Without it: a stopping node has the fewest leases, so rebalancing returns them just before it exits.
//
// Tests: TestStoppingNodeSaysThatItDrains, TestDrain.
func (d *Drainer) Draining() bool { return d.asked.Load() || d.stopping.Load() }

// DrainNode begins or ends the drain of the node of a store. It does not wait until the leases have moved; NodeStatus
// reports their progress.
func (d *Drainer) DrainNode(ctx context.Context, req *locuspb.DrainNodeRequest) (*locuspb.DrainNodeResponse, error) {
	store := ids.StoreID(req.StoreId)
	switch {
	case store == d.Self:
		d.Set(ctx, !req.Undo)
		d.Reporter.Propagate(ctx)
		return &locuspb.DrainNodeResponse{}, nil
	case heartbeat.Forwarded(ctx):
		return nil, &api.UnavailableError{Reason: fmt.Sprintf("the node of store %d is at that address", d.Self)}
	}

	resp, err := d.passDrainOn(ctx, store, req)
	if err == nil {
		d.Reporter.Propagate(ctx)
	}
	return resp, err
}

// Set begins or ends a drain. If there is a placement driver, it has usually heard of the change when Set returns.
func (d *Drainer) Set(ctx context.Context, on bool) {
	if d.asked.Swap(on) != on {
		d.Log.Info("draining", "on", on)
	}
	d.Reporter.AwaitReport(ctx, announceWait)
	mailbox.Signal(d.wake)
}

// passDrainOn sends a request to the node that it is about.
func (d *Drainer) passDrainOn(
	ctx context.Context, store ids.StoreID, req *locuspb.DrainNodeRequest,
) (*locuspb.DrainNodeResponse, error) {
	if _, known := d.Map.Node(store); !known {
		d.Reporter.AwaitReport(ctx, announceWait) // it may have joined a moment ago
	}
	info, known := d.Map.Node(store)
	if !known {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf(
			"the cluster has no store %d, or it has left: see locus node list", store)}
	}

	// The state alone is not enough: a node is also suspect if it has just joined, or a new driver has not heard it.
	silence := time.Duration(info.SinceHeartbeatMs) * time.Millisecond
	overdue := info.State == heartbeat.StateSuspect && silence > heartbeat.MaxInterval
	if info.State == heartbeat.StateDead || overdue {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf(
			"the node of store %d is unresponsive, and can't be drained: others take over its leases", store)}
	}

	limited, cancel := context.WithTimeout(ctx, drainCallTime)
	defer cancel()
	resp, err := heartbeat.AskStore(limited, d.Finder, store,
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.DrainNodeResponse, error) {
			resp, err := locuspb.NewLocusClient(conn).DrainNode(ctx, req)
			if status.Code(err) == codes.Unimplemented {
				return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf(
					"the node of store %d runs an earlier release, which can't be drained: "+
						"stop it with SIGTERM, and it hands over its leases", store)}
			}
			return resp, err
		})
	if err != nil && ctx.Err() == nil {
		unreachable := limited.Err() != nil || message.Retryable(err) || api.CodeOf(err) == api.CodeClusterMismatch
		if unreachable {
			return nil, &api.UnavailableError{
				Reason: fmt.Sprintf("the node of store %d does not answer (%v)", store, err),
			}
		}
	}
	return resp, err
}

// Slow reports whether the cluster map says that this node is slow.
func (d *Drainer) Slow() bool {
	self, _ := d.Map.Node(d.Self)
	return self.GetSlow() != ""
}

// Review must be called when the nodes of the cluster map have changed.
func (d *Drainer) Review() { mailbox.Signal(d.wake) }

// Run hands over leases whenever the node is slow or has been asked to drain, until ctx ends.
func (d *Drainer) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.wake:
		}

		h := d.newHandOver("the node is draining", drainRetry)
		if !d.asked.Load() {
			h.reason = "the node is slow"
		}
		for d.shedsLeases() && ctx.Err() == nil {
			h.stepPage(time.Now(), d.Store)
			pause := drainPoll
			if h.underWay() {
				pause = handOverPoll
			}
			_ = retry.Sleep(ctx, pause)
		}
	}
}

// shedsLeases reports whether Run should hand over leases. Once the node stops, HandOverToStop does that instead.
func (d *Drainer) shedsLeases() bool { return (d.asked.Load() || d.Slow()) && !d.stopping.Load() }

// HandOverToStop transfers the leases of a node that stops, and waits until other nodes lead: if the node ended in the
// middle of a transfer, the range would need an election. Each lease is offered to each store once, so that nodes which
// stop together don't pass it around. It returns an error if it ran out of time.
func (d *Drainer) HandOverToStop(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	d.stopping.Store(true)
	if d.hasCompany() {
		// The answer also says which other nodes drain. The previous answer may predate a neighbour's restart.
		d.Reporter.AwaitReport(ctx, announceWait)
	}

	h := d.newHandOver("the node is stopping", limit)
	for h.stepPage(time.Now(), d.Store) {
		if retry.Sleep(ctx, handOverPoll) != nil {
			break
		}
	}
	return ctx.Err()
}

// hasCompany reports whether the cluster has another node that is not known to be gone.
func (d *Drainer) hasCompany() bool {
	gone := d.goneStores()
	for _, info := range d.Map.Nodes() {
		if store := ids.StoreID(info.StoreId); store != d.Self && !gone[store] {
			return true
		}
	}
	return false
}

// goneStores returns the stores whose nodes have left gossip or failed there. A node that gossip has never seen is not
// among them.
func (d *Drainer) goneStores() map[ids.StoreID]bool {
	gone := make(map[ids.StoreID]bool)
	for _, m := range d.Members() {
		gone[m.Store] = !m.Alive
	}
	return gone
}

func (d *Drainer) newHandOver(reason string, retry time.Duration) *handOver {
	return &handOver{
		self: d.Self, reason: reason, retry: retry, patience: 2 * electionTicks * d.TickInterval,
		run: d.Store.RunOperator, node: d.Map.Node, gone: d.goneStores,
		note: func(op *locuspb.Operator, desc *topology.Descriptor, refusal error) {
			d.Reporter.OperatorLog.Add(op, desc, refusal)
			if refusal != nil { // the log of operators ends with a node that stops
				d.Log.Info("a lease was not handed over",
					"range", desc.ID, "to", ids.StoreID(op.GetTransfer().GetStoreId()), "why", refusal)
			}
		},
		leasePlace: func(span keys.Span) locality.Place {
			id, _ := keys.KeyspaceOf(span.Start)
			return d.Map.LeasePlace(id)
		},
	}
}
