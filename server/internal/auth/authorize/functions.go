package authorize

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/namepattern"
	"github.com/locuskv/locus/internal/structures/lockqueue"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/server/internal/auth/policy"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/udf"
)

// invocation is the use of a function by a call, a run, a task or a job.
type invocation struct {
	function string
	version  uint32 // 0: the active one
	// argument is replaced if a grant fixes it. nil: the function gets other arguments than one that the user names.
	argument *[]byte
	readOnly bool // the request can't write, whatever the function does
	atHome   bool // it is a call with a key, which runs at once
}

// builtins say whether an invocation of a built-in function may write. They all return records, so they need read on
// their span. No grant of execute names them.
var builtins = map[string]func(invocation) (writes bool){
	api.FunctionQuery:    func(invocation) bool { return false },
	api.FunctionSelect:   func(invocation) bool { return false },
	api.FunctionDescribe: func(invocation) bool { return false },
	queuefmt.Function:    func(invocation) bool { return true },
	lockqueue.Function:   func(invocation) bool { return true },
	redis.Function:       redisWrites,
}

func redisWrites(in invocation) bool {
	if in.argument == nil {
		return true
	}
	r, err := redis.DecodeRequest(*in.argument)
	return err != nil || r.MayWrite()
}

// execute requires what an invocation needs on the span that the function can access.
func (s *scope) execute(in invocation, span keys.Span) {
	k, ok := s.keyspace(span.Start)
	if !ok {
		return
	}
	if strings.HasPrefix(in.function, udf.ReservedPrefix) {
		s.builtin(in, span)
		return
	}
	if app := appOf(in.function); app != "" {
		s.executeInApp(in, app, k, span)
		return
	}
	needs := api.Grant{Permission: api.PermissionExecute, Function: in.function, Keyspace: k.Name, Prefix: policy.PrefixOf(k, span)}
	s.granted(in, needs, func(g api.Grant) bool { return policy.Covers(g, k, span) })
	s.restricted = s.restricted || !s.user.AllowsSpan(api.PermissionRead, k, span)
	if !s.active(in) { // an earlier version may reveal or allow what the approved one does not
		const reason = "to choose a version of a function other than the active one"
		s.span(api.PermissionRead, span, reason)
		if !in.readOnly {
			s.span(api.PermissionWrite, span, reason)
		}
		if s.dropsAsCaller(in) {
			s.deny(api.ClusterAdmin(), "to choose a version of the procedure without AsCaller, which the active one has")
		}
	}
}

func (s *scope) builtin(in invocation, span keys.Span) {
	writes, listed := builtins[in.function]
	if !listed {
		s.adminOnly()
		return
	}
	s.span(api.PermissionRead, span, "")
	if !s.allowsSpan(api.PermissionWrite, span) && writes(in) {
		s.span(api.PermissionWrite, span, "")
	}
}

// executeAnywhere requires what a function needs that is called on no key, and so can access no data.
func (s *scope) executeAnywhere(in invocation) {
	if app := appOf(in.function); app != "" {
		s.executeInApp(in, app, policy.Keyspace{}, keys.Span{})
		return
	}
	needs := api.Grant{Permission: api.PermissionExecute, Function: in.function, Keyspace: api.AllKeyspaces}
	s.granted(in, needs, func(api.Grant) bool { return true })
}

// granted requires a grant of execute that applies, and allows the argument.
func (s *scope) granted(in invocation, needs api.Grant, applies func(api.Grant) bool) {
	grants := s.user.Executable(in.function)
	for _, g := range grants {
		if g.Argument == nil && applies(g) {
			return
		}
	}
	for _, g := range grants {
		if in.argument != nil && applies(g) && sameArgument(*in.argument, g.Argument) {
			*in.argument = bytes.Clone(g.Argument) // so it does not matter how the function would parse the caller's text
			return
		}
	}
	reason := ""
	if len(grants) > 0 {
		reason = fmt.Sprintf("it has only %s", grants[0])
	}
	if len(grants) > 1 {
		reason += fmt.Sprintf(", and %d more grants of the function", len(grants)-1)
	}
	s.deny(needs, reason)
}

// sameArgument reports whether two arguments are the same bytes, or the same JSON value.
func sameArgument(got, fixed []byte) bool {
	const slack = 1 << 10 // for white space; a large argument is not worth parsing
	if bytes.Equal(got, fixed) {
		return true
	}
	parse := func(b []byte) (v any) {
		d := json.NewDecoder(bytes.NewReader(b))
		d.UseNumber()
		_ = d.Decode(&v) // it is valid
		return v
	}
	return len(got) < 4*len(fixed)+slack && json.Valid(got) && json.Valid(fixed) && reflect.DeepEqual(parse(got), parse(fixed))
}

