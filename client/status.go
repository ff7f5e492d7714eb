package client

import (
	"context"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// LocalView marks a result that does not come from the placement driver, because the system range has lost the
// majority of its replicas, or is just changing its leaseholder. The result is what the node that was asked knows. It
// can be outdated, and differ from what other nodes return.
type LocalView struct {
	Store StoreID // the node that was asked
	// Age is the time since the driver last answered that node. 0: the driver has not answered since the node started,
	// so the node only knows what is on its own disk.
	Age time.Duration
}

func localView(m *locuspb.LocalView) *LocalView {
	if m == nil {
		return nil
	}
	return &LocalView{Store: StoreID(m.StoreId), Age: time.Duration(m.AgeMs) * time.Millisecond}
}

// Status is the state of the cluster.
type Status struct {
	ClusterID       string
	NodeID          string // the node that answered
	Store           StoreID
	Version         string
	Ranges          uint64
	UnderReplicated uint64 // ranges with fewer voters than WantedReplicas, or than their keyspace wants
	Unavailable     uint64 // ranges without a known leaseholder
	LiveNodes       uint64
	SuspectNodes    uint64 // without a heartbeat for a while, and not yet considered dead
	DeadNodes       uint64
	NearlyFull      []StoreID // stores with nearly full disks: ranges with a replica there refuse puts (*DiskFullError)
	// ClockOff are the stores whose wall clocks differ too much from the others. They lead no range until that is
	// corrected.
	ClockOff       []StoreID
	Holds          uint64    // number of timestamps that are held beyond the retention window; see Hold
	OldestHold     Timestamp // the oldest held timestamp; 0: none
	DriverAddress  string    // address of the node that runs the placement driver
	Keyspaces      uint64
	WantedReplicas uint64
	// Full has details of the stores in NearlyFull. It is empty if the responding node runs an older release.
	Full []FullStore
	// Largest has the largest few keyspaces while a store is nearly full, the largest first.
	Largest []KeyspaceSize
	// WithoutRoom are stores that are not nearly full, but have no room for a replica that some range lacks. Their
	// MinFreeBytes is what they would need for it.
	WithoutRoom []FullStore
	// NodesNeeded is how many nodes must be added until all replicas can leave the stores in NearlyFull. 0: none.
	NodesNeeded uint64
	LocalView   *LocalView // nil: the placement driver answered
	// CrowdedRanges have used about half or more of the space in which they keep the results of commands for retries.
	// The causes are clients that end without DB.Close, and many request ids. Commands that have a RequestID or a
	// deadline more than two minutes away are refused when such commands have filled half of it, and all commands when
	// it is full. Results expire two seconds after the deadline of their command, and those of request ids after an
	// hour.
	CrowdedRanges []RangeID
	Upgrade       Upgrade // the cluster version and the progress of an upgrade
	// Misplaced counts the ranges that are not in the zones or regions that their keyspace names, or could be in more.
	// DB.ExplainRange says what happens to one.
	Misplaced uint64
	Damage    []Damage // the first few hundred damaged replicas; see DB.CheckRange
	// SystemRules has only the placement rules from DB.AlterSystem.
	SystemRules KeyspaceInfo
	// Retention is the retention window; see DB.SetRetention. It is 0 if the answer is from an earlier release.
	Retention time.Duration
	// FaultTolerance is nil if the answer is from an earlier release.
	FaultTolerance *FaultTolerance
	Backups        []BackupStatus // the continuous backups, up to 20, the one that is furthest behind first
	// ZoneLoss and RegionLoss say what the loss of the worst zone or region would do, in addition to the nodes that are down.
	// They are nil if that is not known, because a node lacks the label or a range has not reported or has no majority.
	ZoneLoss, RegionLoss *DomainLoss
	Strict               []StrictKeyspace // up to five
	Movement             Movement
	Erasure              Erasure
}

// DomainLoss describes the loss of a zone or a region. If Ranges is 0, the cluster survives the loss of any one.
type DomainLoss struct {
	Name   string `json:"name"`   // such as "region eu" or "zone a of region eu"
	Ranges uint64 `json:"ranges"` // that would lose their majority
	// Confined counts those of Ranges that no move would protect: their rules or the cluster have too few zones or regions
	// for their number of replicas.
	Confined  uint64   `json:"confined"`
	Keyspaces []string `json:"keyspaces,omitempty"` // up to five of theirs
}

func domainLoss(m *locuspb.DomainLoss) *DomainLoss {
	if m == nil {
		return nil
	}
	return &DomainLoss{m.Name, m.Ranges, m.Confined, m.Keyspaces}
}

// StrictKeyspace is a keyspace whose strict placement rules are not satisfied.
type StrictKeyspace struct {
	Name            string `json:"name"`
	Where           string `json:"where"`            // what it is bound to, such as "region eu"
	UnderReplicated uint64 `json:"under_replicated"` // ranges that lack a replica for want of a node there
	Outside         uint64 `json:"outside"`          // ranges that still have a replica elsewhere
}

func strictKeyspace(m *locuspb.StrictKeyspace) StrictKeyspace {
	return StrictKeyspace{m.Name, m.Where, m.Underreplicated, m.Outside}
}

// Movement counts the ranges whose replicas, lease or bounds are being changed, and those that wait for such a step.
type Movement struct {
	Moving      uint64      `json:"moving"`
	MovingBytes uint64      `json:"moving_bytes"` // of those that are being copied
	Waiting     uint64      `json:"waiting"`
	Sampled     bool        `json:"sampled"`         // the cluster has many ranges, and more may be waiting
	Steps       []RangeStep `json:"steps,omitempty"` // a few examples, grouped by Waits
}

// RangeStep is the next step of a range, in words.
type RangeStep struct {
	Range    RangeID `json:"range"`
	Keyspace string  `json:"keyspace"`
	Step     string  `json:"step"`
	Waits    string  `json:"waits"`  // the reason; empty: the step is under way
	Queued   bool    `json:"queued"` // it only waits for its turn
}

func movement(m *locuspb.Movement) Movement {
	steps := convert(m.GetSteps(), func(s *locuspb.RangeStep) RangeStep {
		return RangeStep{RangeID(s.RangeId), s.Keyspace, s.Step, s.Waits, s.Queued}
	})
	return Movement{m.GetMoving(), m.GetMovingBytes(), m.GetWaiting(), m.GetSampled(), steps}
}

// FaultTolerance says how many failures a cluster survives at present.
type FaultTolerance struct {
	// Nodes is how many more nodes may fail, whichever they are, without any range losing its majority. It is 0 in a
	// LocalView.
	Nodes           int
	WithoutMajority uint64 // ranges that have lost it already
	Keyspace        string // one that limits Nodes, if the system range tolerates more
}

func faultTolerance(m *locuspb.FaultTolerance) *FaultTolerance {
	if m == nil {
		return nil
	}
	return &FaultTolerance{Nodes: int(m.Nodes), WithoutMajority: m.WithoutMajority, Keyspace: m.Keyspace}
}

// FullStore describes a store whose disk is nearly full. The cluster moves its replicas to stores that have room.
type FullStore struct {
	Store          StoreID
	Replicas       uint64 // number of replicas that are still on the store
	AvailableBytes uint64 // free bytes on its disk
	MinFreeBytes   uint64 // if fewer bytes are free, the store is nearly full
	Stuck          bool   // no other store can take some of the replicas: free space on the disk or add a node
	// SystemStays: no other store can take the store's replica of the system range, range 1. This needs no action:
	// the system range is small and accepts writes on full disks too. Stuck is about the other ranges.
	SystemStays bool
}

func fullStore(f *locuspb.FullStore) FullStore {
	return FullStore{StoreID(f.GetStoreId()), f.GetReplicas(), f.GetAvailableBytes(), f.GetMinFreeBytes(), f.GetStuck(), f.GetSystemStays()}
}

// Status returns the state of the cluster. Without a placement driver it is what the node that answers knows, see
// Status.LocalView; at least the system range is unavailable then.
func (db *DB) Status(ctx context.Context) (Status, error) {
	m, err := call(ctx, db, true, rpc(service.Status, &locuspb.StatusRequest{}))
	if err != nil {
		return Status{}, public(err, nil)
	}
	return Status{
		CrowdedRanges: idsOf[RangeID](m.CrowdedRanges), FaultTolerance: faultTolerance(m.FaultTolerance),
		Full: convert(m.Full, fullStore), WithoutRoom: convert(m.WithoutRoom, fullStore), NodesNeeded: m.NodesNeeded, LocalView: localView(m.LocalView),
		ZoneLoss: domainLoss(m.FaultTolerance.GetZone()), RegionLoss: domainLoss(m.FaultTolerance.GetRegion()),
		Strict: convert(m.Strict, strictKeyspace), Movement: movement(m.Movement),
		Retention: time.Duration(m.RetentionMs) * time.Millisecond,
		Largest:   convert(m.Largest, keyspaceSize), Backups: convert(m.Backups, backupStatus),
		NearlyFull: idsOf[StoreID](m.NearlyFull), ClockOff: idsOf[StoreID](m.ClockOff),
		ClusterID: m.ClusterId, NodeID: m.NodeId, Store: StoreID(m.StoreId), Version: m.Version, Ranges: m.Ranges,
		UnderReplicated: m.Underreplicated, Unavailable: m.Unavailable, LiveNodes: m.LiveNodes, DeadNodes: m.DeadNodes, SuspectNodes: m.SuspectNodes,
		DriverAddress: m.DriverAddress, Keyspaces: m.Keyspaces, WantedReplicas: m.WantedReplicas,
		SystemRules: systemRules(m.SystemRules), Erasure: erasureOf(m.Erasure),
		Holds: m.Holds, OldestHold: Timestamp(m.OldestHold), Upgrade: upgradeOf(m), Misplaced: m.Misplaced, Damage: convert(m.Damage, damageOf),
	}, nil
}
