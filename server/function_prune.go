package server

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
)

// unusedVersions returns the versions that the registration of a module may prune (rule U23). If it can't find out, it
// returns none, and a later registration prunes them.
func (s *locusService) unusedVersions(ctx context.Context, info *locuspb.FunctionInfo) []uint32 {
	old := functions.Old(s.n.cmap.FunctionVersions(info.Name), info.Hash)
	if len(old) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*functionStateTimeout)
	defer cancel()
	list, err := s.n.jobs.ListJobs(ctx, jobcatalog.Caller{}, &locuspb.ListJobsRequest{Unfinished: true, Brief: true})
	if err != nil {
		s.n.log.Warn("old versions of a function are not pruned, because the jobs can't be listed", "function", info.Name, "error", err)
		return nil
	}
	used := make(map[uint32]bool)
	for _, j := range list.Jobs {
		if api.JobFunction(j.Work) == info.Name || api.JobPipeline(j.Work).GetMap() == info.Name {
			used[j.Version] = true
		}
	}
	for _, answer := range s.n.functionStates(ctx, &locuspb.FunctionStateRequest{Name: info.Name}) {
		if node, _ := s.n.cmap.Node(answer.store); answer.state == nil && node.GetState() == "up" {
			return nil
		}
		for _, v := range answer.state.GetInUse() {
			used[v] = true
		}
	}
	return slices.DeleteFunc(old, func(v uint32) bool { return used[v] })
}

// KeepVersion is answered by the node that runs the driver.
func (s *nodeService) KeepVersion(ctx context.Context, req *locuspb.KeepVersionRequest) (*locuspb.KeepVersionResponse, error) {
	return driverCall(ctx, s.n,
		func(ctx context.Context, d *placement.Driver) (*locuspb.KeepVersionResponse, error) {
			term, err := d.TermCondition()
			if err == nil {
				err = s.n.catalog.Keep(ctx, term, req.Name, req.Version)
			}
			return &locuspb.KeepVersionResponse{}, err
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.KeepVersionResponse, error) {
			resp, err := locuspb.NewNodeClient(conn).KeepVersion(ctx, req)
			if status.Code(err) == codes.Unimplemented { // that release prunes nothing
				err = nil
			}
			return resp, err
		})
}

// catalogUsage returns the use of the limits on users and functions, on the node that runs the placement driver.
func catalogUsage(n *node) []share.Usage {
	if _, err := n.driverHost.Driver(); err != nil {
		return nil
	}
	return append(n.authority.Usage(n.gate.Version()), n.functions.Usage()...)
}
