package jobhost

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/events"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// runContinuous runs a continuous job in one range, until another node leads it or the run ends.
func (r *jobRun) runContinuous(i raftstore.RangeInfo) {
	id := i.Descriptor.ID
	s := &continuousRange{rangeReader: rangeReader{w: r.w, desc: i.Descriptor, layout: r.layout}, run: r}
	defer s.Behind(0)
	defer r.frontiers.passed.Delete(id)
	var err error
	switch o := r.job.Work.Options; {
	case o.Trigger != nil:
		err = events.RunTrigger(r.ctx, s, r.job, r.layout, r.w.Store.Retention())
	case o.Schedule != nil:
		err = events.RunSchedule(r.ctx, s, r.job)
	case o.Window != nil:
		var into keys.Layout
		if into, err = r.w.results(r.ctx, o.Window); err == nil {
			err = events.RunWindow(r.ctx, s, r.job, r.layout, into, r.w.Store.Retention())
		}
	}
	if message.Retryable(err) || api.CodeOf(err) == api.CodeClockOffset {
		r.pause(id, jobPause, err)
	} else if err != nil {
		r.fail(nil, err)
	}
}

// continuousRange is the events.Range of a run.
type continuousRange struct {
	rangeReader
	run *jobRun
}

// results returns the layout of the keyspace of a window job's results.
func (w *jobWorker) results(ctx context.Context, job *locuspb.Window) (keys.Layout, error) {
	l, err := w.Layout(ctx, keys.KeyspacePrefix(ids.KeyspaceID(job.Into)))
	if api.CodeOf(err) == api.CodeKeyspaceNotFound { // that error would say that the job's progress is gone, too
		err = invalid("the keyspace of the job's results was dropped or replaced: cancel the job, and create it again")
	}
	if err == nil {
		err = w.Map.Protected(l.ID)
	}
	return l, err
}

func (s *continuousRange) Follow(f *raftstore.Follow) (raftstore.Followed, error) {
	s.w.Functions.Audit.Count(s.run.job.Owner, "job", s.layout.ID)
	f.Job, f.Span = s.run.name, s.run.span
	if f.Calls != nil {
		f.Calls.Call.Origin = s.w.Functions.Storable(originOf(s.run.job)) // a failed call becomes a task
	}
	if f.Calls != nil && s.run.function.IsProcedure() {
		if out, passed := s.run.followWithProcedure(s.desc.ID, f); passed {
			return out, nil
		}
	}
	f.Deadline = s.run.awaitLease()
	return awaitStep(s.run, f.Deadline, func(done func(raftstore.Followed, error)) { s.w.Store.Follow(s.desc.ID, f, done) })
}

func (s *continuousRange) Fire(t *raftstore.Tick) (hlc.Timestamp, error) {
	s.w.Functions.Audit.Count(s.run.job.Owner, "job", s.layout.ID)
	t.Job, t.Deadline = s.run.name, s.run.awaitLease()
	t.Task.Origin = s.w.Functions.Storable(originOf(s.run.job))
	t.Task.Procedure, t.Task.Caller = s.run.function.IsProcedure(), s.run.job.Owner
	return awaitStep(s.run, t.Deadline, func(done func(hlc.Timestamp, error)) { s.w.Store.Fire(s.desc.ID, t, done) })
}

// awaitStep runs a job step and waits for its outcome, even if the run is canceled (rule R12).
func awaitStep[T any](r *jobRun, deadline hlc.Timestamp, take func(done func(T, error))) (out T, err error) {
	type answer struct {
		out T
		err error
	}
	if r.over() {
		return out, r.ctx.Err()
	}
	answered := make(chan answer, 1)
	take(func(out T, err error) { answered <- answer{out, err} })
	select {
	case a := <-answered:
		r.stepFailed(a.err, deadline)
		return a.out, a.err
	case <-r.w.life.Done():
		return out, r.w.life.Err()
	}
}

func (s *continuousRange) Admit(ctx context.Context, unspent int) (int, error) {
	if window := s.run.job.Work.Options.Window; window != nil {
		if _, err := s.w.results(ctx, window); err != nil {
			return 0, err
		}
	}
	for ctx.Err() == nil {
		if most, ok := s.run.admit(s.desc.ID, unspent); ok {
			return most, nil
		}
	}
	return 0, ctx.Err()
}

func (s *continuousRange) Pause(d time.Duration, why error) { s.run.pause(s.desc.ID, d, why) }
func (s *continuousRange) Behind(at hlc.Timestamp)          { s.w.lags.set(s, at) }
func (s *continuousRange) Now() hlc.Timestamp               { return s.w.Clock.Now() }

// lags has the timestamps of the changes that this node is handling, for each job and range that is behind.
type lags struct {
	mu     sync.Mutex
	behind map[*continuousRange]hlc.Timestamp
}

func (l *lags) set(s *continuousRange, at hlc.Timestamp) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at == 0 {
		delete(l.behind, s)
		return
	}
	if l.behind == nil {
		l.behind = make(map[*continuousRange]hlc.Timestamp)
	}
	l.behind[s] = at
}

