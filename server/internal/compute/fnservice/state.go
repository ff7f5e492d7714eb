package fnservice

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/internal/compute/functions"
)

// functionStateTimeout bounds how long a node may take to report the state of a function.
const functionStateTimeout = 3 * time.Second

// FunctionState returns which versions of a function are compiled on this node, and what functions have used here.
func (s *Service) FunctionState(_ context.Context, req *locuspb.FunctionStateRequest) (*locuspb.FunctionStateResponse, error) {
	return s.Functions.State(req), nil
}

// nodeState is one node's answer; state is nil if there was none.
type nodeState struct {
	store ids.StoreID
	state *locuspb.FunctionStateResponse
}

// functionStates asks all nodes, and returns their answers ordered by store.
func (s *Service) functionStates(ctx context.Context, req *locuspb.FunctionStateRequest) []nodeState {
	ctx, cancel := context.WithTimeout(ctx, functionStateTimeout)
	defer cancel()
	var out []nodeState
	for _, node := range s.Map.Nodes() {
		out = append(out, nodeState{store: ids.StoreID(node.StoreId)})
	}
	var wg sync.WaitGroup
	for i := range out {
		wg.Go(func() {
			if out[i].store == s.Ident.StoreID {
				out[i].state = s.Functions.State(req)
			} else if conn, err := s.Peers.Connect(out[i].store); err == nil {
				out[i].state, _ = locuspb.NewNodeClient(conn).FunctionState(ctx, req) // on an error it is nil: no answer
			}
		})
	}
	wg.Wait()
	return out
}

// DescribeFunction returns the versions of a function, and which of them each node has compiled.
func (s *Service) DescribeFunction(ctx context.Context, req *locuspb.DescribeFunctionRequest) (*locuspb.DescribeFunctionResponse, error) {
	resp := &locuspb.DescribeFunctionResponse{}
	if _, native := s.Functions.Native.Lookup(req.Name); native {
		resp.Versions = append(resp.Versions, s.Functions.NativeInfo(req.Name))
	} else {
		list, err := s.VersionsOf(ctx, req.Name)
		if err != nil {
			return nil, err
		}
		resp.Versions = list
	}
	if len(resp.Versions) == 0 {
		return nil, &api.FunctionNotFoundError{Name: req.Name}
	}
	for _, n := range s.functionStates(ctx, &locuspb.FunctionStateRequest{Name: req.Name}) {
		ready := &locuspb.FunctionOnNode{StoreId: uint64(n.store), Silent: true}
		if n.state.GetReady() != nil {
			ready = n.state.Ready
		}
		resp.Nodes = append(resp.Nodes, ready)
	}
	return resp, nil
}

// FunctionStats adds up the accounts of all nodes.
func (s *Service) FunctionStats(ctx context.Context, req *locuspb.FunctionStatsRequest) (*locuspb.FunctionStatsResponse, error) {
	resp := &locuspb.FunctionStatsResponse{}
	type key struct {
		name    string
		version uint32
		of      uint64
	}
	sums := make(map[key]*locuspb.FunctionStats)
	for _, n := range s.functionStates(ctx, &locuspb.FunctionStateRequest{Name: req.Name, ByRange: req.ByRange}) {
		if n.state == nil {
			resp.Silent = append(resp.Silent, uint64(n.store))
		}
		for _, f := range n.state.GetStats() {
			k := key{f.Name, f.Version, f.RangeId}
			if sums[k] == nil {
				sums[k] = f
				resp.Functions = append(resp.Functions, f)
			} else {
				addStats(sums[k], f)
			}
		}
	}
	slices.SortFunc(resp.Functions, func(a, b *locuspb.FunctionStats) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Version, b.Version), cmp.Compare(a.RangeId, b.RangeId))
	})
	return resp, nil
}

func addStats(to, f *locuspb.FunctionStats) {
	to.Calls += f.Calls
	to.Parts += f.Parts
	to.Fuel += f.Fuel
	to.Nanoseconds += f.Nanoseconds
	to.RecordsRead += f.RecordsRead
	to.BytesRead += f.BytesRead
	to.RecordsWritten += f.RecordsWritten
	to.BytesWritten += f.BytesWritten
	to.Errors, to.LeftHome = addCounts(to.Errors, f.Errors), addCounts(to.LeftHome, f.LeftHome)
}

func addCounts(to, from map[string]uint64) map[string]uint64 {
	if to == nil {
		return from
	}
	for kind, n := range from {
		to[kind] += n
	}
	return to
}

const (
	// maxLogAnswer bounds one answer; the next request continues after it.
	maxLogAnswer = 4 << 20
	// functionLogTimeout bounds how long a node may take to return its log, so that a dead node delays nobody. The
	// next request returns what came too late.
	functionLogTimeout = time.Second
)

// FunctionLog returns what all nodes have kept of the log of a function or an app, after the positions of the
// request.
func (s *Service) FunctionLog(ctx context.Context, req *locuspb.FunctionLogRequest) (*locuspb.FunctionLogResponse, error) {
	if req.Name == "" {
		return nil, &api.InvalidArgumentError{Reason: "the log of a function needs the function's name"}
	}
	// A client that follows a log may go on after the function was removed. An app's log includes removed functions.
	_, ofApp := functions.AppOfLog(req.Name)
	if len(req.After) == 0 && !ofApp {
		if err := s.Functions.Exists(ctx, req.Name); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, functionLogTimeout)
	defer cancel()
	each := maxLogAnswer / max(1, len(s.Map.Nodes()))
	resp := &locuspb.FunctionLogResponse{OfApp: ofApp}
	answered := make(map[uint64]bool)
	for _, n := range s.functionStates(ctx, &locuspb.FunctionStateRequest{
		Name: req.Name, Log: &locuspb.FunctionLogRequest{
			Name: req.Name, After: req.After, MaxBytes: uint64(each), LatestErrors: req.LatestErrors,
		},
	}) {
		// A node of an earlier release has not understood the request for an app's log, so its calls are missing too.
		log := n.state.GetLog()
		if n.state == nil || log.GetOfApp() != ofApp {
			resp.Silent = append(resp.Silent, uint64(n.store))
		}
		resp.Calls = append(resp.Calls, log.GetCalls()...)
		resp.Next = append(resp.Next, log.GetNext()...)
		resp.More = resp.More || log.GetMore()
		answered[uint64(n.store)] = len(log.GetNext()) > 0
	}
	for _, p := range req.After { // keep the positions of nodes that did not answer
		if !answered[p.StoreId] {
			resp.Next = append(resp.Next, p)
		}
	}
	slices.SortStableFunc(resp.Calls, func(a, b *locuspb.LoggedCall) int { return int(a.UnixMillis - b.UnixMillis) })
	return resp, nil
}
