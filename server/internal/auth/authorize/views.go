package authorize

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/namepattern"
	"github.com/locuskv/locus/server/internal/compute/functions"
)

// View checks the call of a view for the caller of ctx, and sets its Caller, Restricted and Version. Another version may
// declare other keyspaces, so whoever follows the active one must check a copy of the original call before each run.
func (c *Checker) View(ctx context.Context, call *locuspb.CallRequest) error {
	caller := CallerOf(ctx)
	if call.Caller = caller.Claimant().Owner; caller == nil {
		return nil
	}
	u, err := caller.User()
	if err != nil || u.Admin() {
		return err
	}
	s, err := c.decide(ctx, u, func(s *scope) { s.call(call) })
	if err != nil {
		return err
	}
	f, err := c.Functions.Resolve(ctx, call.Function, call.Version)
	if err != nil {
		return err
	}
	defer f.Release()
	s.view(call, f)
	return s.err
}

// view completes scope.call once the function is known. Without a home, nothing tells the view which part of its
// keyspaces the user was granted, so it needs execute on all their keys, unless it has only the caller's grants.
func (s *scope) view(call *locuspb.CallRequest, f functions.Function) {
	in := invocation{function: call.Function, version: call.Version, argument: &call.Argument}
	call.Version, call.Restricted = f.Version, !functions.AsCaller(f.Runnable) && !s.readsAll(functions.KeyspacesOf(f.Runnable))
	if len(call.Key) > 0 || functions.AsCaller(f.Runnable) {
		return
	}
	for _, name := range functions.MainKeyspacesOf(f.Runnable) {
		needs := api.Grant{Permission: api.PermissionExecute, Function: call.Function, Keyspace: name}
		s.granted(in, needs, func(g api.Grant) bool { return len(g.Prefix) == 0 && namepattern.Match(g.Keyspace, name) })
	}
	if call.Restricted && !s.active(in) {
		s.deny(api.ClusterAdmin(), "or read on all keyspaces of the view, to choose a version other than the active one")
	}
}
