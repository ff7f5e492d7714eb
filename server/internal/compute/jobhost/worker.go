package jobhost

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/jobs"
)

const (
	// jobPoll is how long a node blocks on a work order before it responds that it is still working.
	jobPoll = 8 * time.Second
	// jobRanges bounds the ranges of one job in which a node runs steps concurrently.
	jobRanges = 4
	// jobPause is the pause before a step that has failed is repeated.
	jobPause = 50 * time.Millisecond
)

// Store is the part of *raftstore.Store that works on jobs.
type Store interface {
	RangesIn(span keys.Span) []raftstore.RangeInfo
	LeaseChanges() []keys.Span
	Range(id ids.RangeID) (raftstore.RangeInfo, bool)
	Retention() time.Duration
	Step(id ids.RangeID, step *raftstore.Step, done func(raftstore.StepResult, error))
	Follow(id ids.RangeID, step *raftstore.Follow, done func(raftstore.Followed, error))
	Fire(id ids.RangeID, t *raftstore.Tick, done func(last hlc.Timestamp, err error))
	ReadChanges(req *locuspb.Request, f raftstore.Feed, done func(*locuspb.Response))
	Progress(id ids.RangeID, job []byte, span keys.Span, ts hlc.Timestamp, done func(raftstore.Progress, error))
	Forget(id ids.RangeID, job []byte, span keys.Span, deadline hlc.Timestamp, done func(keys.Span, error))
}

// jobWorker carries out the orders of jobs' coordinators in the ranges that this node leads.
type jobWorker struct {
	Config
	records Records
	// lags has the lag of the triggers and window jobs, for the metrics.
	lags lags
	// countNow counts what a job has done by now in the whole cluster.
	countNow func(ctx context.Context, j *locuspb.Job) (jobs.Total, error)
	life     context.Context // of the node
	wg       sync.WaitGroup
	runs     runIndex

	mu struct {
		sync.Mutex
		jobs    map[string]*jobLease // by api.JobName
		stopped bool                 // no further run may be added to wg
	}
}

// jobLease is this node's permission to work on a job, which the coordinator renews.
//
// Invariant: no step is applied after a job was reported as paused or canceled (rule R12). So revision never falls,
// which rejects delayed orders, and a stop is confirmed only once every step has ended or its deadline has passed.
type jobLease struct {
	mu       sync.Mutex
	revision uint64 // of the newest record that this node has heard of
	run      *jobRun
	// unsure is the deadline of the last step with an ambiguous outcome, which may still be applied.
	unsure hlc.Timestamp
	// pausedRevision is the revision at which a survey has found the job paused, at the time pausedSeen.
	pausedRevision uint64
	pausedSeen     time.Time
}

var errOldOrder = &api.InvalidArgumentError{Reason: "the coordinator's request is older than the job's record"}

// order carries out an order.
func (w *jobWorker) order(ctx context.Context, o *locuspb.JobOrder) (*locuspb.JobReport, error) {
	if err := w.Clock.Update(hlc.Timestamp(o.Clock)); err != nil {
		return nil, err
	}
	switch o.Kind {
	case locuspb.JobOrder_COUNT:
		w.doubtPause(o.Job)
		return w.count(ctx, o), nil
	case locuspb.JobOrder_FORGET:
		return w.forget(ctx, o), nil
	case locuspb.JobOrder_WORK, locuspb.JobOrder_STOP:
		g, err := w.lease(ctx, o.Job)
		if err != nil {
			return nil, err
		}
		if o.Kind == locuspb.JobOrder_STOP {
			return w.stop(ctx, g, o.Job)
		}
		return w.work(ctx, g, o)
	}
	return nil, &api.InvalidArgumentError{Reason: "unknown job coordinator request"}
}

