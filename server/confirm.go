package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/rpc"
)

const (
	// joinTimeout bounds how long a node that has an identity asks the nodes that it was told to join. They may all
	// be down, if the whole cluster is restarting.
	joinTimeout = 2 * time.Second
	// copyCheckTimeout bounds how long a node looks for another one that runs with the original of its directory.
	copyCheckTimeout = time.Second
	// membersAsked bounds how many of the nodes from its last run it asks.
	membersAsked = 8
)

// confirmMembership asks the nodes in Options.Join whether they are of this node's cluster. If none answers, the node
// starts nevertheless. If all that answer are of another cluster, their addresses may have passed to that cluster, so
// the nodes known from the last run are asked too. The node starts only if one of these is of its cluster.
//
// Rule L21: Addresses that belong to another cluster are skipped.
// This applies here, when an existing member restarts with --join, and when a node searches for the placement driver
// (AskDriver in package heartbeat).
//
// Without it: nodes without a replica of the system range cannot find the placement driver, or a healthy node refuses
// to start.
//
// Tests: TestDriverBehindAStray, TestJoinNamesAStray.
func (n *node) confirmMembership(ctx context.Context) error {
	if len(n.o.Join) == 0 {
		return nil
	}
	_, err := n.confirmMembershipAt(ctx, n.o.Join)
	var other *OtherClusterError
	if !errors.As(err, &other) {
		return err
	}
	if known, _ := n.confirmMembershipAt(ctx, n.members()); !known {
		return err
	}
	n.log.Warn("a node to join belongs to another cluster; if that cluster was created by mistake, because a node had lost its data: "+lostDataAdvice,
		"address", other.Address, "cluster", other.Contacts)
	return nil
}

// confirmMembershipAt asks nodes at some addresses, and reports whether one of this node's cluster answered.
func (n *node) confirmMembershipAt(ctx context.Context, addresses []string) (known bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	resp, err := n.askToJoin(ctx, addresses, &locuspb.JoinRequest{ClusterId: n.ident.ClusterID, Node: n.joining(n.ident.NodeID)})
	var other *OtherClusterError
	switch {
	case errors.As(err, &other):
		return false, err
	case err != nil && permanent(err):
		return false, fmt.Errorf("server: joining again: %w", err)
	case err != nil:
		n.log.Info("no known node of the cluster answers; this one continues without them", "nodes", addresses, "error", err)
		return false, nil
	}
	n.cmap.UpdateNodes(resp.Nodes)
	return true, nil
}

// members returns the addresses of some nodes that are known from the last run.
func (n *node) members() []string {
	var out []string
	for _, m := range n.cmap.Nodes() {
		if m.Address != "" && m.NodeId != n.ident.NodeID && !slices.Contains(n.o.Join, m.Address) && len(out) < membersAsked {
			out = append(out, m.Address)
		}
	}
	return out
}

// askToJoin asks the addresses in turn until a node answers for the cluster that the request names, or for any
// cluster if it names none.
func (n *node) askToJoin(ctx context.Context, addresses []string, req *locuspb.JoinRequest) (*locuspb.JoinResponse, error) {
	pool := rpc.NewPool(n.o.dialOptions(n.creds)...)
	defer pool.Close()
	var failures []error
	var other *OtherClusterError
	for _, address := range addresses {
		if address == n.address {
			continue // this node itself, which does not serve yet
		}
		resp, err := joinOne(ctx, pool, address, req)
		var mismatch *api.ClusterMismatchError
		switch {
		case errors.As(err, &mismatch):
			other = &OtherClusterError{Path: n.dir.Path, Have: req.ClusterId, Contacts: mismatch.Want, Address: address}
		case err == nil && req.ClusterId != "" && resp.ClusterId != req.ClusterId:
			other = &OtherClusterError{Path: n.dir.Path, Have: req.ClusterId, Contacts: resp.ClusterId, Address: address}
		case err == nil || permanent(err):
			return resp, err
		default:
			failures = append(failures, fmt.Errorf("%s: %w", address, err))
		}
	}
	if other != nil {
		return nil, other
	}
	return nil, cmp.Or(errors.Join(failures...), errors.New("the only node to join is this one"))
}

// refuseCopy fails if another process runs with the original of this node's directory. If the node itself has moved,
// its store is served nowhere else, and it may start.
//
// Rule L20: A copied data directory is rejected.
// Before it announces its address, a node looks for another process with its identity. It looks at its previous
// address, and at the address that other nodes have for it, because the original may have moved after it was copied. If
// it finds one, it refuses to start.
//
// Without it: after "cp -r n2 n3", two nodes with the same identity vote in the same term, and each lacks what the
// other has written.
//
// Tests: TestCopyOfALoneNode; in cmd/locus/internal/e2e, TestCopiedDirectory.
func (n *node) refuseCopy(ctx context.Context, formerAddress string) error {
	ctx, cancel := context.WithTimeout(ctx, copyCheckTimeout)
	defer cancel()
	pool := rpc.NewPool(append(n.o.dialOptions(n.creds), rpc.Identify(n.ident.ClusterID)...)...)
	defer pool.Close()
	addresses := append(slices.Clone(n.o.Join), n.members()...)
	found := make(chan string, 1+len(addresses))
	go func() { found <- n.probeOriginal(ctx, pool, formerAddress) }()
	for _, address := range addresses {
		go func() { found <- n.findOriginalVia(ctx, pool, address) }()
	}
	for range cap(found) {
		if address := <-found; address != "" {
			return &CopyError{Path: n.dir.Path, Node: n.ident.NodeID, Address: address}
		}
	}
	return nil
}

// findOriginalVia asks one node for the address of this node's store, and probes that address. It returns an empty
// string if the store is not served there.
func (n *node) findOriginalVia(ctx context.Context, pool *rpc.Pool, address string) string {
	if address == n.address {
		return ""
	}
	conn, err := pool.Get(address, rpc.Control)
	if err != nil {
		return ""
	}
	routes, err := locuspb.NewLocusClient(conn).Routes(ctx, &locuspb.RoutesRequest{Span: &locuspb.Span{}, Limit: 1})
	if err != nil {
		return ""
	}
	for _, m := range routes.Nodes {
		if m.NodeId == n.ident.NodeID {
			return n.probeOriginal(ctx, pool, m.Address)
		}
	}
	return ""
}

// probeOriginal returns the address if this node's store is served there, else an empty string. It sends a frame
// without messages to the store; a node with any other store refuses it.
func (n *node) probeOriginal(ctx context.Context, pool *rpc.Pool, address string) string {
	if address == "" || address == n.address {
		return ""
	}
	conn, err := pool.Get(address, rpc.Control)
	if err != nil {
		return ""
	}
	stream, err := locuspb.NewNodeClient(conn).Raft(ctx)
	if err != nil {
		return ""
	}
	self := uint64(n.ident.StoreID)
	if err := stream.Send(&locuspb.RaftFrame{ClusterId: n.ident.ClusterID, FromStore: self, ToStore: self}); err != nil {
		return ""
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		return ""
	}
	return address
}
