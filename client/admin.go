package client

import (
	"context"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/message"
)

// systemName is the value of RangeInfo.Keyspace for the range of the system keyspace. No other keyspace can have this
// name.
const systemName = "(system)"

// RangeInfo describes one range.
type RangeInfo struct {
	ID       RangeID
	Keyspace string // "(system)": the cluster's own metadata; empty: no named keyspace
	// Start and End are keys of the keyspace; in a hash-partitioned one they are preceded by the two bytes of the
	// bucket. nil: the start or end of the keyspace.
	Start, End  []byte
	Replicas    []ReplicaInfo
	Leaseholder StoreID // 0: there is none, or it is not known
	Term        uint64
	ConfEpoch   uint64 // rises with each change of replicas
	BoundsEpoch uint64 // rises with each split
	Bytes       uint64 // approximate size of keys and values
	// Records does not count deleted and expired ones. It is exact to within 5% some seconds after the last write, or
	// later if the store has just started.
	Records uint64
	// Requests is the approximate number of requests per second to the leaseholder, averaged over some seconds. Below
	// 100 it is rough. 0: none, or the leaseholder did not answer, or is of an older release.
	Requests uint64
	// Work is the CPU time that the range needs on its leaseholder in a second, averaged over about 30 s. It is measured anew
	// when the lease moves or the range is split, and is too low for the first 10 s. 0: as for Requests.
	Work time.Duration
	// HotGroup is the key, or the common prefix of the keys, of a group that causes more than half of Work, so that no split
	// can help. nil: there is none, or the range has less than 10 ms of work.
	HotGroup  []byte
	LocalView *LocalView // nil: the placement driver answered
}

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

// ReplicaInfo describes one replica of a range.
type ReplicaInfo struct {
	Store StoreID
	ID    uint64
	Role  string // voter, learner, voter-incoming, voter-outgoing
}

// NodeInfo describes one node.
type NodeInfo struct {
	Store          StoreID
	ID             string // UUID of the node; it never changes
	Address        string // host:port of the gRPC server
	HTTPAddress    string
	GossipAddress  string
	Version        string
	State          string // up, suspect, dead, left
	Zone           string // empty: none
	Draining       bool   // it hands over its leases and takes none; see DB.DrainNode
	Leaving        bool   // it is being decommissioned
	WithoutJoin    bool   // it is not on loopback, and with an empty directory it would begin another cluster
	Replicas       uint64
	Leases         uint64
	CapacityBytes  uint64
	AvailableBytes uint64
	UsedBytes      uint64
	NearlyFull     bool // AvailableBytes is below the node's minimum: ranges with a replica there refuse puts
	// ClockOff: the node's wall clock differs too much from that of the others. It leads no range until that is
	// corrected.
	ClockOff    bool
	ClockOffset time.Duration // how far its wall clock is ahead of the median of the stores it is in contact with
	// TimestampsAhead is how far its timestamps are ahead of its wall clock; 0 unless that is more than a second.
	TimestampsAhead time.Duration
	// SinceHeartbeat is the time since the placement driver last got a heartbeat of the node. Time without a driver
	// does not count.
	SinceHeartbeat time.Duration
	// Unheard: the current placement driver has not had a heartbeat of the node yet, so the time since the last one
	// may be longer than SinceHeartbeat.
	Unheard     bool
	Checks      *NodeChecks      // nil if the node is of a release that does not compare replicas
	Certificate *CertificateInfo // nil without TLS, and if the node is of a release that does not tell
	LocalView   *LocalView       // nil: the placement driver answered
	// OldTransactions are those that do not end, in the ranges that it leads; nil: there are none.
	OldTransactions *OldTransactions
	// Flow is nil if the node keeps up with its writes and had no recent stall.
	Flow *NodeFlow
}

// CertificateInfo says when the certificate of a node ends, and the authority that signed it. Certificates should be
// replaced 30 days before their end, or when a third of a shorter life is left: then ExpiresSoon is set.
type CertificateInfo struct {
	Expires              time.Time
	ExpiresSoon          bool
	AuthorityExpires     time.Time // zero if the node does not know the authority
	AuthorityExpiresSoon bool
}

