package auth

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

const (
	// nodesWait bounds a wait for the heartbeats of all nodes. A client gives one attempt three seconds.
	nodesWait = 2 * time.Second
	nodesPoll = 2 * time.Millisecond
)

// report is the latest heartbeat of a node.
type report struct {
	*locuspb.AuthReport
	at time.Time
}

// Heartbeat records a node's report, and adds the policy to the response if the node lacks it. It never waits.
func (k *Keeper) Heartbeat(term *locuspb.Condition, req *locuspb.HeartbeatRequest, resp *locuspb.HeartbeatResponse) {
	r := report{req.Auth, time.Now()}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.reports[req.GetNode().GetStoreId()] = r
	s := k.mu.stored
	if !bytes.Equal(s.term, term.Value) {
		select {
		case k.loads <- term:
		default:
		}
		return
	}
	resp.AuthCompared = true
	if r.AuthReport != nil && !r.has(s.policy) {
		resp.AuthPolicy = append([]byte{}, s.policy.Encoded()...) // not nil, even if it is empty
	}
}

func (r report) has(p *policy.Policy) bool { return !r.GetMissing() && r.GetRevision() >= p.Revision() }

// awaitNodes returns the stores that have not confirmed a policy in time.
func (k *Keeper) awaitNodes(ctx context.Context, d Driver, p *policy.Policy) (pending []uint64, err error) {
	late, err := k.await(ctx, d, func(r report) bool { return r.has(p) })
	for _, n := range late {
		pending = append(pending, n.StoreId)
	}
	return pending, err
}

// checkMembers returns an error unless every member is up, and tells nodes from users in the same way.
//
// Rule U6: Permissions need every node.
// Enabling them needs cluster version 10, and a heartbeat with the same --tls-node-name from every member. From then on
// a node with another name, or none, cannot start or join. A joining node stores the policy before its identity.
//
// Without it: an older release ignores the grants, or a user whose certificate names a host passes as a node.
//
// Tests: TestU6NodeWithoutNodeNameStops; in internal/suites/permissions, TestU6EveryNodeNeedsTheNodeName.
func (k *Keeper) checkMembers(ctx context.Context, d Driver) error {
	name, began := k.Local.NodeName, time.Now()
	late, err := k.await(ctx, d, func(r report) bool { return name != "" && r.GetTlsNodeName() == name && r.at.After(began) })
	if err != nil || len(late) == 0 {
		return err
	}
	stores := lists.Map(late, func(n *locuspb.NodeInfo) string { return fmt.Sprintf("s%d (%s)", n.StoreId, n.Address) })
	return &api.InvalidArgumentError{Reason: "permissions can be enabled only while every node is up, and runs with TLS and the same --tls-node-name " +
		"(certificates from locus cert have the name node.locus.internal); check " + strings.Join(stores, ", ")}
}

// await waits until the report of every member that is up is as wanted, and returns the members whose reports are not.
func (k *Keeper) await(ctx context.Context, d Driver, wanted func(report) bool) (late []*locuspb.NodeInfo, err error) {
	ctx, cancel := context.WithTimeout(ctx, nodesWait)
	defer cancel()
	k.AskForHeartbeats()
	for {
		nodes, err := d.Nodes()
		if err != nil {
			return nil, err
		}
		late = late[:0]
		awaited := false
		k.mu.Lock()
		for _, n := range nodes {
			if n.State != "left" && !wanted(k.mu.reports[n.StoreId]) {
				late, awaited = append(late, n), awaited || n.State == "up" || n.Unheard && n.State != "dead"
			}
		}
		k.mu.Unlock()
		if !awaited || retry.Sleep(ctx, nodesPoll) != nil {
			return late, nil
		}
	}
}
