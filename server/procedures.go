package server

import (
	"context"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/doors"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/internal/dispatch"
	"github.com/locuskv/locus/server/internal/ranges/naming"
)

// ownClientOptions are for the clients through which a node serves HTTP, Redis and procedures. They reach the node's
// own store by the streams that open returns.
func ownClientOptions(n *node, open rawclient.Open) client.Options {
	o := client.Options{
		Addrs: []string{n.address}, ClusterID: n.ident.ClusterID, Dial: n.dialFromDoor, DirectOnly: true,
		Region: n.o.Region, Zone: n.o.Zone,
	}
	clock := func() uint64 { return uint64(n.clock.Hint()) }
	rawclient.Of(new(client.DB)).SetLocal(&o, &rawclient.Local{Store: n.ident.StoreID, Open: open, Clock: clock})
	return o
}

// runnerConfig is for a runner of procedures or views. Its reads have the permissions of a client, on all nodes.
// The runner is created before the dispatcher, which it needs only once a call has been dispatched.
func (n *node) runnerConfig(s *raftstore.Store) procedure.Config {
	clock := func() uint64 { return uint64(n.clock.Now()) }
	open := func(
		ctx context.Context, _ string, deliver func(*locuspb.Response),
	) (context.Context, rawclient.Send, error) {
		return ctx, func(req *locuspb.Request, _ rawclient.Caller) bool {
			n.dispatcher.Do(ctx, req, dispatch.FromClient, deliver)
			return true
		}, nil
	}
	return procedure.Config{
		Client: doors.NewUndelegatedClient(ownClientOptions(n, open)), Clock: clock,
		Commit: func(ctx context.Context, req *locuspb.Request, rider *raftstore.Rider, done func(*locuspb.Response)) {
			n.dispatcher.Commit(ctx, req, rider, done)
		},
		Principal: n.checker.Principal, Confine: n.checker.Confine,
		Refetch: n.refetchKeyspaces, Gate: &n.gate,
		Layout:    func(ctx context.Context, key []byte) (keys.Layout, error) { return n.dispatcher.Layout(ctx, key) },
		CheckHome: s.CheckHome, Functions: n.functions, Bytes: n.o.memoryPlan().Procedures,
		Store: s, Names: naming.Guard{Map: n.cmap, Clock: n.clock, Ranges: s}, Loads: n.loads,
	}
}
