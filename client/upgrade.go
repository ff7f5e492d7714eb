package client

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
)

// Upgrade tells of the cluster's version, which says what all nodes of the cluster understand. The nodes of a new release
// can do what a later version needs, and leave it until DB.FinishUpgrade.
type Upgrade struct {
	// Version is the version that the cluster is at. 0: not known, because the placement driver runs on a node of a release
	// without versions.
	Version uint32
	// Next is a later version that at least one node supports. 0: there is none.
	Next uint32
	// Preparing says that the nodes prepare their data directories for Next. The cluster gets it when all are ready.
	Preparing bool
	// Awaited are the stores that Next waits for: while Preparing those that are not ready, before that those that do not
	// support it.
	Awaited []StoreID
}

func upgradeOf(m *locuspb.StatusResponse) Upgrade {
	v := m.GetClusterVersion()
	return Upgrade{Version: v.GetNumber(), Next: m.GetNextVersion(), Preparing: v.GetPreparing() != 0, Awaited: idsOf[StoreID](m.GetAwaited())}
}

// FinishUpgrade begins to raise the cluster's version to the highest that its nodes support. It does not wait for the end:
// Status.Upgrade tells how far it is. From then on no node can go back to a release that does not support the version. If
// there is no later version, or the cluster prepares for one already, nothing changes.
//
// If a node does not support the version, or is silent, the error is an *InvalidArgumentError that names it.
func (db *DB) FinishUpgrade(ctx context.Context) error {
	_, err := callNew(ctx, db, "cluster versions", rpc(service.FinishUpgrade, &locuspb.FinishUpgradeRequest{}))
	return public(err, nil)
}
