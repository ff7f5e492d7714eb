package server

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/observe/activity"
	"github.com/locuskv/locus/server/internal/observe/tracing"
)

// The RPC methods of jobs, sinks and pipelines. Package jobhost does the work.

func (s *locusService) CreateJob(ctx context.Context, req *locuspb.CreateJobRequest) (*locuspb.CreateJobResponse, error) {
	return s.n.jobs.CreateJob(ctx, s.n.checker.JobCaller(ctx), req)
}

func (s *locusService) ListJobs(ctx context.Context, req *locuspb.ListJobsRequest) (*locuspb.ListJobsResponse, error) {
	return s.n.jobs.ListJobs(ctx, s.n.checker.JobCaller(ctx), req)
}

func (s *locusService) ChangeJob(ctx context.Context, req *locuspb.ChangeJobRequest) (*locuspb.ChangeJobResponse, error) {
	return s.n.jobs.ChangeJob(ctx, s.n.checker.JobCaller(ctx), req)
}

func (s *locusService) DeleteJob(ctx context.Context, req *locuspb.DeleteJobRequest) (*locuspb.DeleteJobResponse, error) {
	return s.n.jobs.DeleteJob(ctx, s.n.checker.JobCaller(ctx), req)
}

func (s *locusService) ClaimSink(ctx context.Context, req *locuspb.ClaimSinkRequest) (*locuspb.ClaimSinkResponse, error) {
	return s.n.jobs.ClaimSink(ctx, s.n.checker.JobCaller(ctx), req)
}

func (s *locusService) ReportSink(ctx context.Context, req *locuspb.ReportSinkRequest) (*locuspb.ReportSinkResponse, error) {
	return s.n.jobs.ReportSink(ctx, s.n.checker.JobCaller(ctx), req)
}

// Job carries out an order of a job's coordinator.
func (s *nodeService) Job(ctx context.Context, o *locuspb.JobOrder) (*locuspb.JobReport, error) {
	return s.n.jobs.Execute(ctx, o)
}

func (s *nodeService) RunPart(ctx context.Context, req *locuspb.RunPartRequest) (*locuspb.RunPartResponse, error) {
	return s.n.pipelines.Worker.RunPart(ctx, req), nil
}

func (s *nodeService) ReadOutput(_ context.Context, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
	return s.n.pipelines.Worker.ReadOutput(req), nil
}

func (s *nodeService) KeepOutputs(_ context.Context, req *locuspb.KeepOutputsRequest) (*locuspb.KeepOutputsResponse, error) {
	return s.n.pipelines.Worker.KeepOutputs(req), nil
}

// QueryRows runs a pipeline for a client.
func (s *locusService) QueryRows(req *locuspb.QueryRowsRequest, stream grpc.ServerStreamingServer[locuspb.QueryRowsResponse]) error {
	p := req.Pipeline
	detail := strings.Join(slices.Concat(p.GetSelect(), p.GetAggregates()), ", ")
	if where := p.GetSource().GetWhere(); where != "" {
		detail += " where " + where
	}
	return activity.Query(stream.Context(), "pipeline", p.GetSource().GetSpan().GetStart(), []byte(detail), func() error { return s.queryRows(req, stream) })
}

func (s *locusService) queryRows(req *locuspb.QueryRowsRequest, stream grpc.ServerStreamingServer[locuspb.QueryRowsResponse]) error {
	tracked := s.n.tracker.Begin(stream.Context(), tracing.Description{
		Operation: "pipeline", Function: req.Pipeline.GetMap(), Key: req.Pipeline.GetSource().GetSpan().GetStart(), Traceparent: req.Traceparent,
	})
	tracked.Timeline().Rename(timeline.Ranges)
	ctx := tracked.Context(stream.Context())
	err := s.n.pipelines.QueryRows(ctx, authorize.ClaimantOf(ctx), req, sendTimed(tracked.Timeline(), stream))
	tracked.End(api.CodeOf(err))
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	return stream.Send(&locuspb.QueryRowsResponse{Clock: uint64(s.n.clock.Hint()), Error: api.ToProto(err)})
}

// surveyWindows is called by the store, which exists before the job host.
func (n *node) surveyWindows(ctx context.Context, name string) (watermark hlc.Timestamp, ended bool) {
	if !n.jobsReady.Load() { // the store is open, and the rest of the node is not
		return 0, false
	}
	return n.jobs.SurveyWindows(ctx, name)
}
