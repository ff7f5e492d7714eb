package jobhost

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/jobs"
	"github.com/locuskv/locus/server/pipeline"
	"github.com/locuskv/locus/server/shuffle"
)

const (
	// pipelineHold is how long the timestamp of a job's pipeline stays readable (rule H5).
	pipelineHold = time.Hour
	// The hold is made after 1/holdShare of the retention window, 30 s by default. Most jobs end sooner and need none.
	holdShare = 20
)

// checkPipelineJob checks the definition of a job that writes the rows of a pipeline into the keyspace with a layout.
func (h *Host) checkPipelineJob(ctx context.Context, w *locuspb.JobWork, into keys.Layout) (mapVersion uint32, err error) {
	def := api.JobPipeline(w)
	alone := &locuspb.JobWork{Span: api.SpanToProto(into.All())}
	api.SetJobOptions(alone, &locuspb.JobOptions{Pipeline: def})
	if !proto.Equal(w, alone) || ids.KeyspaceID(def.Into) != into.ID {
		return 0, &api.InvalidArgumentError{Reason: "a query job must span its whole output keyspace and takes no other options"}
	}
	return h.Pipelines.check(ctx, def)
}

// presentPipeline shows the source of a job's pipeline as its keyspace. The keyspace of the job's span is the target.
func (h *Host) presentPipeline(j *locuspb.Job, def *locuspb.Pipeline) {
	span := def.GetSource().GetSpan()
	id, _ := keys.KeyspaceOf(span.GetStart())
	j.Into = j.Keyspace
	j.Keyspace = h.Map.NameOf(id)
	j.Total = j.GetRows()
	j.Keys = nil
	if l, ok := h.Map.Layout(id); ok {
		j.Keys = userBounds(l, span)
	}
	if j.Rows == nil && j.State == locuspb.JobState_JOB_STATE_RUNNING {
		j.WaitsFor = append(j.WaitsFor, "the rows of the query, which needs all ranges that it reads")
	}
}

// jobPipeline computes the rows of a job for its coordinator.
type jobPipeline struct {
	run  *pipeline.Run
	host *Host
	job  *locuspb.Job
	stop context.CancelFunc
	held sync.WaitGroup
}

func (c jobCluster) Pipeline(job *locuspb.Job) (jobs.Pipeline, error) {
	def := proto.CloneOf(api.JobPipeline(job.Work))
	def.MapVersion = job.Version
	if err := c.host.Pipelines.locate(c.host.life, def, hlc.Timestamp(job.Created)); err != nil {
		return nil, err
	}
	run, err := pipeline.NewRun(c.host.Pipelines.options(job.Owner), api.JobName(job), def, hlc.Timestamp(job.Created))
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(c.host.life)
	p := &jobPipeline{run: run, host: c.host, job: job, stop: stop}
	p.held.Go(func() { p.hold(ctx) })
	return p, nil
}

func (p *jobPipeline) Close() {
	p.stop()
	p.held.Wait()
	p.run.Close()
}

func (c jobCluster) EndPipeline(ctx context.Context, job *locuspb.Job) {
	pipeline.End(ctx, c.host.Pipelines, api.JobName(job))
	ctx, cancel := context.WithTimeout(ctx, quickOrder)
	defer cancel()
	_, _ = c.host.Holds.Release(ctx, &locuspb.ReleaseRequest{Id: holdOf(job)}) // it ends by itself, too
}

func holdOf(job *locuspb.Job) []byte {
	sum := sha256.Sum256([]byte(api.JobName(job)))
	return sum[:16]
}

func (p *jobPipeline) Make(ctx context.Context, lost ids.StoreID) (rows jobs.Rows, err error) {
	if lost != 0 {
		p.run.Lost(ctx, lost)
	}
	for _, span := range sourcesOf(api.JobPipeline(p.job.Work)) {
		p.host.Functions.Audit.CountKey(p.job.Owner, "job", span.Start)
	}
	p.run.Adopt(ctx) // of an earlier coordinator, or of a node that is back
	if rows.Outputs, err = p.run.Rows(ctx); err == nil && p.run.HasRead() {
		rows.Summary, err = p.run.Summary()
	}
	switch api.CodeOf(err) {
	case api.CodeSpanUnavailable, api.CodeClockOffset, api.CodeDeadline: // a job waits for nodes, but not for a dropped keyspace
		err = &api.UnavailableError{Reason: err.Error()}
		for _, span := range sourcesOf(api.JobPipeline(p.job.Work)) {
			_, dropped := p.host.Layout(ctx, span.Start)
			err = cmp.Or(dropped, err)
		}
	}
	return rows, err
}

// hold protects the job's timestamp from GC once the job is old enough to need it. It retries until ctx ends.
//
// Rule H5: The timestamp is held for at most an hour.
// A job's coordinator places a hold after a twentieth of the retention window, 30 s by default, and keeps it until the
// job ends or is an hour old. For QueryRows, the client places the hold, as it does for a long scan.
//
// Without it: a forgotten job blocks garbage collection in the whole cluster indefinitely.
//
// Tests: in server, TestH5AJobHoldsItsTimestamp.
func (p *jobPipeline) hold(ctx context.Context) {
	created := hlc.Timestamp(p.job.Created)
	age := func() time.Duration { return p.host.Clock.Now().Sub(created) }
	for wait := p.host.Store.Retention()/holdShare - age(); retry.Sleep(ctx, wait) == nil && age() < pipelineHold; wait = time.Second {
		req := &locuspb.HoldRequest{Id: holdOf(p.job), Timestamp: uint64(created), DurationMs: (pipelineHold - max(0, age())).Milliseconds(), Owner: "job " + p.job.Id}
		req.Holder = &locuspb.Holder{Owner: p.job.Owner, Admin: true} // it counts towards the share of the job's owner
		if _, err := p.host.Holds.Hold(ctx, req); err == nil || api.CodeOf(err) == api.CodeTimestampUnavailable {
			return
		}
	}
}

// rowsFor returns the function that supplies rows to the steps in one range; nil if the job has no pipeline. If that
// function fails, visit must return.
func (r *jobRun) rowsFor(i raftstore.RangeInfo) func(next []byte) (_ *raftstore.Rows, ok bool) {
	if api.JobPipeline(r.job.Work) == nil {
		return nil
	}
	in := shuffle.Inputs{Run: string(r.name), Outputs: r.rows, Fetch: r.w.Pipelines.ReadOutput}
	part := i.Descriptor.Span.Intersect(r.span)
	feed := pipeline.NewFeed(r.ctx, in, part.End)
	return func(next []byte) (*raftstore.Rows, bool) {
		if next != nil && !part.Contains(next) { // the range has other bounds, which the next visit will have
			return nil, false
		}
		rows, err := feed.From(next)
		var lost *shuffle.LostError
		var twice *pipeline.DuplicateError
		switch {
		case errors.As(err, &lost):
			r.end(&locuspb.JobReport{Lost: &locuspb.LostOutputs{Store: uint64(lost.Store), Reason: lost.Reason}})
		case errors.As(err, &twice):
			r.fail(twice.Key, &api.InvalidArgumentError{Reason: "two rows have this key: the key template needs another column"})
		case err != nil:
			r.fail(nil, err)
		}
		return rows, err == nil
	}
}