// lease returns what is known of a job. When this node first hears of it, it reads the record: the order may come from a
// coordinator that was paused, after the job was canceled (rule R12).
func (w *jobWorker) lease(ctx context.Context, j *locuspb.Job) (*jobLease, error) {
	g := w.known(api.JobName(j))
	if g != nil {
		return g, nil
	}
	newest, _, err := w.records.Job(ctx, j.Id)
	if err != nil {
		return nil, err
	}
	if newest == nil || newest.Created != j.Created {
		return nil, errOldOrder
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if g = w.mu.jobs[api.JobName(j)]; g == nil {
		g = &jobLease{revision: newest.Revision}
		if w.mu.jobs == nil {
			w.mu.jobs = make(map[string]*jobLease)
		}
		w.mu.jobs[api.JobName(j)] = g
	}
	return g, nil
}

// known returns what is known of the job with a name; nil if this node has not heard of it.
func (w *jobWorker) known(name string) *jobLease {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.jobs[name]
}

// hear stores a job's record, unless a newer one is known.
func (g *jobLease) hear(j *locuspb.Job) bool {
	if j.Revision < g.revision {
		return false
	}
	g.revision = j.Revision
	return true
}

// stop ends the work on a job, and returns once no step is under way.
func (w *jobWorker) stop(ctx context.Context, g *jobLease, j *locuspb.Job) (*locuspb.JobReport, error) {
	g.mu.Lock()
	if !g.hear(j) {
		g.mu.Unlock()
		return nil, errOldOrder
	}
	r := g.run
	g.mu.Unlock()
	if r != nil {
		r.cancel()
		select {
		case <-r.ended:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.unsure != 0 && w.Clock.Now() <= g.unsure.Add(w.Clock.MaxOffset()) {
		return nil, &api.RetryError{Reason: "a step of the job may still be applied"}
	}
	return &locuspb.JobReport{Clock: uint64(w.Clock.Hint())}, nil
}

// work lets this node take steps until the deadline of the job's record. It answers when the node has nothing left to do
// that the coordinator doesn't know of, when the job can't go on or needs a job lease, or after pollOf(o).
func (w *jobWorker) work(ctx context.Context, g *jobLease, o *locuspb.JobOrder) (*locuspb.JobReport, error) {
	g.mu.Lock()
	if !g.hear(o.Job) {
		g.mu.Unlock()
		return nil, errOldOrder
	}
	r := g.run
	if r != nil && (r.over() || !sameSettings(r.job, o.Job) || !slices.EqualFunc(r.rows, o.Rows, sameOutput)) {
		r.cancel()
		g.mu.Unlock()
		select {
		case <-r.ended:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		g.mu.Lock()
		if g.run == r {
			g.run = nil
		}
		if g.revision != o.Job.Revision { // a newer order has come meanwhile
			g.mu.Unlock()
			return nil, errOldOrder
		}
	}
	begins := g.run == nil
	if begins && !w.addRun() {
		g.mu.Unlock()
		return nil, &api.UnavailableError{Reason: "the node is stopping"}
	}
	if begins {
		g.run = newJobRun(w, g, o.Job)
		g.run.rows = o.Rows
	}
	r = g.run
	r.renew(o)
	if o.RestMs > 0 {
		defer r.keep()()
	}
	if begins {
		go func() {
			defer w.wg.Done()
			r.loop()
		}()
	}
	g.mu.Unlock()
	return r.report(ctx, o), nil
}

// addRun adds a run to wg, unless the node is stopping. The caller may hold jobLease.mu.
func (w *jobWorker) addRun() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.mu.stopped {
		w.wg.Add(1)
	}
	return !w.mu.stopped
}

// awaitRuns refuses further runs, and waits for those that have begun.
func (w *jobWorker) awaitRuns() {
	w.mu.Lock()
	w.mu.stopped = true
	w.mu.Unlock()
	w.wg.Wait()
}

// sameSettings reports whether two records of a job agree in all that a resume can change. The run of an idle job gets no
// order to stop, so it may outlive a pause.
func sameSettings(a, b *locuspb.Job) bool {
	return a.Version == b.Version && a.Restart == b.Restart && a.RestartExisting == b.RestartExisting && a.Restored == b.Restored
}

func sameOutput(a, b *locuspb.Output) bool { return a.Id == b.Id }

// led lists the parts of a span that this node leads.
func (w *jobWorker) led(span keys.Span) []raftstore.RangeInfo {
	return slices.DeleteFunc(w.Store.RangesIn(span), func(i raftstore.RangeInfo) bool { return !i.Leaseholder })
}

// each calls f for each range of a span that this node leads, several concurrently, and collects the parts. A range for
// which f returns nil is left out.
func (w *jobWorker) each(ctx context.Context, o *locuspb.JobOrder, f func(raftstore.RangeInfo, func(*locuspb.JobPart))) *locuspb.JobReport {
	report := &locuspb.JobReport{}
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(16)
	for _, i := range w.led(api.SpanFromProto(o.Span)) {
		group.Go(func() error {
			answer := make(chan *locuspb.JobPart, 1)
			f(i, func(p *locuspb.JobPart) { answer <- p })
			select {
			case p := <-answer:
				if p != nil {
					mu.Lock()
					report.Parts = append(report.Parts, p)
					mu.Unlock()
				}
			case <-ctx.Done():
			}
			return nil
		})
	}
	_ = group.Wait()
	report.Clock = uint64(w.Clock.Hint())
	return report
}

func (w *jobWorker) count(ctx context.Context, o *locuspb.JobOrder) *locuspb.JobReport {
	report := w.each(ctx, o, func(i raftstore.RangeInfo, done func(*locuspb.JobPart)) {
		w.Store.Progress(i.Descriptor.ID, []byte(api.JobName(o.Job)), api.SpanFromProto(o.Span), hlc.Timestamp(o.Timestamp), func(p raftstore.Progress, err error) {
			if err != nil {
				w.Log.Debug("counting what a job has done failed", "range", i.Descriptor.ID, "error", err)
				done(nil)
				return
			}
			part := &locuspb.JobPart{
				Span: api.SpanToProto(p.Span), Visited: p.Visited, Changed: p.Changed, Skipped: p.Skipped, SkippedKeys: p.SkippedKeys, Total: i.Records,
				Late: p.Late, Begun: p.Frontier != nil, Frontier: uint64(p.Ran),
			}
			if _, backlog := p.Frontier.Backlog(); backlog && o.Job.Complete == 0 { // the job will begin anew here
				part.Begun = false
			}
			if !part.Begun {
				done(part)
				return
			}
			go func() { // it reads changes, and this is a worker of the store
				w.addUnread(ctx, o, i, &p, part)
				done(part)
			}()
		})
	})
	if id, _ := keys.KeyspaceOf(o.Span.GetStart()); w.Map.Gone(id) { // the progress is deleted with the keyspace
		report.Parts, report.Error = nil, api.ToProto(&api.KeyspaceNotFoundError{Name: o.Job.GetKeyspace()})
	}
	jobs.KeepFirstSkipped(report.Parts)
	report.WaitsFor = w.waitsFor(o.Job)
	return report
}

// runOf returns the latest run of a job on this node, or nil.
func (w *jobWorker) runOf(j *locuspb.Job) *jobRun {
	g := w.known(api.JobName(j))
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.run
}

// waitsFor says what the work of this node on a job waits for; "": nothing.
func (w *jobWorker) waitsFor(j *locuspb.Job) string {
	r := w.runOf(j)
	if r == nil {
		return ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.mu.waitsFor) == 0 {
		return ""
	}
	return slices.Min(slices.Collect(maps.Values(r.mu.waitsFor)))
}

func (w *jobWorker) forget(ctx context.Context, o *locuspb.JobOrder) *locuspb.JobReport {
	report := w.each(ctx, o, func(i raftstore.RangeInfo, done func(*locuspb.JobPart)) {
		w.Store.Forget(i.Descriptor.ID, []byte(api.JobName(o.Job)), api.SpanFromProto(o.Span), hlc.Timestamp(o.Job.Deadline), func(part keys.Span, err error) {
			if err != nil {
				done(nil)
				return
			}
			done(&locuspb.JobPart{Span: api.SpanToProto(part)})
		})
	})
	w.mu.Lock()
	delete(w.mu.jobs, api.JobName(o.Job)) // if an old order comes now, the record is read again
	w.mu.Unlock()
	return report
}

// jobRun is the work of this node on one job, under one or more job leases.
type jobRun struct {
	w       *jobWorker
	g       *jobLease
	job     *locuspb.Job // the deadline and the rate of later orders are below
	name    []byte
	rows    []*locuspb.Output // of the job's pipeline
	span    keys.Span
	ctx     context.Context
	cancel  context.CancelFunc
	ended   chan struct{}
	limiter *rate.Limiter
	skips   skipBudget
	// batchLimit is used only by procedures.
	batchLimit procedure.BatchLimit
	// frontiers is used only by triggers.
	frontiers frontiers
	// prepare sets these. function is the zero value if the job has none.
	layout   keys.Layout
	function functions.Function
	// checked is the timestamp before the last read that found the job running (rule J8). The holder of checking, which
	// comes before mu, makes the next read.
	checked  atomic.Uint64
	checking machine.Mutex

	mu struct {
		sync.Mutex
		deadline hlc.Timestamp
		// asks: a step needs a later deadline. keepers counts the orders that keep the run beyond its deadline, and
		// keptUntil is when the effect of the last one ends (rule J4).
		asks      bool
		keepers   int
		keptUntil hlc.Timestamp
		// stale: the ranges that this node leads in the span may have changed.
		stale    bool
		news     chan struct{} // closed when something below changes
		active   map[ids.RangeID]bool
		done     []*locuspb.JobPart
		covered  jobs.Spans // by done
		working  bool
		failure  *locuspb.JobReport
		waitsFor map[ids.RangeID]string // why the work in a range pauses; under 0, why all work does
		told     uint64                 // revision of the last order that was answered with all of done
		toldDone int
	}
}

func newJobRun(w *jobWorker, g *jobLease, j *locuspb.Job) *jobRun {
	r := &jobRun{w: w, g: g, job: j, name: []byte(api.JobName(j)), span: api.SpanFromProto(j.Work.Span), ended: make(chan struct{}), limiter: rate.NewLimiter(rate.Inf, 0)}
	r.ctx, r.cancel = w.WatchOwner(w.life, j.Owner)
	r.skips.most = j.Work.Options.GetMaxErrors()
	r.skips.count = func(ctx context.Context) (uint64, int, error) {
		sum, err := w.countNow(ctx, j)
		return sum.Skipped, len(w.Map.Nodes()), err
	}
	r.mu.news = make(chan struct{})
	r.mu.active = make(map[ids.RangeID]bool)
	r.mu.working = true
	r.mu.waitsFor = make(map[ids.RangeID]string)
	return r
}

func (r *jobRun) over() bool { return r.ctx.Err() != nil }

// renew applies the deadline and the rate of an order.
func (r *jobRun) renew(o *locuspb.JobOrder) {
	r.change(func() {
		if deadline := hlc.Timestamp(o.Job.Deadline); deadline > r.mu.deadline {
			r.mu.deadline, r.mu.asks = deadline, false
		}
		r.mu.stale = true
	})
	if o.Rate == 0 {
		r.limiter.SetLimit(rate.Inf)
	} else {
		r.limiter.SetBurst(int(max(1, o.Rate/10)))
		r.limiter.SetLimit(rate.Limit(o.Rate))
	}
}

// change changes what is reported.
func (r *jobRun) change(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
	r.announceLocked()
}

func (r *jobRun) announceLocked() {
	close(r.mu.news)
	r.mu.news = make(chan struct{})
}

// pollOf returns how long a node may keep an order to work before it responds.
func pollOf(o *locuspb.JobOrder) time.Duration {
	return max(jobPoll, time.Duration(o.RestMs)*time.Millisecond)
}

// report waits until there is something to report.
func (r *jobRun) report(ctx context.Context, o *locuspb.JobOrder) *locuspb.JobReport {
	timer := time.NewTimer(pollOf(o))
	defer timer.Stop()
	late := false
	revision := o.Job.Revision
	rests := o.RestMs > 0
	for {
		r.mu.Lock()
		news := r.mu.news
		idle := !r.mu.working && (r.mu.told != revision || r.mu.toldDone != len(r.mu.done))
		if r.mu.failure != nil || idle || late || r.over() || rests && r.mu.asks {
			out := &locuspb.JobReport{Parts: slices.Clone(r.mu.done), Working: r.mu.working, Clock: uint64(r.w.Clock.Hint())}
			out.Resting = rests && !r.mu.asks
			if f := r.mu.failure; f != nil {
				out.Error = f.Error
				out.FailedKey = f.FailedKey
				out.Lost = f.Lost
			}
			if !r.mu.working {
				r.mu.told, r.mu.toldDone = revision, len(r.mu.done)
			}
			r.mu.Unlock()
			return out
		}
		r.mu.Unlock()
		select {
		case <-news:
		case <-r.ctx.Done():
		case <-timer.C:
			late = true
		case <-ctx.Done():
			late = true
		}
	}
}

// loop works in all ranges of the span that this node leads, also in those that it begins to lead, until the run expires.
func (r *jobRun) loop() {
	defer close(r.ended)
	defer r.cancel()
	release, err := r.prepare()
	if err != nil {
		r.fail(nil, err)
		return
	}
	defer release()
	defer r.w.runs.add(r)()
	var steps sync.WaitGroup
	defer steps.Wait()
	defer r.cancel()               // before the wait, because steps may wait for changes
	var left []raftstore.RangeInfo // led here, and not done
	for !r.over() {
		r.mu.Lock()
		news := r.mu.news
		stale := r.mu.stale
		remains := r.remainsLocked()
		r.mu.stale = false
		r.mu.Unlock()
		if remains < 0 {
			return
		}
		if r.w.Map.Gone(r.keyspace()) {
			r.fail(nil, &api.KeyspaceNotFoundError{Name: r.job.Keyspace})
			return
		}
		if stale {
			left = r.w.led(r.span)
		}
		left = r.start(left, &steps)
		select {
		case <-r.ctx.Done():
		case <-news:
		case <-time.After(min(remains, time.Hour) + time.Millisecond):
		}
	}
}

// start begins the work in as many ranges as may be active, and returns those that are not done.
func (r *jobRun) start(ranges []raftstore.RangeInfo, steps *sync.WaitGroup) []raftstore.RangeInfo {
	visit, most := r.visit, jobRanges
	if api.Standing(r.job.Work) {
		visit, most = r.runContinuous, math.MaxInt
	}
	doneLocked := func(i raftstore.RangeInfo) bool { return r.mu.covered.Cover(i.Descriptor.Span.Intersect(r.span)) }
	r.mu.Lock()
	defer r.mu.Unlock()
	ranges = slices.DeleteFunc(ranges, doneLocked)
	for _, i := range ranges {
		if id := i.Descriptor.ID; !r.mu.active[id] && len(r.mu.active) < most {
			r.mu.active[id] = true
			steps.Go(func() {
				visit(i)
				r.change(func() {
					delete(r.mu.active, id)
					r.mu.stale = r.mu.stale || !doneLocked(i)
				})
			})
		}
	}
	if working := len(ranges) > 0; working != r.mu.working {
		r.mu.working = working
		r.announceLocked()
	}
	return ranges
}

func (r *jobRun) keyspace() ids.KeyspaceID {
	id, _ := keys.KeyspaceOf(r.span.Start)
	return id
}

// prepare fetches what the steps need, and waits while that is not possible.
func (r *jobRun) prepare() (release func(), err error) {
	if err := checkKnownWork(r.job.Work); err != nil {
		return nil, err
	}
	for {
		release, err := r.fetch()
		// In a rolling upgrade only the new nodes have a new native function, which must not pause a job that never ends (rule Q1).
		awaited := api.Standing(r.job.Work) && r.job.Version == 0 && api.CodeOf(err) == api.CodeFunctionNotFound
		if err == nil || r.over() || !message.Retryable(err) && !awaited {
			return release, err
		}
		r.pause(0, time.Second, err)
	}
}

// fetch finds the layout of the job's keyspace, and checks the job's owner. It compiles the job's function, if it has one,
// and keeps it in memory until it is released.
func (r *jobRun) fetch() (release func(), err error) {
	if r.layout, err = r.w.Layout(r.ctx, r.span.Start); err != nil {
		return nil, err
	}
	if err := r.w.CheckOwner(r.ctx, r.job); err != nil {
		return nil, err
	}
	name := api.JobFunction(r.job.Work)
	if name == "" {
		return func() {}, nil
	}
	r.function, err = r.w.Functions.ResolvePinned(r.ctx, name, r.job.Version, r.span.Start)
	return r.function.Release, err
}

func (r *jobRun) fail(key []byte, err error) {
	if api.CodeOf(err) == api.CodeKeyspaceNotFound && r.w.Map.Gone(r.keyspace()) {
		key, err = nil, &api.KeyspaceNotFoundError{Name: r.job.Keyspace} // only the job still knows the name
	}
	r.end(&locuspb.JobReport{Error: api.ToProto(err), FailedKey: key})
}

// end stops the run and reports why it can't continue, unless it has already ended.
func (r *jobRun) end(why *locuspb.JobReport) {
	if !r.over() {
		r.change(func() { r.mu.failure = why })
		r.cancel()
	}
}

// pause suspends work on a range, and reports the reason while it waits.
func (r *jobRun) pause(id ids.RangeID, d time.Duration, why error) {
	r.mu.Lock()
	r.mu.waitsFor[id] = strings.TrimPrefix(why.Error(), "locus: ")
	r.mu.Unlock()
	select {
	case <-r.ctx.Done():
	case <-time.After(d):
	}
	r.mu.Lock()
	delete(r.mu.waitsFor, id)
	r.mu.Unlock()
}
