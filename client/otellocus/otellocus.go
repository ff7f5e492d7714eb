// Package otellocus traces the operations of a Locus client with OpenTelemetry.
//
//	db, err := client.Open(ctx, client.Options{Addrs: addrs, Tracer: otellocus.Tracer(provider)})
//
// Each operation is a client span below the span of its context, and each retry is an event of that span. Nodes that
// export traces add their own spans below it. Spans contain no keys, values, arguments or error messages.
//
// It is a package of its own so that programs that do not trace do not link OpenTelemetry.
package otellocus

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/traceparent"
)

// Tracer returns the value for client.Options.Tracer. If provider is nil, it uses the global one.
func Tracer(provider trace.TracerProvider) client.Tracer {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	tracer := provider.Tracer("github.com/locuskv/locus/client/otellocus")
	return func(ctx context.Context, op client.TracedOperation) (context.Context, client.Trace) {
		name, attrs := describe(op)
		ctx, span := tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attrs...))
		t := client.Trace{
			Retry: func(at time.Time, reason string) {
				span.AddEvent("retry", trace.WithTimestamp(at), trace.WithAttributes(errorType.String(reason)))
			},
			End: func(err error) {
				if err != nil {
					kind := kindOf(err)
					span.SetAttributes(errorType.String(kind))
					span.SetStatus(codes.Error, kind)
				}
				span.End()
			},
		}
		if c := span.SpanContext(); c.IsValid() {
			t.Traceparent = traceparent.Parent{Trace: c.TraceID(), Span: c.SpanID(), Flags: byte(c.TraceFlags())}.String()
		}
		return ctx, t
	}
}

const errorType = attribute.Key("error.type")

// describe returns the name and the attributes of a span, following OpenTelemetry's conventions for database clients.
func describe(op client.TracedOperation) (name string, attrs []attribute.KeyValue) {
	name = op.Name
	attrs = []attribute.KeyValue{attribute.String("db.system.name", "locus"), attribute.String("db.operation.name", op.Name)}
	// A name that is not UTF-8 would make the exporter drop its whole batch.
	if keyspace := api.Text(op.Keyspace); keyspace != "" {
		name, attrs = op.Name+" "+keyspace, append(attrs, attribute.String("db.collection.name", keyspace))
	}
	if function := api.Text(op.Function); function != "" {
		name, attrs = op.Name+" "+function, append(attrs, attribute.String("db.stored_procedure.name", function))
	}
	return name, attrs
}

// kindOf names an error as nodes do in their spans.
func kindOf(err error) string {
	code := api.CodeOf(err)
	switch {
	case code == api.CodeAmbiguous:
	case errors.As(err, new(*client.ConflictError)):
		code = api.CodeConflict
	case errors.As(err, new(*client.ConditionError)):
		code = api.CodeConditionFailed
	case errors.As(err, new(*client.TimestampUnavailableError)):
		code = api.CodeTimestampUnavailable
	case errors.As(err, new(*client.SpanUnavailableError)):
		code = api.CodeSpanUnavailable
	case code == api.CodeInternal && !errors.As(err, new(*client.InternalError)):
		return "_OTHER" // such as an error of a transaction's function
	}
	return code.Name()
}
