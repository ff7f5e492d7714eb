package server

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/version"
	"github.com/locuskv/locus/raftstore"
)

// store is the part of *raftstore.Store that the node uses; tests replace it.
type store interface {
	Do(req *locuspb.Request, arrived time.Duration, done func(*locuspb.Response))
	ReadChanges(req *locuspb.Request, f raftstore.Feed, done func(*locuspb.Response))
	ReleaseSessions(req *locuspb.Request, done func(*locuspb.Response))
	OpenView(id ids.RangeID, boundsEpoch uint64, span keys.Span, ts hlc.Timestamp, done func(raftstore.View, error))
	HandleRaft(from ids.StoreID, envs []*locuspb.RaftEnvelope)
	BeginSnapshot(h *locuspb.SnapshotHeader) (raftstore.SnapshotSink, error)
	MeasureRange(id ids.RangeID, boundsEpoch uint64, done func(raftstore.Measure, error))
	RunOperator(op *locuspb.Operator, done func(error))
	Ranges() []raftstore.RangeInfo
	TaskWaiters() int
	Watchers() int
	AppendRanges(out []raftstore.RangeInfo) []raftstore.RangeInfo
	Range(id ids.RangeID) (raftstore.RangeInfo, bool)
	Lookup(key []byte) (raftstore.RangeInfo, bool)
	RememberedBytes(span keys.Span, name string) uint64
	RemoveReplica(id ids.RangeID, nextReplica ids.ReplicaID)
	Retain(holds []raftstore.Hold) (from hlc.Timestamp)
	ConfirmHolds()
	RaiseClusterVersion(n version.Number)
	Tick()
	Stop(done func())
}
