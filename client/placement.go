package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
)

// KeyspaceChange says where the replicas of a keyspace should be, and how large it may get. nil and 0 leave a field as it is.
type KeyspaceChange struct {
	// Replicas is the number of replicas of each range, as in KeyspaceOptions.
	Replicas int
	// Zones are the zones over which the replicas are spread. An empty list that is not nil allows all zones. A range
	// has a replica elsewhere only while it would have too few otherwise.
	Zones []string
	// LeaseZone is the zone whose replicas lead the ranges while they can. An empty name allows all zones.
	LeaseZone *string
	// Regions and LeaseRegion are the same for regions. A node must satisfy the rules of both levels. Like Strict, they need
	// cluster version 19.
	Regions     []string
	LeaseRegion *string
	// Strict makes a range stay under-replicated rather than get a replica outside Regions and Zones.
	Strict *bool
	// Merge says which ranges merge automatically.
	Merge MergePolicy
	// Quota bounds KeyspaceSize.Bytes, and a quota of 0 removes the bound. A few seconds after the keyspace has grown above
	// it, writes that add data fail with *DiskFullError. Only an administrator of the cluster may change it. The cluster
	// must be at version 13.
	Quota *uint64
	// Protected makes the nodes refuse all writes of records, except those of package table, which maintain the indexes.
	// It also keeps the keyspace from being dropped. The two keyspaces of a table must both have it, or neither. The
	// cluster must be at version 14.
	Protected *bool
	// Audited makes the nodes count all requests for the keyspace and its indexes in their audit logs. Only an administrator
	// of the cluster may turn it off. The cluster must be at version 20.
	Audited *bool
}

// AlterKeyspace changes where the replicas and leases of a keyspace should be. It returns when the change is recorded; the
// ranges then follow, each by adding replicas before it removes any. Status.Misplaced and Status.UnderReplicated count those
// that have not yet. The keyspace with the indexes of a table or an app follows the rules of the one with the records.
//
// If the nodes can't keep the new rules, the error is an *InvalidArgumentError that says what to do. The cluster must be at
// version 4; see FinishUpgrade.
func (db *DB) AlterKeyspace(ctx context.Context, name string, c KeyspaceChange) error {
	if err := keys.CheckName(name); err != nil {
		return &InvalidArgumentError{Reason: err.Error()}
	}
	return db.alter(ctx, name, c)
}

// AlterSystem is AlterKeyspace for the system range, whose leaseholder runs the placement driver, and for the cluster's own
// keyspaces. It takes only Regions, Zones, LeaseRegion and LeaseZone. It needs an administrator, and cluster version 19.
func (db *DB) AlterSystem(ctx context.Context, c KeyspaceChange) error {
	err := db.alter(ctx, locality.System, c)
	if errors.As(err, new(*KeyspaceNotFoundError)) {
		return &InvalidArgumentError{Reason: "rules for the system range need cluster version 19: upgrade all nodes, and run locus upgrade finish"}
	}
	return err
}

func systemRules(k *locuspb.Keyspace) KeyspaceInfo {
	if locality.RulesOf(k).IsZero() {
		return KeyspaceInfo{}
	}
	return keyspaceInfo(k)
}

func (db *DB) alter(ctx context.Context, name string, c KeyspaceChange) error {
	req := &locuspb.AlterKeyspaceRequest{Name: name, Regions: c.Regions, Zones: c.Zones}
	if c.Replicas < 0 || c.Replicas > math.MaxInt32 {
		return &InvalidArgumentError{Reason: fmt.Sprintf("a keyspace can't have %d replicas", c.Replicas)}
	}
	if c.Replicas > 0 {
		req.Changes, req.Replicas = append(req.Changes, api.AlterReplicas), uint32(c.Replicas)
	}
	if c.Zones != nil {
		req.Changes = append(req.Changes, api.AlterZones)
	}
	if c.LeaseZone != nil {
		req.Changes, req.LeaseZone = append(req.Changes, api.AlterLeaseZone), *c.LeaseZone
	}
	if c.Regions != nil {
		req.Changes = append(req.Changes, api.AlterRegions)
	}
	if c.LeaseRegion != nil {
		req.Changes, req.LeaseRegion = append(req.Changes, api.AlterLeaseRegion), *c.LeaseRegion
	}
	if c.Strict != nil {
		req.Changes, req.Strict = append(req.Changes, api.AlterStrict), *c.Strict
	}
	if c.Merge != 0 {
		req.Changes, req.Merge = append(req.Changes, api.AlterMerge), uint32(c.Merge)
	}
	if c.Quota != nil {
		req.Changes, req.QuotaBytes = append(req.Changes, api.AlterQuota), *c.Quota
	}
	if c.Audited != nil {
		req.Changes, req.Audited = append(req.Changes, api.AlterAudited), *c.Audited
	}
	if c.Protected != nil {
		req.Changes, req.Protected = append(req.Changes, api.AlterProtected), *c.Protected
	}
	for _, zone := range c.Zones {
		if err := keys.CheckZone(zone); err != nil {
			return &InvalidArgumentError{Reason: err.Error()}
		}
	}
	if err := keys.CheckZone(req.LeaseZone); err != nil && req.LeaseZone != "" {
		return &InvalidArgumentError{Reason: err.Error()}
	}
	_, err := callNew(ctx, db, "keyspace placement rules", rpc(service.AlterKeyspace, req))
	return public(err, nil)
}

