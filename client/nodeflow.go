package client

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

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
