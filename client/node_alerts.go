package client

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// NodeAlerts are the troubles that a node reports of itself.
type NodeAlerts struct {
	// Unanswered is for how long the node's heartbeats have got no answer; 0 if that is less than five seconds.
	Unanswered time.Duration
	// CutOff are the live stores to which the node cannot send Raft messages.
	CutOff []StoreID
	// Limits are the shared limits that are nearly reached, the fullest first. One node reports a limit of the cluster.
	Limits []LimitUse
}

// LimitUse is how much of a limit that users share is in use.
type LimitUse struct {
	Name      string // such as "holds"
	Object    string // what has the limit, such as a keyspace with a quota; empty for a limit that exists once
	Used, Max int64  // by all users together
	// TopUsed is what the user with the most has, and TopMax what that user can have. Both are 0 for a limit without owners.
	TopUsed, TopMax int64
}

func nodeAlerts(m *locuspb.NodeAlerts) *NodeAlerts {
	if m == nil {
		return nil
	}
	a := &NodeAlerts{Unanswered: time.Duration(m.UnansweredMs) * time.Millisecond}
	for _, s := range m.CutOff {
		a.CutOff = append(a.CutOff, StoreID(s))
	}
	for _, l := range m.Limits {
		a.Limits = append(a.Limits, LimitUse{l.GetName(), l.GetObject(), l.GetUsed(), l.GetMax(), l.GetTopUsed(), l.GetTopMax()})
	}
	return a
}
