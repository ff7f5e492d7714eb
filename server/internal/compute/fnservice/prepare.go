package fnservice

import (
	"context"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/rpc"
)

const (
	// preparePatience bounds how long a change of an active version waits for compilers. A change waits for at most half
	// of its caller's time.
	preparePatience = 30 * time.Second
	// prepareTry bounds one request. It must be longer than the second for which functions.Manager.PrepareFor waits.
	prepareTry = 3 * time.Second
)

// prepareEverywhere returns once all nodes have compiled a function that is about to become active, so that no call waits
// for a compiler afterwards: a Go guest takes seconds on a busy machine. module is nil if the function is registered already.
//
// The change does not depend on it. A node that is silent, of an earlier release or too slow compiles the function later.
func (s *Service) prepareEverywhere(ctx context.Context, info *locuspb.FunctionInfo, module []byte) {
	patience := preparePatience
	if end, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var wg sync.WaitGroup
	for _, node := range s.Map.Nodes() {
		wg.Go(func() {
			req := &locuspb.PrepareFunctionRequest{Name: info.Name, Hash: info.Hash, Module: module}
			for s.compiling(ctx, ids.StoreID(node.StoreId), req) {
				req = &locuspb.PrepareFunctionRequest{Name: info.Name, Hash: info.Hash}
			}
		})
	}
	wg.Wait()
}

// compiling makes a node compile a function, and reports whether that still goes on.
func (s *Service) compiling(ctx context.Context, store ids.StoreID, req *locuspb.PrepareFunctionRequest) bool {
	if store == s.Ident.StoreID {
		resp, err := s.Functions.PrepareFor(ctx, req)
		return err == nil && !resp.Finished
	}
	conn, err := s.Peers.ConnectOn(store, rpc.Bulk)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, prepareTry)
	defer cancel()
	resp, err := locuspb.NewNodeClient(conn).PrepareFunction(ctx, req)
	return err == nil && !resp.Finished
}

// PrepareFunction compiles a function for a node that is about to make it active.
func (s *Service) PrepareFunction(ctx context.Context, req *locuspb.PrepareFunctionRequest) (*locuspb.PrepareFunctionResponse, error) {
	return s.Functions.PrepareFor(ctx, req)
}
