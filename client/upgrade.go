package client

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
)

// Upgrade describes the cluster version, which determines the features and formats that all nodes support. Nodes of a
// newer release do not use newer features until DB.FinishUpgrade is called.
type Upgrade struct {
	// Version is the version that the cluster is at. 0: not known, because the placement driver runs on a node of a release
	// without versions.
	Version uint32
	// Next is a later version that at least one node supports. 0: there is none.
	Next uint32
	// Preparing says that the nodes prepare their data directories for Next. The cluster gets it when all are ready.
	Preparing bool
	// Awaited lists the stores that block the upgrade: those that do not support Next or, while Preparing is set, are
	// not ready yet.
	Awaited []StoreID
}

func upgradeOf(m *locuspb.StatusResponse) Upgrade {
	v := m.GetClusterVersion()
	return Upgrade{Version: v.GetNumber(), Next: m.GetNextVersion(), Preparing: v.GetPreparing() != 0, Awaited: idsOf[StoreID](m.GetAwaited())}
}

// FinishUpgrade begins to raise the cluster's version to the highest that its nodes support. It does not wait;
// Status.Upgrade reports the progress. From then on no node can go back to a release that does not support the version.
// If there is no later version, or the cluster prepares for one already, nothing changes.
//
// If a node does not support the version, or is unresponsive, the error is an *InvalidArgumentError that names it.
func (db *DB) FinishUpgrade(ctx context.Context) error {
	_, err := callNew(ctx, db, "cluster versions", rpc(service.FinishUpgrade, &locuspb.FinishUpgradeRequest{}))
	return public(err, nil)
}