// longest returns the age of the oldest change.
func (l *lags) longest(now hlc.Timestamp) (age time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, at := range l.behind {
		age = max(age, now.Sub(at))
	}
	return age
}

// rangeReader reads the changes of a range that this node leads. It is not safe for concurrent use.
type rangeReader struct {
	w      *jobWorker
	desc   *topology.Descriptor
	layout keys.Layout
	match  func(key, value []byte) (bool, error) // of the condition, which all requests share
}

// Changes implements events.Reader.
func (r *rangeReader) Changes(ctx context.Context, op *locuspb.ChangesRequest) (_ *locuspb.ChangesResponse, err error) {
	if r.match == nil {
		if r.match, err = triggerMatcher(op.Where, r.layout); err != nil {
			return nil, err
		}
	}
	req := &locuspb.Request{RangeId: uint64(r.desc.ID), BoundsEpoch: r.desc.Epoch.Bounds, Op: &locuspb.Request_Changes{Changes: op}}
	answered := make(chan *locuspb.Response, 1)
	feed := raftstore.Feed{Match: r.match, Check: func() error {
		if r.w.Map.Gone(r.layout.ID) {
			return &api.KeyspaceNotFoundError{Name: "#" + strconv.FormatUint(uint64(r.layout.ID), 10)}
		}
		return ctx.Err()
	}}
	r.w.Store.ReadChanges(req, feed, func(resp *locuspb.Response) { answered <- resp })
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case resp := <-answered:
		if err = api.FromProto(resp.Error); api.CodeOf(err) == api.CodeTimestampUnavailable {
			return r.elsewhere(ctx, req, err)
		}
		return resp.GetChanges(), err
	}
}

// triggerMatcher is rangerun.CompileFilter for a trigger. It selects a record on which the condition fails, so that the trigger makes a dead
// task of its change, and goes on.
func triggerMatcher(where string, l keys.Layout) (func(key, value []byte) (bool, error), error) {
	match, err := rangerun.CompileFilter(where, l)
	if match == nil {
		return nil, err
	}
	return func(key, value []byte) (bool, error) {
		selected, err := match(key, value)
		return selected || err != nil, nil
	}, nil
}

// elsewhere asks the other replicas for changes that this one does not have. It returns the error tooOld only if all have said
// that they don't have them either.
func (r *rangeReader) elsewhere(ctx context.Context, req *locuspb.Request, tooOld error) (*locuspb.ChangesResponse, error) {
	op := req.GetChanges()
	op.AnyReplica, op.WaitMs = true, 0
	i, ok := r.w.Store.Range(r.desc.ID)
	if !ok {
		return nil, &api.RangeNotFoundError{Range: r.desc.ID}
	}
	failure := tooOld
	for _, replica := range i.Descriptor.Replicas {
		if replica.Store == r.w.Self {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, kvclient.WriteTimeout)
		responses, err := r.w.Peers.Do(limited, replica.Store, []*locuspb.Request{req})
		cancel()
		if err == nil {
			if err = api.FromProto(responses[0].Error); err == nil {
				return responses[0].GetChanges(), nil
			}
		}
		if !errors.As(err, new(*api.TimestampUnavailableError)) {
			failure = &api.UnavailableError{Reason: "the next changes are on another replica, which does not answer: " + err.Error()}
		}
	}
	return nil, failure
}

// unreadPages bounds how many pages without a relevant change are read to determine a job's progress.
const unreadPages = 4

// addUnread sets the frontier and the oldest unread change in a partial count. The saved frontier is not enough,
// because it goes stale while the job is idle.
func (w *jobWorker) addUnread(ctx context.Context, o *locuspb.JobOrder, i raftstore.RangeInfo, p *raftstore.Progress, part *locuspb.JobPart) {
	done, at := w.withPassed(o.Job, i.Descriptor.ID, p.Frontier), hlc.Timestamp(o.Timestamp)
	l, err := w.Layout(ctx, p.Span.Start)
	reader := &rangeReader{w: w, desc: i.Descriptor, layout: l}
	_, backlog := done.Backlog() // it holds the frontier back until the job has found it empty (rule Y8)
	for pages := 0; err == nil && !backlog && done.Resolved() < at && pages < unreadPages && part.Unread == 0; pages++ {
		var page *locuspb.ChangesResponse
		if page, err = events.Read(ctx, reader, o.Job, done, 0); err != nil {
			break
		}
		if len(page.Changes) == 0 {
			done = done.After(page, 0)
		} else {
			first := page.Changes[0].Timestamp
			if !page.Existing && len(done) == 1 && done.Span().Equal(api.SpanFromProto(page.Span)) {
				done, part.Unread = done.Raise(done.Span(), hlc.Timestamp(first)-1), first
			} else {
				part.Unread = max(first, uint64(done.Oldest()))
			}
		}
	}
	if done.Resolved() < at && part.Unread == 0 {
		part.Unread = uint64(done.Oldest())
	}
	part.Frontier = uint64(min(done.Resolved(), p.Undelivered, at))
}
