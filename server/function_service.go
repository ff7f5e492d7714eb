package server

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// The life cycle of functions. The node that runs the placement driver makes a change. The node that was asked
// answers once every node that the driver hears from knows the change, so a call that begins after the answer follows
// it, whichever node it is sent to.

// onDriver runs an operation on the catalog, on the node that runs the driver. If the first answer is lost, a change
// is made twice; the second time it changes nothing.
func onDriver[T any](ctx context.Context, n *node, local func(ctx context.Context, term *locuspb.Condition) (T, error), remote func(context.Context, locuspb.LocusClient) (T, error)) (T, error) {
	return driverCall(ctx, n,
		func(ctx context.Context, d *placement.Driver) (T, error) {
			term, err := d.TermCondition()
			if err != nil {
				var zero T
				return zero, err
			}
			return local(ctx, term)
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (T, error) {
			return remote(ctx, locuspb.NewLocusClient(conn))
		})
}

// awaitPropagation waits until every node knows the change that was just made. Only the node that the client asked
// waits.
func (n *node) awaitPropagation(ctx context.Context) error {
	if heartbeat.Forwarded(ctx) {
		return nil
	}
	_, err := n.awaitMap(ctx)
	if err != nil {
		return &api.AmbiguousError{Cause: fmt.Errorf("the change is recorded, but it is not known whether all nodes have it: %w", err)}
	}
	return nil
}

func (n *node) awaitMap(ctx context.Context) (*locuspb.AwaitMapResponse, error) {
	// The term is confirmed first: a driver that was replaced has an outdated map, and would not wait for the nodes that
	// report to its successor.
	return currentDriverCall(ctx, n,
		func(ctx context.Context, d *placement.Driver) (*locuspb.AwaitMapResponse, error) {
			return placement.Await(ctx, func(done func(*locuspb.AwaitMapResponse, error)) {
				d.AwaitMap(func(err error) { done(&locuspb.AwaitMapResponse{}, err) })
				n.reporter.Refresh() // so that this node does not wait for its next regular heartbeat
			})
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.AwaitMapResponse, error) {
			return locuspb.NewNodeClient(conn).AwaitMap(ctx, &locuspb.AwaitMapRequest{})
		})
}

// AwaitMap is answered by the node that runs the driver.
func (s *nodeService) AwaitMap(ctx context.Context, _ *locuspb.AwaitMapRequest) (*locuspb.AwaitMapResponse, error) {
	return s.n.awaitMap(ctx)
}

// ActivateFunction first determines which version a rollback activates, so that the driver's node gets the same
// request however often it is repeated.
func (s *locusService) ActivateFunction(ctx context.Context, req *locuspb.ActivateFunctionRequest) (*locuspb.ActivateFunctionResponse, error) {
	if err := s.n.functions.Changeable(req.Name); err != nil {
		return nil, err
	}
	rollback := req.Version == 0
	if rollback {
		var err error
		if req, err = s.rollback(ctx, req); err != nil {
			return nil, err
		}
	}
	if info, ok := functions.Choose(s.n.cmap.FunctionVersions(req.Name), req.Name, req.Version); ok && !heartbeat.Forwarded(ctx) {
		s.n.prepareEverywhere(ctx, info, nil)
	}
	resp, err := onDriver(ctx, s.n,
		func(ctx context.Context, term *locuspb.Condition) (*locuspb.ActivateFunctionResponse, error) {
			now, before, err := s.n.catalog.Activate(ctx, term, req.Name, req.Version, req.Instead)
			return &locuspb.ActivateFunctionResponse{Function: now, Before: before}, err
		},
		func(ctx context.Context, c locuspb.LocusClient) (*locuspb.ActivateFunctionResponse, error) {
			return c.ActivateFunction(ctx, req)
		})
	if err != nil {
		return nil, err
	}
	if rollback {
		resp.Before = req.Instead // a repeated request finds the new version active already
	}
	return resp, s.n.awaitPropagation(ctx)
}

// rollback returns the request that activates the previously active version.
func (s *locusService) rollback(ctx context.Context, req *locuspb.ActivateFunctionRequest) (*locuspb.ActivateFunctionRequest, error) {
	versions, err := s.n.versionsOf(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	out := &locuspb.ActivateFunctionRequest{Name: req.Name}
	for _, i := range versions {
		if i.Active {
			out.Instead = i.Version
		}
		if i.Previous {
			out.Version = i.Version
		}
	}
	switch {
	case len(versions) == 0:
		return nil, &api.FunctionNotFoundError{Name: req.Name, Node: s.n.ident.NodeID}
	case out.Version == 0:
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q has no previously active version", req.Name)}
	case req.Instead != 0 && req.Instead != out.Instead:
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("version %d of function %q is active, not %d", out.Instead, req.Name, req.Instead)}
	}
	return out, nil
}

// RemoveFunction removes a version, or a name with all its versions.
func (s *locusService) RemoveFunction(ctx context.Context, req *locuspb.RemoveFunctionRequest) (*locuspb.RemoveFunctionResponse, error) {
	if err := s.n.functions.Changeable(req.Name); err != nil {
		return nil, err
	}
	known := slices.DeleteFunc(slices.Clone(s.n.cmap.FunctionVersions(req.Name)), func(f *locuspb.FunctionInfo) bool {
		return req.Version != 0 && f.Version != req.Version
	})
	retried := false
	attempt := noteUnknownOutcome[*locuspb.RemoveFunctionResponse](ctx, &retried)
	resp, err := onDriver(ctx, s.n,
		func(ctx context.Context, term *locuspb.Condition) (*locuspb.RemoveFunctionResponse, error) {
			removed, err := s.n.catalog.Remove(ctx, term, req.Name, req.Version)
			return attempt(&locuspb.RemoveFunctionResponse{Removed: removed}, err)
		},
		func(ctx context.Context, c locuspb.LocusClient) (*locuspb.RemoveFunctionResponse, error) {
			return attempt(c.RemoveFunction(ctx, req))
		})
	if retried && len(known) > 0 && api.CodeOf(err) == api.CodeFunctionNotFound {
		resp, err = &locuspb.RemoveFunctionResponse{Removed: known}, nil
	}
	if err != nil {
		return nil, err
	}
	return resp, s.n.awaitPropagation(ctx)
}

func (s *locusService) ListFunctions(ctx context.Context, req *locuspb.ListFunctionsRequest) (*locuspb.ListFunctionsResponse, error) {
	list, err := s.n.registered(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	if heartbeat.Forwarded(ctx) {
		// Native functions are part of each node: the node that the client asked adds its own.
		return &locuspb.ListFunctionsResponse{Functions: list}, nil
	}
	return &locuspb.ListFunctionsResponse{Functions: s.n.functions.Infos(list)}, nil
}

func (s *locusService) FetchModule(ctx context.Context, req *locuspb.FetchModuleRequest) (*locuspb.FetchModuleResponse, error) {
	module, err := s.n.functions.Module(ctx, hex.EncodeToString(req.Hash))
	if err != nil {
		return nil, err
	}
	return &locuspb.FetchModuleResponse{Module: module}, nil
}

// versionsOf returns the registered versions of one function, from the driver's node.
func (n *node) versionsOf(ctx context.Context, name string) ([]*locuspb.FunctionInfo, error) {
	list, err := n.registered(ctx, name)
	return functions.VersionsOf(list, name), err
}

// registered returns the registered functions, from the driver's node. Unless name is empty, others may be left out.
func (n *node) registered(ctx context.Context, name string) ([]*locuspb.FunctionInfo, error) {
	return onDriver(ctx, n,
		func(ctx context.Context, term *locuspb.Condition) ([]*locuspb.FunctionInfo, error) {
			if err := n.driverHost.Confirm(ctx, term, n.catalog.Monotonic()); err != nil {
				return nil, err
			}
			list, err := n.catalog.List(ctx, term)
			if name != "" {
				list = functions.VersionsOf(list, name)
			}
			return list, err
		},
		func(ctx context.Context, c locuspb.LocusClient) ([]*locuspb.FunctionInfo, error) {
			resp, err := c.ListFunctions(ctx, &locuspb.ListFunctionsRequest{Name: name})
			return resp.GetFunctions(), err
		})
}
