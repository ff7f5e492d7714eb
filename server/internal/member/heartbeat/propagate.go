package heartbeat

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/placement"
)

// propagationWait bounds the wait for other nodes. It exceeds the silence after which the driver ignores a node.
const propagationWait = 6 * time.Second

// Propagate is called after an administrative request has succeeded. It waits until every live node has the resulting
// map, so that the caller's next request sees the change on any node. The change has been made whatever happens here,
// so a failure is only logged.
//
// Rule L24: Administrative changes hold on every live node.
// An administrative command returns after every node that the placement driver hears from has confirmed a map with the
// change. Creating a keyspace, a split, a merge, a lease transfer, a drain and a decommission wait for at most 6 s or
// half of the request's remaining time, and then succeed, because nodes with an older map still handle requests
// correctly. An upgrade waits in the placement driver (raiseVersion).
//
// Without it: just after "locus upgrade finish", a node rejects a new feature and advises finishing the upgrade.
//
// Tests: TestAFinishedUpgradeHoldsOnEveryNode, TestAdministrativeChangesHoldOnEveryNode.
func (r *Reporter) Propagate(ctx context.Context) {
	if Forwarded(ctx) {
		return // the node that forwarded the request does the waiting
	}
	ctx, cancel := PropagationContext(ctx)
	defer cancel()
	if _, err := r.AwaitMap(ctx); err != nil {
		r.Log.Debug("not all nodes have confirmed a change of the cluster map", "error", err)
	}
}

// PropagationContext returns a context that leaves the caller enough time to receive its response.
func PropagationContext(ctx context.Context) (context.Context, context.CancelFunc) {
	wait := propagationWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, wait)
}

// AwaitMap waits until every node that the driver hears from has the driver's current map.
func (r *Reporter) AwaitMap(ctx context.Context) (*locuspb.AwaitMapResponse, error) {
	// The term is confirmed first: a driver that was replaced has an outdated map, and would not wait for the nodes
	// that report to its successor.
	return CallCurrentDriver(ctx, r.DriverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.AwaitMapResponse, error) {
			return placement.Await(ctx, func(done func(*locuspb.AwaitMapResponse, error)) {
				d.AwaitMap(func(err error) { done(&locuspb.AwaitMapResponse{}, err) })
				r.Refresh() // so that this node does not wait for its next regular heartbeat
			})
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.AwaitMapResponse, error) {
			return locuspb.NewNodeClient(conn).AwaitMap(ctx, &locuspb.AwaitMapRequest{})
		})
}
