package server

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/doors"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/observe/activity"
)

// activityWait is how long a list of activities, or their end, waits for a node that does not answer.
const activityWait = time.Second

// ListActivity lists the activities of all nodes for a client, and those of this node for another node. Package authorize
// has restricted the request to what the caller may see.
func (s *locusService) ListActivity(ctx context.Context, req *locuspb.ListActivityRequest) (*locuspb.ListActivityResponse, error) {
	list := activity.NewList(req)
	list.AddNode(s.n.activity)
	if d, err := s.n.driverHost.Driver(); err == nil {
		if holds, err := d.Holds(); err == nil {
			list.AddHolds(holds, s.n.clock.Now())
		}
	}
	if authorize.CallerOf(ctx) == nil {
		return list.Part(), nil
	}
	parts, silent := askOthers(ctx, s.n, func(ctx context.Context, c locuspb.LocusClient) (*locuspb.ListActivityResponse, error) {
		return c.ListActivity(ctx, req)
	})
	for _, part := range parts {
		list.Merge(part)
	}
	resp := list.Response()
	resp.Silent = silent
	return resp, nil
}

// EndActivity ends those of the activities that the caller owns, or all of them for an administrator.
func (s *locusService) EndActivity(ctx context.Context, req *locuspb.EndActivityRequest) (*locuspb.EndActivityResponse, error) {
	holder := holderOf(ctx, nil)
	switch {
	case len(req.Ids) > api.MaxActivities:
		return nil, &api.LimitError{What: "the number of ids", Limit: api.MaxActivities, Got: int64(len(req.Ids))}
	case holder == nil || len(req.Ids) == 0:
		s.n.activity.End(req.Ids, req.By)
		return &locuspb.EndActivityResponse{}, nil
	}
	lookup := &locuspb.ListActivityRequest{Ids: req.Ids, Limit: api.MaxActivities}
	if !holder.Admin {
		lookup.Owner = holder.Owner // rule U19
	}
	found, err := s.ListActivity(ctx, lookup)
	if err != nil {
		return nil, err
	}
	resp, order := &locuspb.EndActivityResponse{}, &locuspb.EndActivityRequest{By: holder.Owner}
	for _, a := range found.Activities {
		resp.Ended = append(resp.Ended, a.Id)
		if a.Kind != api.ActivityHold {
			order.Ids = append(order.Ids, a.Id)
		} else if _, err := s.Release(ctx, &locuspb.ReleaseRequest{Id: activity.HoldOf(a.Id)}); err != nil {
			return nil, err
		}
	}
	resp.Silent = found.Silent
	if len(order.Ids) > 0 {
		_, silent := askOthers(ctx, s.n, func(ctx context.Context, c locuspb.LocusClient) (*locuspb.EndActivityResponse, error) {
			return c.EndActivity(ctx, order)
		})
		s.n.activity.End(order.Ids, order.By)
		resp.Silent = slices.Compact(slices.Sorted(slices.Values(append(silent, found.Silent...))))
	}
	return resp, nil
}

// askOthers asks all other nodes at once, and returns their answers and the stores of those that gave none.
func askOthers[T any](ctx context.Context, n *node, ask func(context.Context, locuspb.LocusClient) (*T, error)) (answers []*T, silent []uint64) {
	ctx, cancel := context.WithTimeout(ctx, activityWait)
	defer cancel()
	others := slices.DeleteFunc(n.cmap.Nodes(), func(i *locuspb.NodeInfo) bool { return ids.StoreID(i.StoreId) == n.ident.StoreID })
	answers = make([]*T, len(others))
	var wg sync.WaitGroup
	for i, other := range others {
		wg.Go(func() {
			if conn, err := n.peers.Connect(ids.StoreID(other.StoreId)); err == nil {
				answers[i], _ = ask(ctx, locuspb.NewLocusClient(conn)) // nil after an error
			}
		})
	}
	wg.Wait()
	for i, a := range answers {
		if a == nil {
			silent = append(silent, others[i].StoreId)
		}
	}
	return slices.DeleteFunc(answers, func(a *T) bool { return a == nil }), silent
}

// trackRedis implements redisdoor.Options.OnConnect.
func trackRedis(r *activity.Registry) func(string, func()) (func(doors.Caller), func()) {
	return func(address string, stop func()) (request func(doors.Caller), closed func()) {
		c := r.Open("redis", address, func(error) { stop() })
		return func(by doors.Caller) { c.Request(by.(doorCaller).Caller) }, c.Close
	}
}

// httpCounter is the httpdoor.Observer that counts connections and their requests.
type httpCounter struct{}

func (httpCounter) Request(ctx context.Context, by doors.Caller) {
	activity.Count(ctx, by.(doorCaller).Caller)
}
