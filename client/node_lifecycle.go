package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/base/retry"
)

// nodePoll is the time between two requests for the status of a node that is being waited for.
const nodePoll = 100 * time.Millisecond

// NodeStatus says what is on a node, whether it can be stopped, and the progress of its decommission.
type NodeStatus struct {
	NodeInfo // State is "left" once it has been decommissioned; Replicas and Leases are those that ranges have there
	// Bytes is the approximate size of the keys and values in its replicas.
	Bytes uint64
	// KeptLeases are those of its leases that no other node can take at present.
	KeptLeases uint64

	// SafeToStop says that every range with a voter on the node has a majority of caught-up voters without it. Voters that
	// are damaged, or on a node that drains, don't count.
	SafeToStop bool
	// UnsafeRanges counts the ranges that would lose their majority, and Unsafe lists up to ten of them.
	Unsafe       []Obstacle
	UnsafeRanges uint64

	// ReplicasBefore is the number of replicas at the beginning of the decommission. This field and those below are zero
	// without one.
	ReplicasBefore uint64
	BytesPerSecond uint64
	Remaining      time.Duration // at the rate so far; 0: not known, or a range is blocked
	// WaitingRanges counts the ranges that are not moving. Waits lists up to ten, blocked ones before queued ones.
	Waits         []Obstacle
	WaitingRanges uint64
}

// Obstacle explains what prevents a node from being stopped or decommissioned.
type Obstacle struct {
	Range  RangeID // 0: it is not about one range
	Reason string
}

// NodeStatus returns the status of the node with a store. It needs a placement driver.
func (db *DB) NodeStatus(ctx context.Context, store StoreID) (NodeStatus, error) {
	req := &locuspb.NodeStatusRequest{StoreId: uint64(store)}
	m, err := callNew(ctx, db, "node status", rpc(service.NodeStatus, req))
	if err != nil {
		return NodeStatus{}, public(err, nil)
	}
	s := NodeStatus{
		NodeInfo: nodeInfo(m.Node), Bytes: m.Bytes, KeptLeases: m.KeptLeases,
		SafeToStop: m.SafeToStop, Unsafe: convert(m.Unsafe, obstacle), UnsafeRanges: m.UnsafeRanges,
		ReplicasBefore: m.ReplicasBefore, BytesPerSecond: m.BytesPerSecond, Remaining: time.Duration(m.RemainingMs) * time.Millisecond,
		Waits: convert(m.Waits, obstacle), WaitingRanges: m.WaitingRanges,
	}
	s.Replicas, s.Leases = m.Replicas, m.Leases
	return s, nil
}

func obstacle(o *locuspb.Obstacle) Obstacle {
	return Obstacle{RangeID(o.GetRangeId()), o.GetReason()}
}

// DrainNode makes a node hand over its leases, and take no new ones until it is restarted or recommissioned. It returns
// when the node has only leases that no other node can take; NodeStatus then says whether it is safe to stop. If ctx or
// Options.Timeout ends first, the drain goes on.
func (db *DB) DrainNode(ctx context.Context, store StoreID) error {
	ctx, cancel := db.limited(ctx)
	defer cancel()
	if err := db.drain(ctx, &locuspb.DrainNodeRequest{StoreId: uint64(store)}); err != nil {
		return err
	}
	began := time.Now()
	return db.awaitNode(ctx, store, func(s NodeStatus) (bool, error) {
		if s.State != "up" || !s.Draining && time.Since(began) > drainHeard {
			return false, &UnavailableError{Reason: fmt.Sprintf("store %d is no longer draining: its node was stopped or recommissioned meanwhile", store)}
		}
		return s.Draining && s.Leases == s.KeptLeases, nil
	})
}

// drainHeard is the time within which a placement driver hears that a node drains, or suspects the node.
const drainHeard = 10 * time.Second

func (db *DB) drain(ctx context.Context, req *locuspb.DrainNodeRequest) error {
	_, err := callNew(ctx, db, "drains", rpc(service.DrainNode, req))
	return public(err, nil)
}

// DecommissionNode moves all leases and replicas off a node, which may be dead, and returns when it has left the
// cluster permanently. Its process then exits. Options.Timeout does not bound the wait. It may take ten minutes even
// with little data, because a range keeps the last replica that has its recent history. If ctx ends first, the error
// says what a range waits for, the decommission goes on, and another call waits for the same one.
//
// If the other nodes are too few for a keyspace, the error is an *InvalidArgumentError that says what to do. The cluster must
// be at version 4; see FinishUpgrade.
func (db *DB) DecommissionNode(ctx context.Context, store StoreID) error {
	if err := db.BeginDecommission(ctx, store); err != nil {
		return err
	}
	var last NodeStatus
	err := db.awaitNode(ctx, store, func(s NodeStatus) (bool, error) {
		last = s
		if s.State != "left" && !s.Leaving {
			return false, &InvalidArgumentError{Reason: fmt.Sprintf("store %d was recommissioned meanwhile", store)}
		}
		return s.State == "left", nil
	})
	if err != nil && ctx.Err() != nil && len(last.Waits) > 0 {
		return fmt.Errorf("%w; the decommission is blocked because %s", err, last.Waits[0].Reason)
	}
	return err
}

// BeginDecommission is DecommissionNode without the wait. NodeStatus reports the progress.
func (db *DB) BeginDecommission(ctx context.Context, store StoreID) error {
	return db.decommission(ctx, &locuspb.DecommissionNodeRequest{StoreId: uint64(store)})
}

func (db *DB) decommission(ctx context.Context, req *locuspb.DecommissionNodeRequest) error {
	_, err := callNew(ctx, db, "decommissions", rpc(service.DecommissionNode, req))
	return public(err, nil)
}

// RecommissionNode ends the drain or the decommission of a node that has not left yet, so that it gets leases and replicas
// again. It does nothing to a node in neither state.
func (db *DB) RecommissionNode(ctx context.Context, store StoreID) error {
	if err := db.decommission(ctx, &locuspb.DecommissionNodeRequest{StoreId: uint64(store), Undo: true}); err != nil {
		return err
	}
	s, err := db.NodeStatus(ctx, store)
	if err != nil || s.State != "up" { // a node forgets its drain when it stops
		return err
	}
	if err := db.drain(ctx, &locuspb.DrainNodeRequest{StoreId: uint64(store), Undo: true}); err != nil {
		return err
	}
	ctx, cancel := db.limited(ctx)
	defer cancel()
	return db.awaitNode(ctx, store, func(s NodeStatus) (bool, error) { return !s.Draining || s.State != "up", nil })
}

// awaitNode asks for a node's status until done accepts it or fails, or ctx ends. It outlasts times without a driver.
func (db *DB) awaitNode(ctx context.Context, store StoreID, done func(NodeStatus) (bool, error)) error {
	for {
		s, err := db.NodeStatus(ctx, store)
		if err == nil {
			if ok, err := done(s); ok || err != nil {
				return err
			}
		} else if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if retry.Sleep(ctx, nodePoll) != nil {
			return public(transport.ContextError(ctx), nil)
		}
	}
}
