package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/base/traceparent"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/protocol/warning"
)

// RangeFunc is a handle to a registered function that works on all records of a span, on the nodes that hold them,
// and at one timestamp. A range function merges what it finds into one result (Run). A map function produces outputs
// from the records (Stream). Making a RangeFunc does no I/O, so it can be a package variable.
type RangeFunc[In, Out any] struct {
	name  string
	o     funcOptions
	table string
}

// NewRangeFunc returns a handle to the range or map function with the given name. Without a Codec among the options,
// argument and results are JSON.
func NewRangeFunc[In, Out any](name string, opts ...FuncOption) RangeFunc[In, Out] {
	return RangeFunc[In, Out]{name: name, o: funcOptionsOf(opts)}
}

// InTable returns a handle whose function sees only the records of one table in its span: "seats" for the table
// "tickets:seats". It sees neither other tables nor index entries and queues. A run over partitioned tables needs it.
func (f RangeFunc[In, Out]) InTable(name string) RangeFunc[In, Out] {
	f.table = name
	return f
}

// RunOption is an option of RangeFunc.Run, Do and Stream, and of DB.Query, DB.Select and DB.QueryRows: AtTimestamp, Hold,
// OnProgress, KeyOrder, OnContinuation, Continue, Explain, OnSummary or OnWarning.
type RunOption interface{ applyRun(*runOptions) }

type runOptionFunc func(*runOptions)

func (f runOptionFunc) applyRun(o *runOptions) { f(o) }

type runOptions struct {
	at             Timestamp
	progress       func(Progress)
	keyOrder       bool
	hold           HoldOption
	from           Continuation
	onContinuation func(Continuation)
	explain        bool
	plan           func(Plan)
	account        func([]RangeAccount)
	summary        summaryOption
	warn           OnWarning
	warned         []string
}

// warnOnce reports the warnings that earlier responses of the run did not have.
func (o *runOptions) warnOnce(function string, warnings []string) {
	before := len(o.warned)
	o.warned = warning.Merge(o.warned, warnings...)
	o.warn.report("function "+function, o.warned[before:]...)
}

func (t TimestampOption) applyRun(o *runOptions) { o.at = t.at }

// Progress says how far a run is.
type Progress struct {
	RangesDone, RangesTotal uint64
	Records, Bytes          uint64 // read by the function so far
	Fuel                    uint64 // instructions that the function has used
}

// OnProgress calls f from time to time with the progress of the run; for a stream, with that of the outputs yielded
// so far. f runs on the goroutine of Run, or of the loop over Stream. After a failure of a node, the counts may be
// lower than in the call before.
func OnProgress(f func(Progress)) RunOption {
	return runOptionFunc(func(o *runOptions) { o.progress = f })
}

// KeyOrder makes Stream yield outputs in the order of the keys that they come from, instead of as soon as they are
// available. In a hash-partitioned keyspace this is the order of a scan, by bucket. Ranges whose turn has not come
// produce one page of outputs and wait, so the stream is about as fast as one range at a time.
func KeyOrder() RunOption { return runOptionFunc(func(o *runOptions) { o.keyOrder = true }) }

// Run runs the function over a span and returns its result. By default it sees every write to the span that was
// acknowledged before Run began; with AtTimestamp it sees the data as of that timestamp. The function changes
// nothing.
//
// If the node that coordinates the run fails, another node continues from the last reported Continuation, at the same
// timestamp and with the same version of the function. Finished work is not repeated. If ctx has no deadline, there is
// no time limit, but Run fails if there is no progress for 30 s.
//
// Errors are *SpanUnavailableError, *TimestampUnavailableError, *FunctionError, *FunctionNotFoundError, *FuelError,
// *PermissionError, *ResultError, and that of ctx.
func (f RangeFunc[In, Out]) Run(ctx context.Context, span Span, in In, opts ...RunOption) (Out, error) {
	r, err := f.do(ctx, span, in, true, opts)
	return r.Value, err
}

// Do is Run, but also returns the timestamp that was read, the fuel used and the version. The timestamp is at or
// above every write that was acknowledged before. Getting it can cost a write to the Raft log, which Run avoids if a
// single range holds the whole span: it then reads that range's newest data.
func (f RangeFunc[In, Out]) Do(ctx context.Context, span Span, in In, opts ...RunOption) (Result[Out], error) {
	return f.do(ctx, span, in, false, opts)
}

