package authorize

import (
	"context"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/protocol/locality"
)

// rule says what an RPC needs. Administrators of the cluster may call all RPCs that have one, and get whole responses.
type rule struct {
	// check fails the scope if the user may not make the request; nil: every user may.
	check func(ctx context.Context, s *scope, req any)
	// filter returns a response as the user may see it; nil: all of it.
	filter func(s *scope, req, resp any) any
	// audited is set for administrative actions, which are written to the audit log.
	audited bool
	// free is set for what a client needs to keep working, which does not count against its user's limit.
	free bool
	// functions is set if the RPC may run functions, and so uses fuel.
	functions bool
	// observes is set if a token for monitoring may call the RPC (rule U21). The check applies to it too.
	observes bool
}

var (
	anyUser        = rule{}
	plumbing       = rule{free: true}
	observation    = rule{observes: true}
	discovery      = rule{free: true, observes: true}
	inspection     = rule{check: func(_ context.Context, s *scope, _ any) { s.adminOnly() }}
	administration = rule{check: inspection.check, audited: true}
)

// methods has a rule for each RPC that clients may call.
var methods = map[string]rule{
	accesspb.Access_Identify_FullMethodName: discovery,
	accesspb.Access_Init_FullMethodName:     discovery, // a member only says which cluster it belongs to
	accesspb.Access_Tunnel_FullMethodName:   discovery, // the node at the other end checks the calls inside

	authpb.Auth_WhoAmI_FullMethodName:    discovery,
	authpb.Auth_GetPolicy_FullMethodName: inspection,
	authpb.Auth_Change_FullMethodName:    {check: inspection.check, audited: true, free: true}, // or a limit could not be lifted

	locuspb.Locus_Batch_FullMethodName:     plumbing, // see Checker.Requests
	locuspb.Locus_Run_FullMethodName:       {check: on((*scope).run), filter: filterRun, functions: true},
	locuspb.Locus_QueryRows_FullMethodName: {check: on(func(s *scope, r *locuspb.QueryRowsRequest) { s.pipeline(r.Pipeline) }), functions: true},
	locuspb.Locus_Subscribe_FullMethodName: {check: on(func(s *scope, r *locuspb.SubscribeRequest) { s.call(r.Call) }), functions: true}, // and Checker.View for each run

	locuspb.Locus_Routes_FullMethodName:           {check: on(checkRoutes), filter: filterRoutes, free: true, observes: true},
	locuspb.Locus_StoreClock_FullMethodName:       {filter: filterStoreClock, free: true, observes: true},
	locuspb.Locus_LookupKeyspace_FullMethodName:   discovery,
	locuspb.Locus_Release_FullMethodName:          plumbing, // the placement driver checks the owner (rule U19)
	locuspb.Locus_Audit_FullMethodName:            plumbing, // the log has a limit of its own
	locuspb.Locus_Hold_FullMethodName:             anyUser,
	locuspb.Locus_AdvanceBackup_FullMethodName:    anyUser, // each user has positions of its own (rule C17)
	locuspb.Locus_ListKeyspaces_FullMethodName:    observation,
	locuspb.Locus_ListNodes_FullMethodName:        observation,
	locuspb.Locus_NodeStatus_FullMethodName:       observation,
	locuspb.Locus_Status_FullMethodName:           {filter: filterStatus, observes: true},
	locuspb.Locus_ListFunctions_FullMethodName:    observation,
	locuspb.Locus_DescribeFunction_FullMethodName: observation,
	locuspb.Locus_ListActivity_FullMethodName:     {check: on(checkListActivity), filter: filterActivity, observes: true},
	locuspb.Locus_EndActivity_FullMethodName:      {audited: true}, // it finds only what the user may end
	locuspb.Locus_HotKeys_FullMethodName:          {check: on(checkHotKeys), filter: filterHotKeys, observes: true},

	locuspb.Locus_CreateKeyspace_FullMethodName: keyspaceAdministration,
	locuspb.Locus_DropKeyspace_FullMethodName:   keyspaceAdministration,
	locuspb.Locus_AlterKeyspace_FullMethodName:  keyspaceAdministration,

	locuspb.Locus_RenameKeyspace_FullMethodName:   administration,
	locuspb.Locus_SplitRange_FullMethodName:       administration,
	locuspb.Locus_MergeRange_FullMethodName:       administration,
	locuspb.Locus_TransferRange_FullMethodName:    administration,
	locuspb.Locus_CheckRange_FullMethodName:       administration,
	locuspb.Locus_RepairRange_FullMethodName:      administration,
	locuspb.Locus_DrainNode_FullMethodName:        administration,
	locuspb.Locus_DecommissionNode_FullMethodName: administration,
	locuspb.Locus_SetRetention_FullMethodName:     administration,
	locuspb.Locus_Erase_FullMethodName:            administration,
	locuspb.Locus_FinishUpgrade_FullMethodName:    administration,
	locuspb.Locus_ApplyRecovery_FullMethodName:    administration,
	locuspb.Locus_RegisterFunction_FullMethodName: administration,

	locuspb.Locus_RegisterModule_FullMethodName:   {check: on(checkRegisterModule), audited: true},
	locuspb.Locus_ActivateFunction_FullMethodName: {check: on(checkFunctionChange), audited: true},
	locuspb.Locus_RemoveFunction_FullMethodName:   {check: on(checkFunctionChange), audited: true},

	locuspb.Locus_FunctionLog_FullMethodName:   {check: on(checkFunctionLog), filter: filterFunctionLog},
	locuspb.Locus_FunctionStats_FullMethodName: {check: on(checkFunctionStats), filter: filterFunctionStats, observes: true},

	// These show keys or code.
	locuspb.Locus_ExplainRange_FullMethodName: inspection,
	locuspb.Locus_PlacementLog_FullMethodName: inspection,
	locuspb.Locus_PlanRecovery_FullMethodName: inspection,
	locuspb.Locus_FetchModule_FullMethodName:  {check: on(checkFetchModule)},

	locuspb.Locus_CreateJob_FullMethodName:  {check: on((*scope).createJob), filter: filterJobs, audited: true},
	locuspb.Locus_ChangeJob_FullMethodName:  {check: checkChangeJob, filter: filterJobs, audited: true},
	locuspb.Locus_DeleteJob_FullMethodName:  {check: checkDeleteJob, audited: true},
	locuspb.Locus_ListJobs_FullMethodName:   {check: checkListJobs, filter: filterJobs, observes: true},
	locuspb.Locus_ClaimSink_FullMethodName:  {check: checkSink},
	locuspb.Locus_ReportSink_FullMethodName: {check: checkSink, free: true},
}

