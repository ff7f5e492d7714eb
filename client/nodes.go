package client

import (
	"context"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// NodeInfo describes one node.
type NodeInfo struct {
	Store          StoreID
	ID             string // UUID of the node; it never changes
	Address        string // host:port of the gRPC server
	HTTPAddress    string
	GossipAddress  string
	Version        string
	State          string // up, suspect, dead, left
	Region         string // empty: none
	Zone           string // empty: none
	Slow           string // why the node gets no leases; empty: it is not slow
	Draining       bool   // it hands over its leases and takes none; see DB.DrainNode
	Leaving        bool   // it is being decommissioned
	WithoutJoin    bool   // not on loopback and started without --join, so it would form a new cluster if wiped
	Replicas       uint64
	Leases         uint64
	CapacityBytes  uint64
	AvailableBytes uint64
	UsedBytes      uint64
	RangeBytes     uint64 // approximate size of the keys and values in its replicas
	NearlyFull     bool   // AvailableBytes is below the node's minimum: ranges with a replica there refuse puts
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
	Checks      *NodeChecks      // nil if the node's release does not compare replicas
	Certificate *CertificateInfo // nil without TLS, or if the node's release does not report it
	LocalView   *LocalView       // nil: the placement driver answered
	// OldTransactions lists stuck transactions in the ranges that the node leads. It is nil if there are none.
	OldTransactions *OldTransactions
	// Flow is nil if the node keeps up with its writes and had no recent stall.
	Flow *NodeFlow
	// Alerts is nil if the node reports no trouble of its own.
	Alerts *NodeAlerts
}

// Nodes lists the nodes of the cluster, without those that have left it. Without a placement driver the result is what one
// node knows; see NodeInfo.LocalView.
func (db *DB) Nodes(ctx context.Context) ([]NodeInfo, error) {
	m, err := call(ctx, db, true, rpc(service.ListNodes, &locuspb.ListNodesRequest{}))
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
		Region: n.Region, Slow: n.Slow, RangeBytes: n.RangeBytes,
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
		Alerts:          nodeAlerts(n.Alerts),
	}
}

// CertificateInfo holds the expiry times of a node's certificate and of its CA. ExpiresSoon is set 30 days before a
// certificate expires, or in the last third of a shorter lifetime. The certificate should then be replaced.
type CertificateInfo struct {
	Expires              time.Time
	ExpiresSoon          bool
	AuthorityExpires     time.Time // zero if the node does not know the CA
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

// NodeFlow describes a node that does not keep up with its work, or recently did not.
type NodeFlow struct {
	// Pressure is between 0 and 1. Above 0 the node slows bulk writes and jobs, and above 0.5 all writes.
	Pressure float64
	// Stalls has the latest stall of each stage that had one in the last ten minutes.
	Stalls []Stall
}

// Stall is a time of a second or more in which a stage of a node made no progress.
type Stall struct {
	Stage    string // log, apply, read, evaluate, raft or process
	Duration time.Duration
	Ongoing  bool
	Ago      time.Duration // since it ended
}

func nodeFlow(n *locuspb.NodeInfo) *NodeFlow {
	if n.Pressure == 0 && len(n.Stalls) == 0 {
		return nil
	}
	out := &NodeFlow{Pressure: n.Pressure}
	for _, s := range n.Stalls {
		out.Stalls = append(out.Stalls, Stall{s.Stage, time.Duration(s.DurationMs) * time.Millisecond, s.Ongoing, time.Duration(s.AgoMs) * time.Millisecond})
	}
	return out
}