// do implements Run and Do. newest says that the caller does not need the timestamp.
func (f RangeFunc[In, Out]) do(ctx context.Context, span Span, in In, newest bool, opts []RunOption) (Result[Out], error) {
	var zero Result[Out]
	argument, err := encode(f.o.codec, in)
	if err != nil {
		return zero, err
	}
	if span.ks == nil {
		return zero, errNoKeyspace
	}
	var run runResult
	err = span.ks.withLayout(ctx, func(l *keys.Layout) error {
		req, global, err := f.request(l, span, argument)
		if err != nil {
			return err
		}
		req.Newest = newest
		if run, err = runRange(ctx, span.ks, req, global, span.runOptions(opts)); err != nil {
			span.ks.invalidateLayout(err)
		}
		return public(err, span.ks)
	})
	if err != nil {
		return zero, err
	}
	r := Result[Out]{Timestamp: Timestamp(run.last.GetTimestamp()), Fuel: run.fuel, Version: run.last.GetVersion()}
	r.Value, err = decode[Out](f.o.codec, run.last.GetResult())
	return r, err
}

var errNoKeyspace = &InvalidArgumentError{Reason: "the span has no keyspace"}

// request makes the request for a run, and returns the span in global keys.
func (f RangeFunc[In, Out]) request(l *keys.Layout, span Span, argument []byte) (*locuspb.RunRequest, keys.Span, error) {
	global, err := span.in(l)
	return &locuspb.RunRequest{
		Function: f.name, Version: f.o.version, Argument: argument, Codec: wireCodecs[f.o.codec],
		Span: &locuspb.Span{Start: global.Start, End: global.End}, Table: f.table,
	}, global, err
}

// runResult is the last response of a run, and the fuel that was used.
type runResult struct {
	last *locuspb.RunResponse
	fuel uint64
}

// runStallTimeout is how long a run is continued on other nodes without any progress.
const runStallTimeout = 30 * time.Second

func runOptionsOf(opts []RunOption) runOptions { return *applyAll(opts, RunOption.applyRun) }

// runRange runs a range function to its end.
func runRange(ctx context.Context, ks *Keyspace, req *locuspb.RunRequest, span keys.Span, opts []RunOption) (r runResult, err error) {
	o := runOptionsOf(opts)
	err = runWithFailover(ctx, ks, req, span, o, func(m *locuspb.RunResponse) bool {
		if m.Progress != nil {
			r.fuel = m.Progress.Fuel
		}
		r.last = m
		return true
	})
	return r, err
}

// runWithFailover runs a function over a span. It uses one node after another as the gateway until the run is done.
// It passes each response to take, and stops when take returns false.
func runWithFailover(ctx context.Context, ks *Keyspace, req *locuspb.RunRequest, span keys.Span, o runOptions, take func(*locuspb.RunResponse) bool) (err error) {
	db := ks.db
	name, function := message.RunOperation(req)
	ctx, trace := db.startTrace(ctx, name, ks, function)
	defer func() { trace.end(err) }()
	if err := cmp.Or(checkFunction(req.Function), checkArgument(req.Function, req.Argument)); err != nil {
		return err
	}
	if span.Empty() {
		return &InvalidArgumentError{Reason: "the span is empty"}
	}
	if req.Table != "" { // an earlier release would pass all keys to the function
		if err := db.needVersion(ctx, version.Apps, "running a function on a table"); err != nil {
			return err
		}
	}
	if len(o.from) > 0 {
		at, ok := api.ContinuationTimestamp(o.from)
		if !ok {
			return &ContinuationError{Reason: "it is not a valid continuation token"}
		}
		if o.at != 0 && o.at != Timestamp(at) {
			return &ContinuationError{Reason: fmt.Sprintf("it is for timestamp %s, not %s", at, o.at)}
		}
		o.at, req.Continuation = Timestamp(at), o.from
	}
	at, held, err := db.hold(ctx, o.at, span, o.hold, "function "+req.Function)
	if err != nil {
		return err
	}
	defer func() { _ = held.release(ctx) }()
	req.Timestamp = uint64(at)
	req.Token = max(uint64(db.Token()), uint64(tokenOf(ctx)))
	req.Explain, req.Traceparent = o.explain, traceparent.From(ctx)
	req.Newest = req.Newest && o.onContinuation == nil // a continuation contains the timestamp
	take = withCallbacks(req, o, take)
	open := func(ctx context.Context, c service) (grpc.ServerStreamingClient[locuspb.RunResponse], error) {
		return c.Run(ctx, req)
	}
	var best furthest
	return db.failOver(ctx, func(addr string, progressed func()) (again bool, err error) {
		if at, ok := ctx.Deadline(); ok {
			req.TimeoutMs = max(time.Until(at).Milliseconds(), 1)
		}
		if err := api.CheckMessage(req); err != nil {
			return false, err
		}
		resumable := true
		err = streamFrom(ctx, db, addr, open, func(m *locuspb.RunResponse) bool {
			if best.advance(m) {
				progressed()
			}
			resumable = resumable && !(m.Restricted && len(m.Outputs) > 0)
			return take(m)
		}, func() bool { return resumable })
		return resumable, err
	})
}

