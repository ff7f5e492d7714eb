package authorize

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

// createJob checks a new job. It then runs with the cluster's own permissions.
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

// manage requires what creating a job needs, or admin on its span. The versions of its functions are not checked again,
// because others may have been activated since.
func (s *scope) manage(j *locuspb.Job) {
	w := proto.CloneOf(j.GetWork())
	if p := api.JobPipeline(w); p != nil {
		p.MapVersion = 0
	}
	creator := s.try(func(s *scope) { s.work(w, 0) })
	switch span := api.SpanFromProto(w.GetSpan()); {
	case creator.err == nil:
		s.restricted = creator.restricted
	case s.allowsSpan(api.PermissionAdmin, span):
		s.restricted = api.JobPipeline(w) != nil || !s.allowsSpan(api.PermissionRead, s.wholeGroups(span))
	case errors.As(creator.err, new(*api.KeyspaceNotFoundError)) && s.readDropped(j):
		s.restricted = w.GetOptions().GetSink() == nil
	default: // the job's span and function are not named, because the user may not know them
		keyspace := j.Keyspace
		if api.JobPipeline(w) != nil {
			keyspace = cmp.Or(j.Into, keyspace)
		}
		s.deny(api.Grant{Permission: api.PermissionAdmin, Keyspace: keyspace}, "or the permissions that creating the job needs")
	}
}

// readDropped reports whether the user could read the span of a job in a keyspace that has been dropped.
func (s *scope) readDropped(j *locuspb.Job) bool {
	k := policy.Keyspace{Name: j.Keyspace}
	return s.user.AllowsSpan(api.PermissionRead, k, k.Span(j.Keys.GetStart(), j.Keys.GetEnd()))
}

// lookUp returns the job with an id, or fails the request.
func (s *scope) lookUp(ctx context.Context, id string) *locuspb.Job {
	if id == "" {
		s.fail(&api.JobNotFoundError{})
		return nil
	}
	resp, err := s.Jobs(ctx, &locuspb.ListJobsRequest{Id: id})
	if err != nil {
		s.fail(err)
		return nil
	}
	return resp.Jobs[0]
}

// manageByID is manage for the job with an id.
func (s *scope) manageByID(ctx context.Context, id string) {
	if j := s.lookUp(ctx, id); j != nil {
		s.manage(j)
	}
}

// changeJob checks a change of a job. Whoever lets it run, or chooses its function's version, must be allowed to create it.
func (s *scope) changeJob(ctx context.Context, req *locuspb.ChangeJobRequest) {
	j := s.lookUp(ctx, req.Id)
	if j == nil {
		return
	}
	s.manage(j)
	if req.Wanted == locuspb.JobState_JOB_STATE_RUNNING || req.Version != 0 || req.Restart || req.RestartExisting {
		w := proto.CloneOf(j.Work)
		if p := api.JobPipeline(w); p != nil {
			p.MapVersion = req.Version
		}
		s.work(w, req.Version)
	}
}

// visible returns a job as the user may see it; nil if it may not.
func (s *scope) visible(j *locuspb.Job) *locuspb.Job {
	if j == nil {
		return nil
	}
	one := &scope{Checker: s.Checker, user: s.user, fetched: true}
	switch one.manage(j); {
	case one.err != nil:
		return nil
	case one.restricted:
		return redactJob(j)
	}
	return j
}
