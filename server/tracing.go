package server

import (
	"context"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/observe/tracing"
)

// newTracker returns the tracker behind the slow-request log and the spans. It shares the store's stopwatch.
func (n *node) newTracker() *tracing.Tracker {
	return tracing.New(tracing.Config{
		Store: n.ident.StoreID, Clock: n.executor.Elapsed, Threshold: n.o.SlowRequestThreshold, Log: n.log,
		Provider: n.o.TracerProvider, Keyspace: n.cmap.NameOf,
		User: func(ctx context.Context) string {
			if caller := authorize.CallerOf(ctx); caller != nil {
				return caller.Name()
			}
			return ""
		},
	})
}

// runRange runs a function on a part of a range, for this node's gateway or for that of another.
func (n *node) runRange(ctx context.Context, req *locuspb.RunRangeRequest) *locuspb.RunRangeResponse {
	tracked := n.tracker.Begin(ctx, tracing.Description{
		Operation: "run_range", Function: req.Function, Key: req.GetSpan().GetStart(), Range: req.RangeId, Traceparent: req.Traceparent,
	})
	resp := n.runner.Run(tracked.Context(ctx), req)
	tracked.End(api.Code(resp.Error.GetCode()))
	return resp
}

// sendTimed returns the Send method of a stream that coordinates ranges. The time that it blocks is the client's, and does
// not make the request slow.
func sendTimed[M any](t *timeline.Timeline, stream grpc.ServerStreamingServer[M]) func(*M) error {
	return func(m *M) error {
		t.Enter(timeline.Client)
		defer t.Enter(timeline.Ranges)
		return stream.Send(m)
	}
}