// failOver makes an attempt with one node after another, until one succeeds or says that there can be no other. It gives up when
// no attempt has told of progress for runStallTimeout.
func (db *DB) failOver(ctx context.Context, attempt func(addr string, progressed func()) (again bool, err error)) error {
	defer db.findSlowNodes(time.Now())
	stallDeadline := time.Now().Add(runStallTimeout)
	for first := true; ; first = false {
		var limited *RateLimitError // the refusal with the shortest wait
		for _, addr := range db.nodes.order() {
			if first && db.conns.ConnectHangs(ctx, addr) { // the next round waits for it, if no other node answers
				continue
			}
			again, err := attempt(addr, func() { stallDeadline = time.Now().Add(runStallTimeout) })
			if err == nil {
				return nil
			}
			if ctx.Err() != nil {
				return endError(ctx, err)
			}
			if !again || !retryable(err) || db.future(err) || time.Now().After(stallDeadline) {
				return err
			}
			traceRetry(ctx, time.Now(), api.CodeOf(err))
			if e, ok := errors.AsType[*RateLimitError](err); ok && (limited == nil || e.RetryAfter < limited.RetryAfter) {
				limited = e
			}
		}
		pause := roundPause
		if limited != nil {
			if pause = limited.RetryAfter; pause >= min(budget(ctx, unlimited), time.Until(stallDeadline)) {
				return limited
			}
		}
		select {
		case <-ctx.Done():
			return transport.ContextError(ctx)
		case <-db.life.ctx.Done():
			return ErrClosed
		case <-time.After(pause):
		}
	}
}

// withCallbacks wraps take with the callbacks of the run's options. It reports the plan and the progress before take,
// and the continuation after it, once take has yielded the outputs that precede it. It also stores the continuation
// in req, for the next gateway.
func withCallbacks(req *locuspb.RunRequest, o runOptions, take func(*locuspb.RunResponse) bool) func(*locuspb.RunResponse) bool {
	return func(m *locuspb.RunResponse) bool {
		if m.Plan != nil && o.plan != nil {
			o.plan(planOf(m.Plan))
			o.plan = nil // report only one plan, even if another gateway takes over
		}
		if p := m.Progress; p != nil && o.progress != nil {
			o.progress(Progress{p.RangesDone, p.RangesTotal, p.Records, p.Bytes, p.Fuel})
		}
		o.warnOnce(req.Function, m.Warnings)
		if !take(m) {
			return false
		}
		if len(m.Continuation) > 0 {
			req.Continuation = m.Continuation
			if o.onContinuation != nil {
				o.onContinuation(m.Continuation)
			}
		}
		if m.Done && o.account != nil {
			o.account(accountOf(m.Account))
		}
		return true
	}
}

// furthest is the most progress that any gateway of a run has reported. Comparing with it shows a run in which all
// gateways fail at the same place, however much each of them did.
type furthest struct{ ranges, records uint64 }

