package server

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/server/internal/member/datadir"
)

// The steps in which a node takes over a version of the cluster (placement/version.go):
//
//	driver: preparing N ──▶ LOCUS says N, synced ──▶ heartbeat: ready for N
//	driver: at N        ──▶ the version is in the log, synced ──▶ the gate is open
//
// Crash: after each step the node goes on with the next heartbeat's answer. From the first one on, older programs refuse
// the directory.

// Steps of a node that takes over a version, for Options.watchVersion.
const (
	stepHeard  = "heard"  // a driver has told of a version that is new here
	stepMarked = "marked" // the data directory is ready for it
	stepRaised = "raised" // the cluster is at the version, and the log is about to have it
)

// hearVersion acts on what the driver says of the cluster's version. It is called by one goroutine.
func (n *node) hearVersion(m *locuspb.ClusterVersion) {
	at, next := version.Number(m.GetNumber()), n.formatFor(m)
	if at > n.o.supports {
		return // the driver refuses this program
	}
	if next > n.dir.Format() {
		n.o.watchVersion(stepHeard)
		if err := raiseFormat(n.dir, n.engine, next); err != nil {
			if n.versionFailure != err.Error() { // the next answer tries again
				n.versionFailure = err.Error()
				n.log.Warn("preparing the data directory for the cluster's next version failed", "version", next, "error", err)
			}
			return
		}
		n.log.Info("earlier releases can't open this data directory any more", "cluster version", next)
		n.o.watchVersion(stepMarked)
	}
	if at > n.gate.Version() {
		n.o.watchVersion(stepRaised)
		n.store.RaiseClusterVersion(at)
		// The next heartbeat tells the driver that this node uses the version, so it waits for the write to the log.
		for n.gate.Version() < at && retry.Sleep(n.background, time.Millisecond) == nil {
		}
	}
}

// raiseFormat makes the data directory ready for a version. The engine compresses only after the directory has durably
// locked out the releases that would take a compressed table for a damaged one.
func raiseFormat(dir *datadir.Dir, e *engine.Badger, to version.Number) error {
	err := dir.RaiseFormat(to)
	if err == nil && to >= version.Erasure {
		e.StartCompression()
	}
	return err
}

// formatFor returns the version for which the data directory has to be ready. A version that is being prepared counts only
// if this program supports it: a member may return with an older program, and the driver then waits for a newer one.
func (n *node) formatFor(m *locuspb.ClusterVersion) version.Number {
	at, preparing := version.Number(m.GetNumber()), version.Number(m.GetPreparing())
	if preparing > n.o.supports {
		return at
	}
	return max(at, preparing)
}

// beginAt makes a new store's directory and log ready for the version at which its cluster is, or begins. The store has
// no identity yet, so an older program that finds the directory refuses it, or begins it anew.
func (n *node) beginAt(m *locuspb.ClusterVersion) error {
	if err := raiseFormat(n.dir, n.engine, n.formatFor(m)); err != nil {
		return &DirectoryError{Path: n.dir.Path, Cause: plain(err)}
	}
	return raftstore.WriteClusterVersion(n.raftLog, max(version.First, version.Number(m.GetNumber())))
}