var keyspaceAdministration = rule{check: on(checkKeyspaceChange), audited: true}

// checkKeyspaceChange lets the administrators of a keyspace change everything but its quota and the end of its audit.
// Those, and the rules of the system range, are for the cluster's administrators.
func checkKeyspaceChange(s *scope, req interface{ GetName() string }) {
	create, _ := req.(*locuspb.CreateKeyspaceRequest)
	alter, _ := req.(*locuspb.AlterKeyspaceRequest)
	endsAudit := slices.Contains(alter.GetChanges(), api.AlterAudited) && !alter.GetAudited()
	if endsAudit || create.GetQuotaBytes() != 0 || slices.Contains(alter.GetChanges(), api.AlterQuota) || req.GetName() == locality.System {
		s.adminOnly()
		return
	}
	s.named(api.PermissionAdmin, req.GetName())
}

// on adapts a check of one type of request.
func on[R any](check func(*scope, R)) func(context.Context, *scope, any) {
	return func(_ context.Context, s *scope, req any) { check(s, req.(R)) }
}

func filterRun(s *scope, req, resp any) any {
	s.hideBoundaries(resp.(*locuspb.RunResponse).Error)
	if !s.restricted {
		return resp
	}
	return s.redactRun(resp.(*locuspb.RunResponse), req.(*locuspb.RunRequest))
}

// checkHotKeys moves the limit behind the filter, so that other users' keys take no places.
func checkHotKeys(s *scope, r *locuspb.HotKeysRequest) { s.limit, r.Limit = int(r.Limit), 0 }

func filterHotKeys(s *scope, _, resp any) any {
	readable := func(list []*locuspb.HotKey) []*locuspb.HotKey {
		list = slices.DeleteFunc(list, func(k *locuspb.HotKey) bool { return !s.allowsKey(api.PermissionRead, k.Key) })
		if s.limit > 0 {
			list = list[:min(len(list), s.limit)]
		}
		return list
	}
	r := resp.(*locuspb.HotKeysResponse)
	r.Busiest, r.Contended = readable(r.Busiest), readable(r.Contended)
	return r
}

func checkDeleteJob(ctx context.Context, s *scope, req any) {
	if j := s.lookUp(ctx, req.(*locuspb.DeleteJobRequest).Id, 0); j != nil {
		s.control(j)
	}
}

func checkListJobs(ctx context.Context, s *scope, req any) {
	if id := req.(*locuspb.ListJobsRequest).Id; id != "" {
		if j := s.lookUp(ctx, id, 0); j != nil {
			s.see(j)
		}
	}
}

// sinkRequest is a claim or a report.
type sinkRequest interface {
	GetId() string
	GetCreated() uint64
}

func checkSink(ctx context.Context, s *scope, req any) {
	r := req.(sinkRequest)
	if j := s.lookUp(ctx, r.GetId(), r.GetCreated()); j != nil {
		s.control(j)
	}
}

func filterJobs(s *scope, _, resp any) any {
	switch r := resp.(type) {
	case *locuspb.CreateJobResponse:
		r.Job = s.visible(r.Job)
	case *locuspb.ChangeJobResponse:
		r.Job = s.visible(r.Job)
	case *locuspb.ListJobsResponse:
		var jobs []*locuspb.Job
		for _, j := range r.Jobs {
			if j = s.visible(j); j != nil {
				jobs = append(jobs, j)
			}
		}
		r.Jobs = jobs
	}
	return resp
}
