package authorize

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/internal/auth/policy"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
)

// createJob checks a new job.
func (s *scope) createJob(req *locuspb.CreateJobRequest) {
	w := cmp.Or(req.Restored, req.Work)
	s.work(w, w.GetVersion())
	s.work(w, req.RestoredVersion)
}

// work requires what each part of a job's definition needs, with a version of its function. It does not rely on the
// validation of the definition, which refuses most combinations.
func (s *scope) work(w *locuspb.JobWork, version uint32) {
	span, o := api.SpanFromProto(w.GetSpan()), w.GetOptions()
	if _, ok := s.keyspace(span.Start); !ok {
		return
	}
	known := false
	if function := api.JobFunction(w); function != "" {
		in := invocation{function: function, version: version, argument: &w.Argument}
		if o.GetTrigger() != nil {
			in.argument = nil
		}
		known = true
		s.execute(in, s.wholeGroups(span))
		if o.GetSchedule() == nil && s.isProcedure(function) {
			s.span(api.PermissionRead, span, showsRecords)
		}
	}
	if w.Delete || w.ExpireMs != 0 {
		known, s.restricted = true, s.restricted || !s.allowsSpan(api.PermissionRead, span)
		s.span(api.PermissionWrite, span, "")
	}
	if o.GetWhere() != "" {
		s.span(api.PermissionRead, span, "the condition reads the records")
	}
	if o.GetSink() != nil || o.GetWindow() != nil {
		known = true
		s.span(api.PermissionRead, span, "")
	}
	if window := o.GetWindow(); window != nil {
		s.span(api.PermissionWrite, keys.KeyspaceSpan(ids.KeyspaceID(window.Into)), "the results go there")
	}
	if p := o.GetPipeline(); p != nil {
		known = true
		s.pipeline(p)
		s.span(api.PermissionWrite, span, "the rows go there")
		s.span(api.PermissionWrite, keys.KeyspaceSpan(ids.KeyspaceID(p.Into)), "the rows go there")
	}
	if !known {
		s.adminOnly()
	}
}

// wholeGroups extends a span to the groups of its first and last keys.
func (s *scope) wholeGroups(span keys.Span) keys.Span {
	k, _ := s.keyspace(span.Start)
	span.Start = k.GroupOf(span.Start)
	if id, ok := keys.KeyspaceOf(span.End); ok && id == k.ID && !bytes.Equal(k.GroupOf(span.End), span.End) {
		span.End = k.GroupSpanOf(span.End).End
	}
	return span
}

// createAgain requires what creating a job with a version of its function needs. With 0, no version is checked, because
// another than the job's may have been activated since.
func (s *scope) createAgain(j *locuspb.Job, version uint32) {
	w := proto.CloneOf(j.GetWork())
	if p := api.JobPipeline(w); p != nil {
		p.MapVersion = version
	}
	s.work(w, version)
}

// CheckOwner returns an error unless the owner of a job could still create it.
//
// Rule U34: A job runs only while its owner could create it.
// A node checks this before it begins to work on a job, and ends that work as soon as the owner loses any grant, before
// it confirms the change (auth.Authority.WatchOwner). The next order begins the work again, or pauses the job. Resuming a
// job and serving a sink have the same check, also for administrators. A job that no user owns needs no grants. Nor does
// one of an app's internal function, such as a declared trigger: it is a part of the app, which outlasts its deployer.
//
// Without it: a user's window keeps copying salaries into the user's keyspace after a revocation.
//
// Tests: in internal/suites/features, TestAUserThroughTime; in internal/suites/permissions, TestU34….
func (c *Checker) CheckOwner(ctx context.Context, j *locuspb.Job) error {
	function := api.JobFunction(j.Work)
	if info, _ := functions.Choose(c.Map.FunctionVersions(function), function, j.Version); info.GetInternal() {
		return nil
	}
	u, err := c.owner(j.Owner)
	if u == nil {
		return err
	}
	_, err = c.decide(ctx, u, func(s *scope) { s.createAgain(j, 0) })
	if api.CodeOf(err) == api.CodeKeyspaceNotFound {
		return nil // the job notices that itself, and knows what it means
	}
	return err
}

// manage requires what seeing a job needs: what creating it needs, or admin on its span.
func (s *scope) manage(j *locuspb.Job) {
	w := j.GetWork()
	creator := s.try(func(s *scope) { s.createAgain(j, 0) })
	switch span := api.SpanFromProto(w.GetSpan()); {
	case creator.err == nil:
		s.restricted = creator.restricted
	case s.allowsSpan(api.PermissionAdmin, span):
		s.restricted = api.JobPipeline(w) != nil || !s.allowsSpan(api.PermissionRead, s.wholeGroups(span))
	case errors.As(creator.err, new(*api.KeyspaceNotFoundError)) && s.readDropped(j):
		s.restricted = w.GetOptions().GetSink() == nil
	default: // the job's span and function are not named, because the user may not know them
		s.deny(adminOf(j), "or the permissions that creating the job needs")
	}
	if function := api.JobFunction(w); s.isProcedure(function) {
		s.restrictErrors(function, j.Version, j.Owner)
	}
}

