package authorize

import (
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/internal/auth/policy"
	"github.com/locuskv/locus/udf"
)

// onlyMonitors refuses a request with a token for monitoring.
//
// Rule U21: A token for monitoring only observes.
// Such a token has no other grants of its user than those of monitor. It can call only the RPCs with rule.observes, and no
// operation of the Batch stream, so it can't change what its user owns either. A frontend passes the restriction on
// (auth.Caller.Delegation). Creating such a token is an operation of its own, which needs cluster version 13.
//
// Without it: whoever reads the configuration of Prometheus has an administrator's token.
//
// Tests: in internal/suites/permissions, TestEveryRequest; in server, TestFrontendPermissions, TestSharedAccessNeedsItsVersion.
func onlyMonitors(u *policy.User) error {
	return &api.DeniedError{User: u.Name, Reason: "the token is only for monitoring; this request needs one that was created without --monitor"}
}

func checkFunctionStats(s *scope, r *locuspb.FunctionStatsRequest) {
	some := r.Name == "" && slices.ContainsFunc(s.user.Grants, func(g api.Grant) bool {
		_, onApp := g.App()
		return g.Permission == api.PermissionMonitor || g.Permission == api.PermissionAdmin && (onApp || s.user.AdministersApp(g.Keyspace))
	})
	if !some && !s.user.MonitorsFunction(r.Name) {
		s.deny(api.MonitorGrant(r.Name), "")
	}
}

func filterFunctionStats(s *scope, _, resp any) any {
	r := resp.(*locuspb.FunctionStatsResponse)
	r.Functions = slices.DeleteFunc(r.Functions, func(f *locuspb.FunctionStats) bool { return !s.user.MonitorsFunction(f.Name) })
	return r
}

func checkFunctionLog(s *scope, r *locuspb.FunctionLogRequest) {
	switch {
	case s.user.MayReadLog(r.Name):
	case r.Name == "" || strings.HasPrefix(r.Name, udf.ReservedPrefix):
		s.adminOnly()
	default:
		s.deny(api.MonitorGrant(r.Name), "")
	}
}

// filterFunctionLog removes the calls whose lines could reveal what the user may not read.
//
// Rule U22: A log shows a user only calls on data that the user may read.
// Each logged call says which keys and keyspaces it could read, and the user needs read on all of them. The call of a
// function without data can log only its argument, so it is shown to its caller. A call that says nothing, as on a node
// of an earlier release, is shown only to administrators.
//
// Without it: another team runs the function on its own keyspace, and the function logs the records.
//
// Tests: in internal/suites/permissions, TestU22LogsShowOnlyWhatTheUserMayRead.
func filterFunctionLog(s *scope, _, resp any) any {
	r := resp.(*locuspb.FunctionLogResponse)
	r.Calls = slices.DeleteFunc(r.Calls, func(c *locuspb.LoggedCall) bool {
		if c.Span == nil && len(c.Keyspaces) == 0 {
			return c.Caller != s.user.Name
		}
		return c.Span != nil && !s.allowsSpan(api.PermissionRead, api.SpanFromProto(c.Span)) || !s.readsAll(c.Keyspaces)
	})
	return r
}