// advance records the progress in a response; it returns true if there is more than before.
func (a *furthest) advance(m *locuspb.RunResponse) bool {
	now := furthest{m.GetProgress().GetRangesDone(), m.GetProgress().GetRecords()}
	if now.ranges <= a.ranges && now.records <= a.records && m.Covered == nil {
		return false
	}
	a.ranges, a.records = max(a.ranges, now.ranges), max(a.records, now.records)
	return true
}

// runResponse is a response of the node that coordinates a run.
type runResponse[M any] interface {
	*M
	GetError() *locuspb.Error
	GetDone() bool
}

// streamFrom lets one node coordinate a run, until the run is done or take returns false. It reads the next response only after
// take has returned, so a slow consumer slows down the nodes. resumable says whether another node could take over.
func streamFrom[M any, R runResponse[M]](
	ctx context.Context, db *DB, addr string, open func(context.Context, service) (grpc.ServerStreamingClient[M], error), take func(R) bool,
	resumable func() bool,
) error {
	cc, err := db.conns.Connect(ctx, addr)
	if err != nil {
		return err
	}
	var watch sync.WaitGroup
	defer watch.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s, err := open(ctx, serviceOf(cc))
	if err != nil {
		return api.FromStatus(err)
	}
	var heard, movable atomic.Bool
	lastResort := db.nodes.isSilent(addr) // such a node gets its full time, so that a run ends with a gateway's own error
	watch.Go(func() { cancel(db.gatewayFailed(ctx, addr, &heard, &movable)) })
	for {
		movable.Store(!lastResort && resumable())
		m, err := s.Recv()
		heard.Store(true)
		movable.Store(false)
		switch {
		case err != nil && context.Cause(ctx) == errCutOff:
			return &UnavailableError{Reason: "the node " + addr + " is cut off from the other nodes"}
		case err != nil && context.Cause(ctx) == errSilent:
			return &UnavailableError{Reason: "the node " + addr + " became unresponsive in the middle of a run"}
		case errors.Is(err, io.EOF):
			return &UnavailableError{Reason: "the node " + addr + " ended a run before it was done"}
		case err != nil:
			return api.FromStatus(err)
		case R(m).GetError() != nil:
			return api.FromProto(R(m).GetError())
		}
		if !take(m) || R(m).GetDone() {
			return nil
		}
	}
}

// gatewayCheckInterval is how long a gateway may send nothing about a run before the client checks that it still
// answers.
const gatewayCheckInterval = time.Second

var (
	errSilent = errors.New("the gateway does not answer")
	errCutOff = errors.New("the gateway is cut off from the other nodes")
)

// gatewayFailed watches the gateway of a run (rule L31). It returns errSilent if the node does not answer any more,
// errCutOff if the run is movable and the cluster has lost the node, and nil when ctx ends. A run may send nothing for
// a long time, and gRPC takes 15 s to notice that a node has lost its power or its network.
func (db *DB) gatewayFailed(ctx context.Context, addr string, heard, movable *atomic.Bool) error {
	for range retry.Ticks(ctx, gatewayCheckInterval) {
		if heard.Swap(false) {
			continue
		}
		_, err := callOne(ctx, db, addr, true, askRoutes)
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			return errSilent
		}
		if movable.Load() && db.missedByOthers(ctx, addr) && movable.Load() && !heard.Load() {
			db.nodes.markSilent(addr)
			return errCutOff
		}
	}
	return nil
}

// missedByOthers asks another node whether the placement driver misses the heartbeats of the node at an address.
func (db *DB) missedByOthers(ctx context.Context, addr string) bool {
	others := slices.DeleteFunc(db.nodes.stores(), func(s storeAddress) bool { return s.addr == addr || s.silent })
	if len(others) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayCheckInterval)
	defer cancel()
	m, _ := callOne(ctx, db, others[rand.IntN(len(others))].addr, true, askRoutes) // the next check may ask another one
	there := slices.DeleteFunc(m.GetNodes(), func(n *locuspb.NodeInfo) bool { return n.GetAddress() != addr })
	return len(there) > 0 && !slices.ContainsFunc(there, func(n *locuspb.NodeInfo) bool { return n.State == "up" || n.State == "" })
}
