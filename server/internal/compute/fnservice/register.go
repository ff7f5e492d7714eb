package fnservice

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// A registration checks the module on the node that the client asked, so that a bad module costs no other node anything. The
// node that runs the driver stores it, and relies on that check: a registration would otherwise wait for its compiler without
// a bound.

// RegisterFunction registers one function of a module, under a name that the client chooses.
func (s *Service) RegisterFunction(ctx context.Context, req *locuspb.RegisterFunctionRequest) (*locuspb.RegisterFunctionResponse, error) {
	if functions.InApp(req.Name) {
		return nil, &api.InvalidArgumentError{Reason: `only the functions of apps have a colon in their names: use "locus deploy"`}
	}
	if !s.Guard.FromNode(ctx) {
		req.Checked, req.Unused = nil, nil
	}
	info, err := s.Functions.Inspect(ctx, req.Name, req.Module, req.Checked)
	if err != nil {
		return nil, err
	}
	stored, err := s.register(ctx, &locuspb.AddVersionsRequest{
		Module: req.Module, Inactive: req.Inactive, Versions: []*locuspb.NewVersion{{Info: info, Unused: req.Unused}},
	}, func(string) {})
	if err != nil {
		return nil, err
	}
	return &locuspb.RegisterFunctionResponse{Function: stored[0]}, nil
}

// RegisterModule registers all functions of a module, under the names in its manifest.
func (s *Service) RegisterModule(req *locuspb.RegisterModuleRequest, stream grpc.ServerStreamingServer[locuspb.RegisterModuleResponse]) error {
	ctx := stream.Context()
	report := func(stage string) { _ = stream.Send(&locuspb.RegisterModuleResponse{Stage: stage}) } // a broken stream ends ctx
	report("compiling the module")
	versions, err := s.Functions.InspectAll(ctx, req.App, req.Module)
	if err != nil {
		return api.ToStatus(err)
	}
	stored, err := s.register(ctx, &locuspb.AddVersionsRequest{Module: req.Module, Inactive: req.Inactive, Versions: versions}, report)
	if err != nil {
		return api.ToStatus(err)
	}
	return stream.Send(&locuspb.RegisterModuleResponse{Functions: stored})
}

// register adds versions of a module that has been checked, and waits until all nodes know them.
func (s *Service) register(ctx context.Context, req *locuspb.AddVersionsRequest, report func(stage string)) ([]*locuspb.FunctionInfo, error) {
	if !heartbeat.Forwarded(ctx) {
		s.findUnused(ctx, req.Versions)
		if !req.Inactive {
			report("waiting for the other nodes to compile it")
			s.prepareEverywhere(ctx, req.Versions[0].Info, req.Module) // the other functions share its machine code
		}
	}
	report("storing the module")
	resp, err := s.AddVersions(ctx, req)
	if err != nil {
		return nil, err
	}
	report("waiting for all nodes to learn the versions")
	return resp.Functions, s.awaitPropagation(ctx)
}

// AddVersions is answered by the node that runs the driver. If the first answer is lost, the second attempt finds the versions.
func (s *Service) AddVersions(ctx context.Context, req *locuspb.AddVersionsRequest) (*locuspb.AddVersionsResponse, error) {
	retried := false
	attempt := heartbeat.NoteUnknownOutcome[*locuspb.AddVersionsResponse](ctx, &retried)
	resp, err := heartbeat.CallDriver(ctx, s.DriverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.AddVersionsResponse, error) {
			term, err := d.TermCondition()
			if err != nil {
				return nil, err
			}
			for _, v := range req.Versions {
				if v.Info == nil || len(v.Info.Name) > keys.MaxKeyLen {
					return nil, &api.InvalidArgumentError{Reason: "a new version has no valid name"}
				}
				v.Info.Prunable = s.Gate.Version() >= version.Sharing
			}
			stored, err := s.Catalog.Add(ctx, term, req)
			return attempt(&locuspb.AddVersionsResponse{Functions: stored}, err)
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.AddVersionsResponse, error) {
			return attempt(forwardVersions(ctx, conn, req))
		})
	if retried && api.CodeOf(err) == api.CodeInvalidArgument {
		err = &api.AmbiguousError{Cause: err} // the driver has moved to an earlier release after an attempt that may have succeeded
	}
	return resp, err
}

// AdmitDeployed lets a registration activate only the module that the record of its app names. A deploy writes that record
// under its lease, so one that has stalled cannot replace the functions of its successor.
func (s *Service) AdmitDeployed(ctx context.Context, req *locuspb.AddVersionsRequest) error {
	if len(req.Versions) == 0 || req.Inactive {
		return nil
	}
	app, _, _ := appfmt.Split(req.Versions[0].Info.Name)
	k, _ := s.Map.Keyspace(app)
	if k == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, functionStateTimeout) // other registrations wait meanwhile
	defer cancel()
	record, err := s.Functions.Deployed(ctx, ids.KeyspaceID(k.Id))
	if record.Hash != "" && record.Hash != req.Versions[0].Info.Hash {
		return &api.InvalidArgumentError{Reason: "the app " + app + ` was deployed with another module: use "locus deploy"`}
	}
	return err
}

// forwardVersions sends versions to the driver's node. Every release can add a single one. The records are the same for
// several, so that needs no cluster version either, but only a driver that knows the request.
func forwardVersions(ctx context.Context, conn grpc.ClientConnInterface, req *locuspb.AddVersionsRequest) (*locuspb.AddVersionsResponse, error) {
	if len(req.Versions) == 1 && !functions.InApp(req.Versions[0].Info.Name) {
		v := req.Versions[0]
		resp, err := locuspb.NewLocusClient(conn).RegisterFunction(ctx, &locuspb.RegisterFunctionRequest{
			Name: v.Info.Name, Module: req.Module, Inactive: req.Inactive, Checked: v.Info, Unused: v.Unused,
		})
		return &locuspb.AddVersionsResponse{Functions: []*locuspb.FunctionInfo{resp.GetFunction()}}, err
	}
	resp, err := locuspb.NewNodeClient(conn).AddVersions(ctx, req)
	if status.Code(err) == codes.Unimplemented {
		err = &api.InvalidArgumentError{Reason: "a node runs an earlier release, which can't register several functions together: " +
			"upgrade all nodes first, or register each function by its name"}
	}
	return resp, err
}