// see requires what seeing at least the outline of a job needs.
func (s *scope) see(j *locuspb.Job) {
	if !s.user.Monitors() {
		s.manage(j)
	}
}

// adminOf returns a grant that allows everything with a job, except to let it run.
func adminOf(j *locuspb.Job) api.Grant {
	keyspace := j.Keyspace
	if api.JobPipeline(j.Work) != nil {
		keyspace = cmp.Or(j.Into, keyspace)
	}
	return api.Grant{Permission: api.PermissionAdmin, Keyspace: keyspace}
}

// control requires what changing or deleting a job needs.
//
// Rule U17: Only its owner or an administrator changes a job.
// The node that creates a job records the user who asks for it. Pausing, resuming, canceling and deleting the job,
// setting its rate, and claiming or reporting a sink need admin on its keys, or that user with the permissions to see
// the job. So a new user with the name of a removed one gets no job that its own grants would not allow. A job that no
// user owns can be changed by whoever sees it.
//
// Without it: a user who may only read a keyspace cancels the administrator's sink, or takes it over and moves its
// position past changes that the receiver never gets.
//
// Tests: in internal/suites/permissions, TestU17…, TestEveryRequest.
func (s *scope) control(j *locuspb.Job) {
	s.manage(j)
	if !share.IsUser(j.Owner) || j.Owner == s.user.Name || s.allowsSpan(api.PermissionAdmin, api.SpanFromProto(j.GetWork().GetSpan())) {
		return
	}
	s.deny(adminOf(j), fmt.Sprintf("the job belongs to user %q", j.Owner))
}

// readDropped reports whether the user could read the span of a job in a keyspace that has been dropped.
func (s *scope) readDropped(j *locuspb.Job) bool {
	k := policy.Keyspace{Name: j.Keyspace}
	return s.user.AllowsSpan(api.PermissionRead, k, k.Span(j.Keys.GetStart(), j.Keys.GetEnd()))
}

// JobCaller returns who has made the gRPC call with the context ctx, for the requests about jobs.
func (c *Checker) JobCaller(ctx context.Context) jobcatalog.Caller {
	caller := CallerOf(ctx)
	by := jobcatalog.Caller{Claimant: caller.Claimant()}
	if caller != nil {
		if u, err := caller.User(); err != nil || !u.Admin() {
			by.Permissions = jobPermissions{Checker: c, user: u, invalid: err}
		}
	}
	return by
}

// jobPermissions implements jobcatalog.Permissions.
type jobPermissions struct {
	*Checker
	user    *policy.User
	invalid error // why the credentials have stopped being valid during the call
}

func (p jobPermissions) Sees(j *locuspb.Job) bool       { return p.check((*scope).see, j) == nil }
func (p jobPermissions) MayChange(j *locuspb.Job) error { return p.check((*scope).control, j) }

func (p jobPermissions) check(require func(*scope, *locuspb.Job), j *locuspb.Job) error {
	if p.invalid != nil {
		return p.invalid
	}
	s := &scope{Checker: p.Checker, user: p.user, fetched: true}
	require(s, j)
	return s.err
}

// lookUp returns the job that the user means, or fails the request.
func (s *scope) lookUp(ctx context.Context, id string, created uint64) *locuspb.Job {
	j, err := s.FindJob(ctx, s.JobCaller(ctx), id, created)
	if err != nil {
		s.fail(err)
		return nil
	}
	return j
}

// checkChangeJob checks a change of a job. Whoever lets it run, or chooses its function's version, must be allowed to create it.
func checkChangeJob(ctx context.Context, s *scope, r any) {
	req := r.(*locuspb.ChangeJobRequest)
	j := s.lookUp(ctx, req.Id, 0)
	if j == nil {
		return
	}
	s.control(j)
	if req.Wanted == locuspb.JobState_JOB_STATE_RUNNING || req.Version != 0 || req.Restart || req.RestartExisting {
		s.createAgain(j, req.Version)
	}
}

// visible returns a job as the user may see it; nil if it may not.
func (s *scope) visible(j *locuspb.Job) *locuspb.Job {
	if j == nil {
		return nil
	}
	one := &scope{Checker: s.Checker, user: s.user, fetched: true}
	one.manage(j)
	switch {
	case one.err != nil && s.user.Monitors():
		return outlineOfJob(j)
	case one.err != nil:
		return nil
	case one.restricted:
		return redactJob(j)
	}
	return j
}
