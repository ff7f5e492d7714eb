package authorize

import (
	"encoding/hex"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/namepattern"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/server/internal/auth/policy"
	"github.com/locuskv/locus/server/internal/compute/functions"
)

// executeInApp requires the permissions for an invocation of an app's function on a span of the keyspace k. k is zero
// if the invocation names no keys.
//
// Rule U30: A grant on a partition of an app allows only calls that are confined to it.
// Every other use of a function needs execute on the whole app. That includes tasks, messages and jobs, because the
// version that they run later may not be confined. Internal functions and inactive versions need admin on the app. What
// the app's own functions send is not checked.
//
// Without it: a tenant names its own partition as the home of a function that can access the rows of all tenants.
//
// Tests: in internal/suites/permissions, TestU30EveryRequestToAnApp.
func (s *scope) executeInApp(in invocation, app string, k policy.Keyspace, span keys.Span) {
	active, known := functions.Choose(s.Map.FunctionVersions(in.function), in.function, 0)
	needs := api.AppGrant(api.PermissionExecute, app)
	switch {
	case k.Name != "" && k.Name != app:
		s.deny(api.Grant{}, "the function "+in.function+" can run only on the keys of its app")
	case s.user.AdministersApp(app):
		return
	case !known && !s.Functions.Lease.Current():
		s.fail(errOutdatedCheck)
	case !known:
		s.fail(&api.FunctionNotFoundError{Name: in.function})
	case active.Internal:
		s.administer(app, "the function "+in.function+" is internal")
	case in.version != 0 && in.version != active.Version:
		s.administer(app, "to choose a version of a function other than the active one")
	case active.Confined && in.atHome:
		needs.Prefix = policy.PrefixOf(k, span)
		s.granted(in, needs, func(g api.Grant) bool { return policy.Covers(g, k, span) })
	default:
		s.granted(in, needs, func(g api.Grant) bool {
			onWholeApp := len(g.Prefix) == 0 && namepattern.Match(g.Keyspace, app)
			return onWholeApp && (k.Name == "" || policy.Covers(g, k, span))
		})
	}

	s.appVersion = active.GetVersion()
	s.restricted = s.restricted || !s.user.AllowsApp(api.PermissionRead, app)
}

var errOutdatedCheck = &api.UnavailableError{
	Reason: "the node did not know the function's active version when it checked the request",
}

// checkResolved makes the client repeat a call if a deploy has come between executeInApp and the choice of its version.
func (s *scope) checkResolved(f functions.Function) {
	if s.appVersion != 0 && s.appVersion != f.Version {
		s.fail(errOutdatedCheck)
	}
}

// administer requires the permission admin on an app, or on the cluster if app is empty.
func (s *scope) administer(app, reason string) {
	if app == "" {
		s.adminOnly()
	} else if !s.user.AdministersApp(app) {
		s.deny(api.AppGrant(api.PermissionAdmin, app), reason)
	}
}

func checkRegisterModule(s *scope, r *locuspb.RegisterModuleRequest) { s.administer(r.App, "") }

func checkFunctionChange(s *scope, r interface{ GetName() string }) {
	s.administer(appOf(r.GetName()), "")
}

// checkFetchModule lets the administrators of an app fetch the modules of its functions.
func checkFetchModule(s *scope, r *locuspb.FetchModuleRequest) {
	hash := hex.EncodeToString(r.Hash)
	own := func(f *locuspb.FunctionInfo) bool { return f.Hash == hash && s.user.AdministersApp(appOf(f.Name)) }
	if !slices.ContainsFunc(s.Map.Functions(), own) {
		s.deny(api.ClusterAdmin(), "or admin on an app that has the module")
	}
}

// appAt returns the app to which a global key belongs, in its keyspace of records or in that of indexes, or else "".
func (s *scope) appAt(key []byte) string {
	k, _ := s.keyspace(key)
	app := strings.TrimSuffix(k.Name, keys.IndexSuffix)
	records, _ := s.Map.Keyspace(app)
	layout, _ := s.Map.Layout(ids.KeyspaceID(records.GetId()))
	own := func(f *locuspb.FunctionInfo) bool { return appOf(f.Name) == app }
	if layout.Group.Elements != 1 || !slices.ContainsFunc(s.Map.Functions(), own) {
		return ""
	}
	return app
}

// appOf returns the app to which a function belongs, or "".
func appOf(function string) string {
	app, _, _ := appfmt.Split(function)
	return app
}
