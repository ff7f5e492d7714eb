package server

import (
	"context"
	"time"

	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// propagationWait bounds the wait for other nodes. It exceeds the silence after which the driver ignores a node.
const propagationWait = 6 * time.Second

// propagate follows an administrative request that has succeeded. It waits until every live node has the resulting map,
// so that the caller's next request sees the change on any node. The change has been made whatever happens here, so a
// failure is only logged.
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
func (n *node) propagate(ctx context.Context) {
	if heartbeat.Forwarded(ctx) {
		return // the node that the client has asked waits
	}
	ctx, cancel := propagationContext(ctx)
	defer cancel()
	if _, err := n.awaitMap(ctx); err != nil {
		n.log.Debug("not all nodes have confirmed a change of the cluster map", "error", err)
	}
}

// propagationContext returns a context that leaves the caller enough time to receive its response.
func propagationContext(ctx context.Context) (context.Context, context.CancelFunc) {
	wait := propagationWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, wait)
}