func certificateInfo(c *locuspb.CertificateInfo) *CertificateInfo {
	if c == nil {
		return nil
	}
	out := &CertificateInfo{Expires: time.Unix(c.Expires, 0), ExpiresSoon: c.ExpiresSoon, AuthorityExpiresSoon: c.AuthorityExpiresSoon}
	if c.AuthorityExpires != 0 {
		out.AuthorityExpires = time.Unix(c.AuthorityExpires, 0)
	}
	return out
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
	// Full has details of the stores in NearlyFull. It is empty if the node that answers is of an older release.
	Full []FullStore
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
	Upgrade       Upgrade // at which version the cluster is, and what the next one needs
	// Misplaced counts the ranges that are not in the zones that their keyspace names, or could be in more zones.
	// DB.ExplainRange says what happens to one.
	Misplaced uint64
	Damage    []Damage // the first few hundred damaged replicas; see DB.CheckRange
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

// Split is the result of splitting a range.
type Split struct {
	Left, Right RangeID
	// Key is the start of the right range, in the format of RangeInfo.Start.
	Key []byte
}

// Ranges lists all ranges in key order, including that of the system. Without a placement driver the result is what
// one node knows; see RangeInfo.LocalView.
func (db *DB) Ranges(ctx context.Context) ([]RangeInfo, error) {
	ctx, cancel := db.limited(ctx)
	defer cancel()
	m, err := db.rangesOf(ctx, keys.Span{})
	if err != nil {
		return nil, public(err, nil)
	}
	var out []RangeInfo
	for _, r := range m.routes {
		out = append(out, m.info(r, r.Descriptor.Span))
	}
	return out, nil
}

// rangeMap is what the cluster knows of the ranges in a span.
type rangeMap struct {
	routes  []api.Route // in key order
	names   map[ids.KeyspaceID]string
	layouts map[ids.KeyspaceID]keys.Layout
	silent  map[StoreID]bool // stores that don't answer
	view    *LocalView
}

func (db *DB) rangesOf(ctx context.Context, span keys.Span) (*rangeMap, error) {
	spaces, err := call(ctx, db, true, func(ctx context.Context, c locuspb.LocusClient) (*locuspb.ListKeyspacesResponse, error) {
		return c.ListKeyspaces(ctx, &locuspb.ListKeyspacesRequest{LocalViewWillDo: true, Own: true})
	})
	if err != nil {
		return nil, err
	}
	out := &rangeMap{
		names: make(map[ids.KeyspaceID]string), layouts: make(map[ids.KeyspaceID]keys.Layout), silent: make(map[StoreID]bool),
		view: localView(spaces.LocalView),
	}
	for _, s := range spaces.Keyspaces {
		if s.GetDropped() {
			continue
		}
		out.names[ids.KeyspaceID(s.GetId())] = s.GetName()
		out.layouts[ids.KeyspaceID(s.GetId())] = message.Layout(s)
	}
	m, err := call(ctx, db, true, func(ctx context.Context, c locuspb.LocusClient) (*locuspb.RoutesResponse, error) {
		m, err := c.Routes(ctx, &locuspb.RoutesRequest{
			Span:  &locuspb.Span{Start: span.Start, End: span.End},
			Sizes: true,
		})
		if err == nil && len(m.Routes) == 0 && span.Start != nil { // each keyspace has a range
			err = &UnavailableError{Reason: "the node does not know the ranges of the keyspace yet"}
		}
		return m, err
	})
	if err != nil {
		return nil, err
	}
	db.learn(m)
	for _, n := range m.Nodes {
		out.silent[StoreID(n.GetStoreId())] = n.GetState() == "suspect" || n.GetState() == "dead"
	}
	out.routes = api.RoutesFromProto(m.Routes)
	return out, nil
}

// info describes the range of a route, with the bounds of span.
func (m *rangeMap) info(r api.Route, span keys.Span) RangeInfo {
	info := rangeInfo(r, span, m.names)
	if m.silent[info.Leaseholder] {
		info.Leaseholder = 0 // the last leaseholder does not answer, and no successor is known
	}
	if id, ok := keys.KeyspaceOf([]byte(r.HotGroup)); ok {
		if l, known := m.layouts[id]; known {
			info.HotGroup, _ = l.Decode([]byte(r.HotGroup)) // nil if it is no key of the keyspace
		}
	}
	info.LocalView = m.view
	return info
}

func rangeInfo(r api.Route, span keys.Span, names map[ids.KeyspaceID]string) RangeInfo {
	d := r.Descriptor
	info := RangeInfo{
		ID: RangeID(d.ID), Leaseholder: StoreID(r.Leaseholder), Term: uint64(r.Term),
		ConfEpoch: d.Epoch.Conf, BoundsEpoch: d.Epoch.Bounds, Bytes: r.Bytes, Records: r.Records, Requests: r.Requests, Work: r.Work,
	}
	id, ok := keys.KeyspaceOf(span.Start)
	if len(span.Start) == 0 { // the very first range begins before the first key of keyspace 0
		id, ok = 0, true
	}
	if ok {
		info.Keyspace = names[id]
		if id == 0 {
			info.Keyspace = systemName
		}
		all := keys.KeyspaceSpan(id)
		info.Start = userBound(span.Start, all)
		info.End = userBound(span.End, all)
	}
	for _, x := range d.Replicas {
		info.Replicas = append(info.Replicas, ReplicaInfo{StoreID(x.Store), uint64(x.ID), x.Role.String()})
	}
	return info
}

// userBound removes the keyspace from the boundary of a range; nil for the boundaries of the keyspace itself.
func userBound(global []byte, all keys.Span) []byte {
	if !all.Contains(global) || len(global) <= len(all.Start) {
		return nil
	}
	return global[len(all.Start):]
}

// Split splits the range that contains key. The right part begins at key or, if groups have several keys, at the
// start of its group.
func (k *Keyspace) Split(ctx context.Context, key []byte) (Split, error) {
	if err := checkKey(key); err != nil {
		return Split{}, err
	}
	l, err := k.resolve(ctx)
	if err != nil {
		return Split{}, public(err, k)
	}
	return k.db.split(ctx, &locuspb.SplitRangeRequest{Key: l.Encode(key)}, k)
}

func (db *DB) split(ctx context.Context, req *locuspb.SplitRangeRequest, k *Keyspace) (Split, error) {
	ctx, cancel := db.limited(ctx)
	defer cancel()
	m, err := call(ctx, db, false, func(ctx context.Context, c locuspb.LocusClient) (*locuspb.SplitRangeResponse, error) {
		return c.SplitRange(ctx, req)
	})
	if err != nil {
		return Split{}, public(err, k)
	}
	s := Split{Left: RangeID(m.Left), Right: RangeID(m.Right)}
	if id, ok := keys.KeyspaceOf(m.Key); ok {
		s.Key = userBound(m.Key, keys.KeyspaceSpan(id))
	}
	return s, nil
}

// TransferRange makes the replica on the given store the leaseholder of a range.
func (db *DB) TransferRange(ctx context.Context, id RangeID, to StoreID) error {
	ctx, cancel := db.limited(ctx)
	defer cancel()
	_, err := call(ctx, db, true, func(ctx context.Context, c locuspb.LocusClient) (*locuspb.TransferRangeResponse, error) {
		return c.TransferRange(ctx, &locuspb.TransferRangeRequest{RangeId: uint64(id), ToStore: uint64(to)})
	})
	return public(err, nil)
}

// Nodes lists the nodes of the cluster, without those that have left it. Without a placement driver the result is what one
// node knows; see NodeInfo.LocalView.
func (db *DB) Nodes(ctx context.Context) ([]NodeInfo, error) {
	ctx, cancel := db.limited(ctx)
	defer cancel()
	m, err := call(ctx, db, true, func(ctx context.Context, c locuspb.LocusClient) (*locuspb.ListNodesResponse, error) {
		return c.ListNodes(ctx, &locuspb.ListNodesRequest{})
	})
	if err != nil {
		return nil, public(err, nil)
	}
	var out []NodeInfo
	for _, n := range m.Nodes {
		if n == nil {
			continue
		}
		info := nodeInfo(n)
		info.LocalView = localView(m.LocalView)
		out = append(out, info)
	}
	return out, nil
}

func nodeInfo(n *locuspb.NodeInfo) NodeInfo {
	if n == nil {
		return NodeInfo{}
	}
	return NodeInfo{
		Store: StoreID(n.StoreId), ID: n.NodeId, Address: n.Address, HTTPAddress: n.HttpAddress,
		GossipAddress: n.GossipAddress, Version: n.Version, State: n.State, Replicas: n.Replicas, Leases: n.Leases,
		Zone: n.Zone, Draining: n.Draining, Leaving: n.Leaving, WithoutJoin: n.WithoutJoin,
		CapacityBytes: n.CapacityBytes, AvailableBytes: n.AvailableBytes, UsedBytes: n.UsedBytes,
		NearlyFull:      n.NearlyFull,
		ClockOff:        n.ClockOff && !n.Draining, // a node that drains says both, for drivers of earlier releases
		ClockOffset:     time.Duration(n.ClockOffsetUs) * time.Microsecond,
		TimestampsAhead: time.Duration(n.TimestampsAheadMs) * time.Millisecond,
		SinceHeartbeat:  time.Duration(n.SinceHeartbeatMs) * time.Millisecond,
		Unheard:         n.Unheard, Certificate: certificateInfo(n.Certificate), Checks: nodeChecks(n.Checks),
		OldTransactions: oldTransactions(n.OldTransactions),
		Flow:            nodeFlow(n),
	}
}

func storeIDs(raw []uint64) []StoreID {
	var out []StoreID
	for _, id := range raw {
		out = append(out, StoreID(id))
	}
	return out
}

func fullStores(list []*locuspb.FullStore) []FullStore {
	var out []FullStore
	for _, f := range list {
		out = append(out, FullStore{StoreID(f.GetStoreId()), f.GetReplicas(), f.GetAvailableBytes(), f.GetMinFreeBytes(), f.GetStuck(), f.GetSystemStays()})
	}
	return out
}

// Status returns the state of the cluster. Without a placement driver it is what the node that answers knows, see
// Status.LocalView; at least the system range is unavailable then.
func (db *DB) Status(ctx context.Context) (Status, error) {
	ctx, cancel := db.limited(ctx)
	defer cancel()
	m, err := call(ctx, db, true, func(ctx context.Context, c locuspb.LocusClient) (*locuspb.StatusResponse, error) {
		return c.Status(ctx, &locuspb.StatusRequest{})
	})
	if err != nil {
		return Status{}, public(err, nil)
	}
	var crowded []RangeID
	for _, id := range m.CrowdedRanges {
		crowded = append(crowded, RangeID(id))
	}
	return Status{
		CrowdedRanges: crowded, Full: fullStores(m.Full), WithoutRoom: fullStores(m.WithoutRoom), NodesNeeded: m.NodesNeeded, LocalView: localView(m.LocalView),
		NearlyFull: storeIDs(m.NearlyFull), ClockOff: storeIDs(m.ClockOff),
		ClusterID: m.ClusterId, NodeID: m.NodeId, Store: StoreID(m.StoreId), Version: m.Version, Ranges: m.Ranges,
		UnderReplicated: m.Underreplicated, Unavailable: m.Unavailable, LiveNodes: m.LiveNodes, DeadNodes: m.DeadNodes, SuspectNodes: m.SuspectNodes,
		DriverAddress: m.DriverAddress, Keyspaces: m.Keyspaces, WantedReplicas: m.WantedReplicas,
		Holds: m.Holds, OldestHold: Timestamp(m.OldestHold), Upgrade: upgradeOf(m), Misplaced: m.Misplaced, Damage: damageOf(m.Damage),
	}, nil
}
