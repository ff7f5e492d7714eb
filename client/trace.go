package client

import (
	"context"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/traceparent"
	"github.com/locuskv/locus/internal/protocol/message"
)

// Tracer is called at the start of each read, write, call, transaction and query. Watches, bulk writers and
// administrative calls are not traced. Package otellocus implements it with OpenTelemetry.
//
// It returns a context derived from ctx. The operations that this one consists of, such as the commit of a transaction, are
// started with that context. A Tracer and the functions that it returns must be safe for concurrent use.
type Tracer func(ctx context.Context, op TracedOperation) (context.Context, Trace)

// TracedOperation describes an operation to a Tracer. It has no keys, values or arguments.
type TracedOperation struct {
	// Name is get, get_many, scan, put, delete, write, call, procedure, transact, commit, view, run, query, pipeline or
	// task. Later releases may add names.
	Name     string
	Keyspace string // empty if the operation is not limited to one
	Function string // empty if it calls none
}

// Trace follows one operation. All fields are optional.
type Trace struct {
	// Traceparent is sent with the operation's requests, and makes the nodes' spans children of the caller's. It has the
	// format of that header in W3C Trace Context, and is ignored if it is malformed.
	Traceparent string
	// Retry reports that a request was sent again, or that a transaction runs again. reason names the error of the previous
	// attempt, such as "not_leaseholder" or "conflict". It is called before End, possibly long after at. Of one request,
	// only the first 32 retries are reported.
	Retry func(at time.Time, reason string)
	// End is called once, with the error of the operation. A get that finds no record has none.
	End func(err error)
}

type traceKey struct{}

// startTrace starts to trace an operation. The trace is nil if the DB has no Tracer.
func (db *DB) startTrace(ctx context.Context, name string, ks *Keyspace, function string) (context.Context, *Trace) {
	if db.o.Tracer == nil {
		return ctx, nil
	}
	op := TracedOperation{Name: name, Function: function}
	if ks != nil {
		op.Keyspace = ks.name
	}
	ctx, trace := db.o.Tracer(ctx, op)
	return context.WithValue(traceparent.With(ctx, trace.Traceparent), traceKey{}, &trace), &trace
}

// traceRequest is startTrace for an operation that consists of one request.
func (db *DB) traceRequest(ctx context.Context, ks *Keyspace, req *locuspb.Request) (context.Context, *Trace) {
	if db.o.Tracer == nil {
		return ctx, nil
	}
	name, function := message.Operation(req)
	return db.startTrace(ctx, name, ks, function)
}

func (t *Trace) end(err error) {
	if t != nil && t.End != nil {
		t.End(err)
	}
}

// traceRetry reports a retry to the trace of the operation that ctx belongs to, if any.
func traceRetry(ctx context.Context, at time.Time, reason api.Code) {
	if t, _ := ctx.Value(traceKey{}).(*Trace); t != nil && t.Retry != nil {
		t.Retry(at, reason.Name())
	}
}
