package fnservice

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
)

// findUnused sets the versions that the registration of a module may prune (rule U23).
func (s *Service) findUnused(ctx context.Context, added []*locuspb.NewVersion) {
	ctx, cancel := context.WithTimeout(ctx, 2*functionStateTimeout)
	defer cancel()
	jobs := sync.OnceValues(func() (*locuspb.ListJobsResponse, error) {
		return s.Jobs.ListJobs(ctx, jobcatalog.Caller{}, &locuspb.ListJobsRequest{Unfinished: true, Brief: true})
	})
	var wg sync.WaitGroup
	for _, v := range added {
		wg.Go(func() { v.Unused = s.unusedVersions(ctx, v.Info, jobs) })
	}
	wg.Wait()
}

// unusedVersions is findUnused for one function. If it can't find out, it returns none, and a later registration prunes
// them.
func (s *Service) unusedVersions(
	ctx context.Context, info *locuspb.FunctionInfo, jobs func() (*locuspb.ListJobsResponse, error),
) []uint32 {
	old := functions.Old(s.Map.FunctionVersions(info.Name), info.Hash)
	if len(old) == 0 {
		return nil
	}
	list, err := jobs()
	if err != nil {
		s.Log.Warn("old versions of a function are not pruned, because the jobs can't be listed", "function", info.Name, "error", err)
		return nil
	}
	used := make(map[uint32]bool)
	for _, j := range list.Jobs {
		if api.JobFunction(j.Work) == info.Name || api.JobPipeline(j.Work).GetMap() == info.Name {
			used[j.Version] = true
		}
	}
	for _, answer := range s.functionStates(ctx, &locuspb.FunctionStateRequest{Name: info.Name}) {
		if node, _ := s.Map.Node(answer.store); answer.state == nil && node.GetState() == heartbeat.StateUp {
			return nil
		}
		for _, v := range answer.state.GetInUse() {
			used[v] = true
		}
	}
	return slices.DeleteFunc(old, func(v uint32) bool { return used[v] })
}

// KeepVersion is answered by the node that runs the driver.
func (s *Service) KeepVersion(ctx context.Context, req *locuspb.KeepVersionRequest) (*locuspb.KeepVersionResponse, error) {
	return heartbeat.CallDriver(ctx, s.DriverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.KeepVersionResponse, error) {
			term, err := d.TermCondition()
			if err == nil {
				err = s.Catalog.Keep(ctx, term, req.Name, req.Version)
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
