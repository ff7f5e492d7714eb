package raftstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// TestGateStaysOpen: a gate opens once the version is durable in the log, so it is open after every crash, too. If it
// opened before, a store that has lost power would refuse to begin what it has begun already.
func TestGateStaysOpen(t *testing.T) {
	c := newTestCluster(t, 1)
	n := c.nodes[0]
	require.Empty(t, n.wal.StoreRecords(storefmt.RecordClusterVersion), "a cluster at the first version writes what it always wrote")

	n.exec.hold(true, QueueLog)
	n.RaiseClusterVersion(version.Records)
	n.exec.run()
	require.Error(t, n.opts.Gate.Need(version.Records), "the version is not in the log yet")
	n.exec.hold(false, QueueLog)
	n.exec.run()
	require.NoError(t, n.opts.Gate.Need(version.Records))

	n.crash(false)
	n.start()
	require.NoError(t, n.opts.Gate.Need(version.Records))
	n.RaiseClusterVersion(version.First)
	n.exec.run()
	n.crash(false)
	n.start()
	require.NoError(t, n.opts.Gate.Need(version.Records), "a gate never closes")
}

// Rule R2: an entry is applied alike behind open and closed gates.
//
// *Breaks:* two replicas hear of the new version on different sides of one entry, and differ from then on.
func TestR2ApplyingNeverAsksTheGate(t *testing.T) {
	c := newTestCluster(t, 3)
	c.leaseholder(testRange).RaiseClusterVersion(version.Records)
	c.settle()
	c.setRecords(testRange, taskOf("a", "id"))
	c.tick(2)
	c.equal(testRange)
}
