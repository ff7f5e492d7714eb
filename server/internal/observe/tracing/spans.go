package tracing

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/traceparent"
)

// serverSpan is the span of a request. The spans of its stages are created from the timeline when it ends.
type serverSpan struct {
	trace.Span
	began time.Time // Request.began on the wall clock
}

// startSpan starts the request's span if the node records it, and returns the parent for the requests that it makes.
func (r *Request) startSpan(parent traceparent.Parent) traceparent.Parent {
	t := r.tracker
	if t.tracer == nil {
		return parent
	}
	ctx := trace.ContextWithRemoteSpanContext(context.Background(), trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: parent.Trace, SpanID: parent.Span, TraceFlags: trace.TraceFlags(parent.Flags),
	}))
	began := time.Now().Add(r.began - t.c.Clock())
	_, span := t.tracer.Start(ctx, "locus."+r.what.Operation, trace.WithSpanKind(trace.SpanKindServer), trace.WithTimestamp(began))
	if !span.IsRecording() {
		return parent
	}
	r.span = &serverSpan{span, began}
	r.timeline.KeepSteps()
	own := span.SpanContext()
	return traceparent.Parent{Trace: own.TraceID(), Span: own.SpanID(), Flags: byte(own.TraceFlags())}
}

func (r *Request) endSpan(now time.Duration, code api.Code) {
	at := func(d time.Duration) trace.SpanEventOption { return trace.WithTimestamp(r.span.began.Add(d - r.began)) }
	ctx := trace.ContextWithSpan(context.Background(), r.span.Span)
	r.timeline.Stop(now)
	for _, step := range r.timeline.Steps() {
		_, child := r.tracker.tracer.Start(ctx, step.Stage.String(), at(step.Start))
		child.End(at(step.End))
	}
	attrs := []attribute.KeyValue{attribute.Int64("locus.store", int64(r.tracker.c.Store))}
	optional := func(key, value string) {
		if value != "" {
			attrs = append(attrs, attribute.String(key, value))
		}
	}
	l := r.labels()
	optional("locus.keyspace", l.keyspace)
	optional("locus.function", l.function)
	optional("user.name", l.user)
	if r.what.Range != 0 {
		attrs = append(attrs, attribute.Int64("locus.range", int64(r.what.Range)))
	}
	if code != 0 {
		optional("error.type", code.Name())
		r.span.SetStatus(codes.Error, code.Name())
	}
	r.span.SetAttributes(attrs...)
	r.span.End(at(now))
}
