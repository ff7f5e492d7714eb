package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/retry"
)

// compareTime bounds how long Open waits for other nodes that may belong to a larger cluster.
const compareTime = time.Second

// firstRoutes is how many routes Open asks for. These are all routes of a small cluster, whose clients then need no second
// request for them.
const firstRoutes = 16

// askRoutes asks a node for its cluster, its nodes and the first routes.
func askRoutes(ctx context.Context, c service) (*locuspb.RoutesResponse, error) {
	return c.Routes(ctx, &locuspb.RoutesRequest{Span: &locuspb.Span{}, Limit: firstRoutes})
}

// findCluster asks the configured addresses until one answers.
//
// Rule L9: Clients choose the larger cluster.
// If the first node to respond is the only member of its cluster, a new client tries its other addresses for up to 1 s
// and chooses the cluster with the most nodes. A tie is an error that identifies both clusters. With Options.ClusterID,
// only that cluster is accepted.
//
// Without it: one of three addresses belongs to a cluster that was started by mistake, by a node that had lost its
// data, and it responds first.
//
// Tests: in server, TestClientBelievesTheLargerCluster; in cmd/locus/internal/e2e, TestNewCluster.
func (db *DB) findCluster(ctx context.Context) (*locuspb.RoutesResponse, error) {
	if db.o.ClusterID != "" {
		return db.findNamed(ctx)
	}
	first, err := call(ctx, db, true, askRoutes)
	if err != nil || len(db.o.Addrs) == 1 || members(first) > 1 {
		return first, err
	}
	return db.largest(ctx, first)
}

// findNamed asks the configured addresses until a node of the cluster Options.ClusterID answers. If all of them
// belong to other clusters it fails at once.
func (db *DB) findNamed(ctx context.Context) (*locuspb.RoutesResponse, error) {
	id, err := uuid.Parse(db.o.ClusterID) // accepts upper case, too
	if err != nil {
		return nil, &InvalidArgumentError{Reason: fmt.Sprintf("cluster id %q: %v", db.o.ClusterID, err)}
	}
	db.conns.SetClusterID(id.String()) // nodes of other clusters refuse the calls
	for {
		var last error
		others := 0
		for _, addr := range db.o.Addrs {
			m, err := callOne(ctx, db, addr, true, askRoutes)
			var other *api.ClusterMismatchError
			switch {
			case err == nil:
				return m, nil
			case errors.As(err, &other):
				others++
				last = &InvalidArgumentError{Reason: fmt.Sprintf("the node at %s belongs to cluster %s, but the client options specify %s", addr, other.Want, db.o.ClusterID)}
			case !retryable(err):
				return nil, err
			default:
				last = err
			}
		}
		if others == len(db.o.Addrs) {
			return nil, last
		}
		if retry.Sleep(ctx, roundPause) != nil {
			return nil, endError(ctx, last)
		}
	}
}

// members counts the nodes of a cluster. A cluster that was just started may not have listed its only node yet.
func members(m *locuspb.RoutesResponse) int {
	n := lists.Count(m.GetNodes(), func(node *locuspb.NodeInfo) bool { return node.State != "left" })
	return max(n, 1)
}

// largest asks every configured address once and returns the answer of the cluster with the most nodes.
func (db *DB) largest(ctx context.Context, first *locuspb.RoutesResponse) (*locuspb.RoutesResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, compareTime)
	defer cancel()
	type answer struct {
		addr   string
		routes *locuspb.RoutesResponse
	}
	answers := make(chan answer, len(db.o.Addrs))
	for _, addr := range db.o.Addrs {
		go func() {
			m, _ := callOne(ctx, db, addr, true, askRoutes) // nil if the node does not answer
			answers <- answer{addr, m}
		}()
	}
	best := first
	at := "the first that answered"
	tie := (*answer)(nil)
	for range db.o.Addrs {
		a := <-answers
		switch {
		case a.routes == nil:
		case members(a.routes) > members(best):
			best = a.routes
			at = a.addr
			tie = nil
		case a.routes.ClusterId == best.ClusterId:
			at = a.addr
		case members(a.routes) == members(best):
			tie = &a
		}
	}
	if tie != nil {
		return nil, &InvalidArgumentError{Reason: fmt.Sprintf("the addresses belong to different clusters: %s to %s, and %s to %s; set ClusterID to one of them, "+
			"or remove the addresses of the other", at, best.ClusterId, tie.addr, tie.routes.ClusterId)}
	}
	return best, nil
}

// census records whose nodes one round of a call has found at the known addresses.
//
// Rule L25: A client notices that its cluster was replaced.
// If more than half of the configured addresses lead to another cluster, and no known address leads to the client's own,
// the call and all operations in progress end with a *ClusterReplacedError. Unless they are also more than half of all
// known addresses, that must last for a minute, because a single node that has lost its data may have started a cluster
// of its own while the others restart. A node that requires a certificate of a client with a token
// counts as another cluster's, because a new cluster has no users. Later operations ask the nodes again.
//
// Without it: a cluster is rebuilt at the same addresses and restored. Its watchers and workers take that for an outage,
// and wait for ever.
//
// Tests: in goclient, TestRebuiltCluster, TestOneForeignNodeIsAnOutage, TestOneConfiguredAddress, TestRebuiltClusterRefusesTokens.
type census struct {
	hasToken bool
	foreign  map[string]*api.ClusterMismatchError // by address
	mayBeOwn bool                                 // some node has not said that it belongs to another cluster
}

// add records the error of a call to an address, to which a connection may have been established.
func (c *census) add(addr string, connected bool, err error) {
	other, ok := errors.AsType[*api.ClusterMismatchError](err)
	if refusal, refused := errors.AsType[*transport.SecurityError](err); refused && c.hasToken && refusal.NeedsCertificate() {
		other, ok = &api.ClusterMismatchError{}, true
	}
	switch {
	case !ok:
		c.mayBeOwn = c.mayBeOwn || connected
	case c.foreign == nil:
		c.foreign = map[string]*api.ClusterMismatchError{addr: other}
	default:
		c.foreign[addr] = other
	}
}

// verdict returns a *ClusterReplacedError if a round over the known addresses shows that the cluster is another one.
func (c *census) verdict(d *directory, known []string) error {
	taken := slices.DeleteFunc(slices.Clone(d.seeds), func(addr string) bool { return c.foreign[addr] == nil })
	if c.mayBeOwn || 2*len(taken) <= len(d.seeds) {
		return nil
	}
	other := c.foreign[taken[0]]
	if certain := 2*len(c.foreign) > len(known) && other.Want != ""; !certain && d.foreignFor() < foreignPatience {
		return nil
	}
	return &ClusterReplacedError{Address: taken[0], Old: other.Got, New: other.Want}
}

const (
	// foreignPatience is how long a client waits for its other nodes while its configured addresses lead to another cluster.
	foreignPatience = time.Minute
	// foreignGap is the time without such a round after which the wait begins again.
	foreignGap = 15 * time.Second
)

// foreignFor notes a round that has found only another cluster, and returns for how long rounds have done that.
func (d *directory) foreignFor() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if now.Sub(d.foreign.last) > foreignGap {
		d.foreign.first = now
	}
	d.foreign.last = now
	return now.Sub(d.foreign.first)
}