func (s *scope) active(in invocation) bool {
	if in.version == 0 {
		return true
	}
	info, ok := functions.Choose(s.Map.FunctionVersions(in.function), in.function, 0)
	return ok && info.Version == in.version
}

// dropsAsCaller reports whether an invocation chooses a version that would escape rule U26.
func (s *scope) dropsAsCaller(in invocation) bool {
	versions := s.Map.FunctionVersions(in.function)
	active, _ := functions.Choose(versions, in.function, 0)
	chosen, _ := functions.Choose(versions, in.function, in.version)
	return active.GetAsCaller() && !chosen.GetAsCaller()
}

// call checks the call of a function or a procedure.
func (s *scope) call(c *locuspb.CallRequest) {
	in := invocation{function: c.GetFunction(), version: c.GetVersion(), atHome: len(c.GetKey()) > 0}
	if c != nil {
		in.argument = &c.Argument
		c.Origin = nil
		if appOf(c.Function) == "" { // for an app, this check is all that a call needs
			c.Origin = functions.Origin(s.user.Name, c.Function)
		}
	}
	if len(c.GetKey()) == 0 && len(c.GetKeys()) == 0 {
		s.executeAnywhere(in)
		return
	}
	for _, key := range append([][]byte{c.Key}, c.Keys...) {
		group := s.groupOf(key)
		if c.Function == queuefmt.Function { // it accesses only keys that begin with its own
			group = group.Intersect(keys.PrefixSpan(key))
		}
		s.execute(in, group)
		if c.DryRun {
			s.span(api.PermissionRead, group, "a dry run shows what the function would write")
		}
	}
}

// callProcedure checks the call of a procedure. The built-in ones have only the caller's grants, so they need no grant of execute.
func (s *scope) callProcedure(req *locuspb.Request) {
	switch c := req.GetProcedure(); {
	case c.GetFunction() != txops.Procedure && c.GetFunction() != txops.ListView:
		s.call(c)
	case req.Idempotency != nil:
		s.key(api.PermissionWrite, c.Key, "it keeps the outcome of the idempotency key")
	case !s.allowsKey(api.PermissionWrite, c.Key):
		s.key(api.PermissionRead, c.Key, "it is the home of the operations")
	}
}

// View checks the call of a view for the caller of ctx, and sets its Caller, Restricted and Version. Another version may
// declare other keyspaces, so whoever follows the active one must check a copy of the original call before each run.
func (c *Checker) View(ctx context.Context, call *locuspb.CallRequest) error {
	caller := CallerOf(ctx)
	call.Caller = caller.Claimant().Owner
	if caller == nil {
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
	s.checkResolved(f)
	s.view(call, f)
	return s.err
}

// view completes scope.call once the function is known. Without a home, nothing tells the view which part of its
// keyspaces the user was granted, so it needs execute on all their keys, unless it has only the caller's grants.
func (s *scope) view(call *locuspb.CallRequest, f functions.Function) {
	in := invocation{function: call.Function, version: call.Version, argument: &call.Argument}
	call.Version, call.Restricted = f.Version, !functions.AsCaller(f.Runnable) && !s.readsAll(functions.KeyspacesOf(f.Runnable))
	if len(call.Key) > 0 || functions.AsCaller(f.Runnable) || appOf(call.Function) != "" {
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

// run checks the run of a function over a span.
func (s *scope) run(r *locuspb.RunRequest) {
	span := api.SpanFromProto(r.Span)
	s.execute(invocation{function: r.Function, version: r.Version, argument: &r.Argument, readOnly: true}, span)
	if r.Explain || len(r.Continuation) > 0 {
		s.span(api.PermissionRead, span, "plans and continuations describe the records")
	}
}

// pipeline checks the sources of a pipeline.
func (s *scope) pipeline(p *locuspb.Pipeline) {
	source := api.SpanFromProto(p.GetSource().GetSpan())
	s.span(api.PermissionRead, source, "")
	for _, j := range p.GetJoins() {
		s.span(api.PermissionRead, api.SpanFromProto(j.GetSource().GetSpan()), "the query joins it")
	}
	if p.GetMap() != "" {
		s.execute(invocation{function: p.Map, version: p.MapVersion, argument: &p.MapArgument, readOnly: true}, source)
	}
}

// readsAll reports whether the user may read all keyspaces with some names and patterns.
func (s *scope) readsAll(keyspaces []string) bool {
	return !slices.ContainsFunc(keyspaces, func(name string) bool { return !s.user.AllowsKeyspace(api.PermissionRead, name) })
}