// RangeExplanation says why a range's replicas are where they are, and what happens next. Its strings are for display.
type RangeExplanation struct {
	Range  RangeInfo
	Nodes  []NodeInfo // those with a replica
	Wanted string     // where the replicas should be, and how they differ from that
	Next   string     // the next step; empty: none is needed, or none can be planned
	Waits  string     // why no step is taken at present; empty: it is, or none is needed
	// Locks lists unfinished transactions. It is nil if no replica responded, or they run an earlier release.
	Locks *RangeLocks
}

// ExplainRange runs the placement driver's planner for a range, and returns what it does and why. PlacementLog has what was
// done before.
func (db *DB) ExplainRange(ctx context.Context, id RangeID) (RangeExplanation, error) {
	req := &locuspb.ExplainRangeRequest{RangeId: uint64(id)}
	m, err := callNew(ctx, db, "range explanations", rpc(service.ExplainRange, req))
	var route api.Route
	if err == nil {
		route, err = api.RouteFromProto(m.Route)
	}
	if err != nil {
		return RangeExplanation{}, public(err, nil)
	}
	keyspace, _ := keys.KeyspaceOf(route.Descriptor.Span.Start)
	e := RangeExplanation{
		Range:  rangeInfo(route, route.Descriptor.Span, map[ids.KeyspaceID]string{keyspace: m.Keyspace}),
		Wanted: m.Wanted, Next: m.Next, Waits: m.Waits, Locks: rangeLocks(m.Locks),
	}
	e.Nodes = convert(m.Nodes, nodeInfo)
	return e, nil
}

// PlacementStep is a change of a range's replicas, lease or bounds that a node has tried.
type PlacementStep struct {
	Time    time.Time // by the clock of that node
	Store   StoreID   // the range's leaseholder at that time
	Range   RangeID
	Step    string
	Reason  string
	Refused string // why the range did not take the step; empty: it did
}

// PlacementLogOptions select steps.
type PlacementLogOptions struct {
	Range RangeID // 0: all ranges
	Limit int     // return only the newest steps; 0: 1,000
}

// PlacementLog returns what was moved, when and why, the oldest step first. Each node keeps its last 1,000 steps in memory,
// so they are lost with its process. silent are the stores whose nodes did not answer.
func (db *DB) PlacementLog(ctx context.Context, o PlacementLogOptions) (steps []PlacementStep, silent []StoreID, err error) {
	if o.Limit < 0 {
		return nil, nil, &InvalidArgumentError{Reason: "the limit is negative"}
	}
	req := &locuspb.PlacementLogRequest{RangeId: uint64(o.Range), Limit: uint64(o.Limit)}
	m, err := callNew(ctx, db, "the placement log", rpc(service.PlacementLog, req))
	if err != nil {
		return nil, nil, public(err, nil)
	}
	for _, op := range m.Operators {
		steps = append(steps, PlacementStep{
			Time: time.Unix(0, op.GetTime()), Store: StoreID(op.GetStoreId()), Range: RangeID(op.GetRangeId()),
			Step: op.GetStep(), Reason: op.GetReason(), Refused: op.GetRefused(),
		})
	}
	return steps, idsOf[StoreID](m.Silent), nil
}
