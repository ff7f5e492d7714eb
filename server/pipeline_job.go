package server

import (
	"context"
	"crypto/sha256"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/jobs"
	"github.com/locuskv/locus/server/pipeline"
	"github.com/locuskv/locus/server/shuffle"
)

// pipelineHold is how long the timestamp of a job's pipeline stays readable (rule H5).
const pipelineHold = time.Hour

// checkPipelineJob checks the definition of a job that writes the rows of a pipeline into the keyspace with a layout.
func (s *locusService) checkPipelineJob(ctx context.Context, w *locuspb.JobWork, into keys.Layout) (mapVersion uint32, err error) {
	def := api.JobPipeline(w)
	alone := &locuspb.JobWork{Span: api.SpanToProto(into.All())}
	if api.SetJobOptions(alone, &locuspb.JobOptions{Pipeline: def}); !proto.Equal(w, alone) || ids.KeyspaceID(def.Into) != into.ID {
		return 0, &api.InvalidArgumentError{Reason: "the job of a query has the whole keyspace of its rows as its span, and no other options"}
	}
	return s.n.pipelines.check(ctx, def)
}

// presentPipeline lets a job tell the keyspace and the keys that its pipeline reads, and the number of its rows. Those of its own
// span become its target.
func (s *locusService) presentPipeline(j *locuspb.Job, def *locuspb.Pipeline) {
	span := def.GetSource().GetSpan()
	id, _ := keys.KeyspaceOf(span.GetStart())
	j.Into, j.Keyspace, j.Total, j.Keys = j.Keyspace, s.n.cmap.NameOf(id), j.GetRows(), nil
	if l, ok := s.n.cmap.Layout(id); ok {
		j.Keys = userBounds(l, span)
	}
	if j.Rows == nil && j.State == locuspb.JobState_JOB_STATE_RUNNING {
		j.WaitsFor = append(j.WaitsFor, "the rows of the query, which needs all ranges that it reads")
	}
}

// jobPipeline makes the rows of a job for its coordinator.
type jobPipeline struct {
	*pipeline.Run
	n             *Node
	job           *locuspb.Job
	adopted, held bool
}

func (c jobCluster) Pipeline(job *locuspb.Job) (jobs.Pipeline, error) {
	def := proto.CloneOf(api.JobPipeline(job.Work))
	def.MapVersion = job.Version
	run, err := pipeline.NewRun(c.n.pipelines.options(), api.JobName(job), def, hlc.Timestamp(job.Created))
	if err != nil {
		return nil, err
	}
	return &jobPipeline{Run: run, n: c.n, job: job}, nil
}

func (c jobCluster) EndPipeline(ctx context.Context, job *locuspb.Job) {
	pipeline.End(ctx, c.n.pipelines, api.JobName(job))
	ctx, cancel := context.WithTimeout(ctx, quickOrder)
	defer cancel()
	_, _ = (&locusService{n: c.n}).Release(ctx, &locuspb.ReleaseRequest{Id: holdOf(job)}) // it ends by itself, too
}

func holdOf(job *locuspb.Job) []byte {
	sum := sha256.Sum256([]byte(api.JobName(job)))
	return sum[:16]
}

func (p *jobPipeline) Make(ctx context.Context) (rows jobs.Rows, err error) {
	if !p.adopted {
		p.Adopt(ctx)
		p.adopted = ctx.Err() == nil
	}
	p.hold(ctx)
	for _, span := range append(sourcesOf(api.JobPipeline(p.job.Work)), api.SpanFromProto(p.job.Work.Span)) {
		if err := p.n.dispatcher.checkKeyspace(ctx, span.Start); err != nil { // nobody would answer for the ranges of a dropped one
			return rows, err
		}
	}
	if rows.Outputs, err = p.Rows(ctx); err == nil {
		rows.Summary, err = p.Summary()
	}
	switch api.CodeOf(err) {
	case api.CodeSpanUnavailable, api.CodeClockOffset, api.CodeDeadline:
		err = &api.UnavailableError{Reason: err.Error()} // a job waits for nodes
	}
	return rows, err
}

// hold holds the job's timestamp. Without the hold the job may still end in time, so a failure only makes the next call try again.
func (p *jobPipeline) hold(ctx context.Context) {
	left := hlc.Timestamp(p.job.Created).Add(pipelineHold).Sub(p.n.clock.Now())
	if p.held || left < time.Second {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, quickOrder)
	defer cancel()
	req := &locuspb.HoldRequest{Id: holdOf(p.job), Timestamp: p.job.Created, DurationMs: min(left, pipelineHold).Milliseconds(), Owner: "job " + p.job.Id}
	_, err := (&locusService{n: p.n}).Hold(ctx, req)
	p.held = err == nil
}

// rowsFor returns what gives the steps in one range their rows; nil if the job has no pipeline. If that can't, it ends the run.
func (r *jobRun) rowsFor(i raftstore.RangeInfo) func(next []byte) (_ *raftstore.Rows, ok bool) {
	if api.JobPipeline(r.job.Work) == nil {
		return nil
	}
	in := shuffle.Inputs{Run: string(r.name), Outputs: r.rows, Fetch: r.w.fetchRows}
	feed := pipeline.NewFeed(r.ctx, in, i.Descriptor.Span.Intersect(r.span).End)
	return func(next []byte) (*raftstore.Rows, bool) {
		rows, err := feed.From(next)
		var lost *shuffle.LostError
		var twice *pipeline.DuplicateError
		switch {
		case errors.As(err, &lost):
			r.end(&locuspb.JobReport{Lost: &locuspb.LostOutputs{Store: uint64(lost.Store), Reason: lost.Reason}})
		case errors.As(err, &twice):
			r.fail(twice.Key, &api.InvalidArgumentError{Reason: "two rows have this key: the template of the keys needs a further column"})
		case err != nil:
			r.fail(nil, err)
		}
		return rows, err == nil
	}
}
