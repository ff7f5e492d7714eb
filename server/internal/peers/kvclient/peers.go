package kvclient

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/turn"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/frames"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/peers/watchdog"
	"github.com/locuskv/locus/server/rpc"
)

// Peers sends requests to other nodes by their store ids, and to this node without a connection.
type Peers struct {
	Self  ids.StoreID
	Clock *hlc.Clock
	// Machine has the clock that vouches for the leases of other nodes (rule D15); nil: machine.Real.
	Machine machine.Machine
	Pool    *rpc.Pool
	Map     *clustermap.Map
	// Watchdog ends the calls to a node that hangs (rule L32).
	Watchdog *watchdog.Watchdog
	// Local serves requests to this node; set before the node serves.
	Local func(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response))
	// Hint returns the address that a store's node announces in gossip; may be nil.
	Hint func(ids.StoreID) (string, bool)
	// Turns may send the requests of transactions, and run what follows from their responses; may be nil.
	Turns *turn.Turns
}

// Address returns the gRPC address of a store's node.
func (p *Peers) Address(store ids.StoreID) (string, error) {
	if p.Hint != nil {
		if a, ok := p.Hint(store); ok {
			return a, nil
		}
	}
	if n, ok := p.Map.Node(store); ok && n.Address != "" {
		return n.Address, nil
	}
	return "", &api.UnavailableError{Reason: fmt.Sprintf("the address of store %s is not known", store)}
}

// Connection implements transport.Dialer.
func (p *Peers) Connection(to ids.StoreID, bulk bool) (grpc.ClientConnInterface, error) {
	if bulk {
		return p.ConnectOn(to, rpc.Bulk)
	}
	return p.ConnectOn(to, rpc.Raft)
}

// Connect returns a store's Control connection.
func (p *Peers) Connect(store ids.StoreID) (grpc.ClientConnInterface, error) {
	return p.ConnectOn(store, rpc.Control)
}

// ConnectOn returns a connection to a store. Its unary calls fail if the store hangs.
func (p *Peers) ConnectOn(store ids.StoreID, class rpc.Class) (grpc.ClientConnInterface, error) {
	address, err := p.Address(store)
	if err != nil {
		return nil, err
	}
	conn, err := p.Pool.Get(address, class)
	if err != nil {
		return nil, err
	}
	return p.Watchdog.Conn(address, conn), nil
}

// Frames returns the dialer of side connections to a store, or nil.
func (p *Peers) Frames(store ids.StoreID, class rpc.Class) *frames.Dialer {
	address, err := p.Address(store)
	if err != nil {
		return nil
	}
	return p.Pool.Frames(address, class)
}

// Side implements transport.SideDialer.
func (p *Peers) Side(store ids.StoreID) *frames.Dialer { return p.Frames(store, rpc.Raft) }

// Hangs reports whether a store is known to answer no ping (rule L32).
func (p *Peers) Hangs(store ids.StoreID) bool {
	address, err := p.Address(store)
	return err == nil && p.Watchdog.Check(address) != nil
}

// Do sends requests to one store and returns all answers, in the order of the requests. If the connection fails, the
// error is an *api.RetryError: reads may be sent again, and commands under their session.
func (p *Peers) Do(ctx context.Context, store ids.StoreID, reqs []*locuspb.Request) ([]*locuspb.Response, error) {
	if store == p.Self {
		return p.doLocal(ctx, reqs)
	}
	address, err := p.Address(store)
	if err != nil {
		return nil, err
	}
	responses := make([]*locuspb.Response, len(reqs))
	exchange := func(ctx context.Context) error { return p.exchange(ctx, store, reqs, responses) }
	if err := p.Watchdog.Call(ctx, address, exchange); err != nil {
		return nil, AsRetryable(ctx, err)
	}
	return responses, nil
}

// exchange sends requests in one frame, and fills in their responses. It has a stream of its own, so that the store's work
// ends with ctx.
func (p *Peers) exchange(ctx context.Context, to ids.StoreID, reqs []*locuspb.Request, responses []*locuspb.Response) error {
	conn, err := p.Connect(to)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	batch, err := locuspb.NewLocusClient(conn).Batch(ctx)
	if err != nil {
		return err
	}
	for i, r := range reqs {
		r.Id = uint64(i + 1)
	}
	_ = batch.Send(&locuspb.BatchRequest{Clock: uint64(p.Clock.Hint()), Requests: reqs}) // Recv fails too, with the reason

	for missing := len(reqs); missing > 0; {
		frame, err := batch.Recv()
		if err != nil {
			return err
		}
		if err := p.Clock.Update(hlc.Timestamp(frame.Clock)); err != nil {
			return err
		}
		for _, resp := range frame.Responses {
			if i := resp.Id - 1; i < uint64(len(reqs)) && responses[i] == nil {
				responses[i] = resp
				missing--
			}
		}
	}
	return nil
}

// doLocal executes requests on this node. A store that is stopping may leave some unanswered, so it also waits for
// ctx.
func (p *Peers) doLocal(ctx context.Context, reqs []*locuspb.Request) ([]*locuspb.Response, error) {
	responses, answered := make([]*locuspb.Response, len(reqs)), make(chan struct{}, len(reqs))
	for i, r := range reqs {
		p.Local(ctx, r, func(resp *locuspb.Response) { responses[i] = resp; answered <- struct{}{} })
	}
	for range reqs {
		select {
		case <-answered:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return responses, nil
}

// RunRange executes a range function on one range of another store.
func (p *Peers) RunRange(ctx context.Context, store ids.StoreID, req *locuspb.RunRangeRequest) (*locuspb.RunRangeResponse, error) {
	resp, err := CallNode(ctx, p, store, rpc.Functions, req, locuspb.NodeClient.RunRange)
	if err != nil {
		return nil, err
	}
	return resp, p.Clock.Update(hlc.Timestamp(resp.Clock))
}

// AsRetryable turns the error of a connection into *api.RetryError. An error that the node itself returned stays as
// it is.
func AsRetryable(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.Canceled:
		return &api.RetryError{Reason: err.Error()}
	}
	return api.FromStatus(err)
}

// EachOther calls f with a connection to each other node, for all at the same time, and waits for the calls.
func (p *Peers) EachOther(f func(grpc.ClientConnInterface)) {
	var wg sync.WaitGroup
	for _, node := range p.Map.Nodes() {
		store := ids.StoreID(node.StoreId)
		if store == p.Self {
			continue
		}
		wg.Go(func() {
			if conn, err := p.Connect(store); err == nil { // otherwise it is dead, or its address is not known
				f(conn)
			}
		})
	}
	wg.Wait()
}

// CallNode calls a method of another node's service.
func CallNode[Req, Resp any](
	ctx context.Context, p *Peers, store ids.StoreID, class rpc.Class, req Req,
	method func(locuspb.NodeClient, context.Context, Req, ...grpc.CallOption) (Resp, error),
) (resp Resp, err error) {
	conn, err := p.ConnectOn(store, class)
	if err != nil {
		return resp, err
	}
	if resp, err = method(locuspb.NewNodeClient(conn), ctx, req); err != nil {
		err = AsRetryable(ctx, err)
	}
	return resp, err
}
