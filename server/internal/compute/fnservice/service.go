// Package fnservice implements the RPCs that register, activate, remove and describe functions.
//
// The node that runs the placement driver makes a change. The node that was asked answers once every node that the
// driver hears from knows the change, so a call that begins after the answer follows it, whichever node it is sent to.
package fnservice

import (
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/jobhost"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/rpc"
)

// Service is embedded in a node's gRPC services for clients and for other nodes. It has no state of its own.
type Service struct {
	Ident      raftstore.Ident
	Functions  *functions.Manager
	Catalog    *functions.Catalog
	Jobs       *jobhost.Host // only registrations use it
	Map        *clustermap.Map
	Gate       *version.Gate
	Guard      *rpc.Guard
	Peers      *kvclient.Peers
	DriverHost *heartbeat.DriverHost
	Reporter   *heartbeat.Reporter
	Log        *slog.Logger
}

// onDriver runs an operation on the catalog, on the node that runs the driver. If the first answer is lost, a change
// is made twice; the second time it changes nothing.
func onDriver[T any](ctx context.Context, h *heartbeat.DriverHost, local func(ctx context.Context, term *locuspb.Condition) (T, error), remote func(context.Context, locuspb.LocusClient) (T, error)) (T, error) {
	return heartbeat.CallDriver(ctx, h,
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
func (s *Service) awaitPropagation(ctx context.Context) error {
	if heartbeat.Forwarded(ctx) {
		return nil
	}
	_, err := s.Reporter.AwaitMap(ctx)
	if err != nil {
		return &api.AmbiguousError{Cause: fmt.Errorf("the change is recorded, but it is not known whether all nodes have it: %w", err)}
	}
	return nil
}

// ActivateFunction first determines which version a rollback activates, so that the driver's node gets the same
// request however often it is repeated.
func (s *Service) ActivateFunction(ctx context.Context, req *locuspb.ActivateFunctionRequest) (*locuspb.ActivateFunctionResponse, error) {
	if err := s.Functions.Changeable(req.Name); err != nil {
		return nil, err
	}
	rollback := req.Version == 0
	if rollback {
		var err error
		if req, err = s.rollback(ctx, req); err != nil {
			return nil, err
		}
	}
	if info, ok := functions.Choose(s.Map.FunctionVersions(req.Name), req.Name, req.Version); ok && !heartbeat.Forwarded(ctx) {
		s.prepareEverywhere(ctx, info, nil)
	}
	resp, err := onDriver(ctx, s.DriverHost,
		func(ctx context.Context, term *locuspb.Condition) (*locuspb.ActivateFunctionResponse, error) {
			now, before, err := s.Catalog.Activate(ctx, term, req.Name, req.Version, req.Instead)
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
	return resp, s.awaitPropagation(ctx)
}

// rollback returns the request that activates the previously active version.
func (s *Service) rollback(ctx context.Context, req *locuspb.ActivateFunctionRequest) (*locuspb.ActivateFunctionRequest, error) {
	versions, err := s.VersionsOf(ctx, req.Name)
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
		return nil, &api.FunctionNotFoundError{Name: req.Name, Node: s.Ident.NodeID}
	case out.Version == 0:
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q has no previously active version", req.Name)}
	case req.Instead != 0 && req.Instead != out.Instead:
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("version %d of function %q is active, not %d", out.Instead, req.Name, req.Instead)}
	}
	return out, nil
}

// RemoveFunction removes a version, or a name with all its versions.
func (s *Service) RemoveFunction(ctx context.Context, req *locuspb.RemoveFunctionRequest) (*locuspb.RemoveFunctionResponse, error) {
	if err := s.Functions.Changeable(req.Name); err != nil {
		return nil, err
	}
	known := slices.DeleteFunc(slices.Clone(s.Map.FunctionVersions(req.Name)), func(f *locuspb.FunctionInfo) bool {
		return req.Version != 0 && f.Version != req.Version
	})
	retried := false
	attempt := heartbeat.NoteUnknownOutcome[*locuspb.RemoveFunctionResponse](ctx, &retried)
	resp, err := onDriver(ctx, s.DriverHost,
		func(ctx context.Context, term *locuspb.Condition) (*locuspb.RemoveFunctionResponse, error) {
			removed, err := s.Catalog.Remove(ctx, term, req.Name, req.Version)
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
	return resp, s.awaitPropagation(ctx)
}

// ListFunctions lists the registered and the native functions.
func (s *Service) ListFunctions(ctx context.Context, req *locuspb.ListFunctionsRequest) (*locuspb.ListFunctionsResponse, error) {
	list, err := s.Registered(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	if heartbeat.Forwarded(ctx) {
		// Native functions are part of each node: the node that the client asked adds its own.
		return &locuspb.ListFunctionsResponse{Functions: list}, nil
	}
	return &locuspb.ListFunctionsResponse{Functions: s.Functions.Infos(list)}, nil
}

// FetchModule returns the module with a hash.
func (s *Service) FetchModule(ctx context.Context, req *locuspb.FetchModuleRequest) (*locuspb.FetchModuleResponse, error) {
	module, err := s.Functions.Module(ctx, hex.EncodeToString(req.Hash))
	if err != nil {
		return nil, err
	}
	return &locuspb.FetchModuleResponse{Module: module}, nil
}

// VersionsOf returns the registered versions of one function, from the driver's node.
func (s *Service) VersionsOf(ctx context.Context, name string) ([]*locuspb.FunctionInfo, error) {
	list, err := s.Registered(ctx, name)
	return functions.VersionsOf(list, name), err
}

// Registered returns the registered functions, from the driver's node. Unless name is empty, others may be left out.
func (s *Service) Registered(ctx context.Context, name string) ([]*locuspb.FunctionInfo, error) {
	return onDriver(ctx, s.DriverHost,
		func(ctx context.Context, term *locuspb.Condition) ([]*locuspb.FunctionInfo, error) {
			if err := s.DriverHost.Confirm(ctx, term, s.Catalog.Monotonic()); err != nil {
				return nil, err
			}
			list, err := s.Catalog.List(ctx, term)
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
