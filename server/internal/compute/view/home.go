package view

import (
	"context"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/fuel"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/hometx"
	"github.com/locuskv/locus/server/internal/ranges/load"
)

// tryHome runs the view in the range of its home or, if it has none, in the only range of its only keyspace. It returns
// nil if the view needs a snapshot instead.
func (c *call) tryHome(ctx context.Context, req *locuspb.Request) (resp *locuspb.Response) {
	leaseholder := c.r.peers.Self
	if len(c.q.Key) == 0 {
		req, leaseholder = c.route(req)
	}
	habit := c.r.habits.Of(c.q)
	switch {
	case leaseholder == 0 || !habit.WorthTrying():
		return nil
	case leaseholder == c.r.peers.Self:
		resp = c.runAtHome(ctx, req)
	case fuel.Metered(ctx): // another node could not charge the user
		return nil
	default:
		if all, err := c.r.peers.Do(ctx, leaseholder, []*locuspb.Request{req}); err == nil {
			resp = all[0]
		}
	}
	if resp.GetTimestamp() == 0 {
		habit.Left()
		return nil
	}
	habit.Stayed()
	return resp
}

// route addresses a call without a home to the range that has its whole keyspace. The store is 0 if there is none. The
// keyspace of global indexes does not count, because most reads of partitioned tables never touch it.
func (c *call) route(req *locuspb.Request) (*locuspb.Request, ids.StoreID) {
	cluster, names := c.r.c.Functions.Map, functions.MainKeyspacesOf(c.function)
	k, known := cluster.Keyspace(names[0])
	all := message.Layout(k).All()
	p, located := cluster.Locate(all.Start)
	if len(names) > 1 || !known || !located || !p.Route.Descriptor.Span.ContainsSpan(all) {
		return nil, 0
	}
	return &locuspb.Request{
		RangeId: uint64(p.Route.Descriptor.ID), BoundsEpoch: p.Route.Descriptor.Epoch.Bounds,
		Token: req.Token, TimeoutMs: req.TimeoutMs, Traceparent: req.Traceparent, Op: &locuspb.Request_Call{Call: c.q},
	}, p.Route.Leaseholder
}

// runAtHome runs the view on the latest state of the request's range, which this node must lead (rule C19).
func (c *call) runAtHome(ctx context.Context, req *locuspb.Request) *locuspb.Response {
	home, err := raftstore.Pin(ctx, c.r.store, req)
	if err != nil {
		return c.respond(nil, 0, err)
	}
	defer home.Close()
	id, _ := keys.KeyspaceOf(home.Span().Start)
	name, layout, known := c.r.c.Functions.Map.Named(id)
	if !known || c.r.c.Names.Check(home.Span().Start, home.Timestamp()) != nil {
		return c.respond(nil, 0, raftstore.ErrLeftHome)
	}
	began := time.Now()
	result, err := c.run(ctx, hometx.NewReader(home, name, layout), ids.RangeID(req.RangeId))
	c.r.c.Loads.Spend(ids.RangeID(req.RangeId), c.q.Key, load.CallCost(time.Since(began), 0))
	return c.respond(result, home.Timestamp(), err)
}
