package functions

import (
	"context"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/server/internal/compute/fuel"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// Reducer is the part of a range function that runs on the gateway (gateway.Reducer). For a map function it only has
// the version.
type Reducer struct {
	Function Function
	Warnings []string // from the steps on this node
	Owner    string   // for whom the function runs
	codec    udf.Codec
	arg      []byte
	span     *locuspb.Span

	manager *Manager
	name    string
	used    Usage // by the run on this node; its parts are counted where they run
	counted bool  // used has been added to the accounts
}

// Reducer resolves the function of a run, and refuses a function that the request can't run. The caller must call
// count and release the function.
func (f *Manager) Reducer(ctx context.Context, req *locuspb.RunRequest, version uint32) (*Reducer, error) {
	isQuery := strings.HasPrefix(req.Function, "locus.") // a query selects a table by a condition
	if req.Table == "" && !isQuery && f.mixesTables(api.SpanFromProto(req.Span)) {
		return nil, &api.InvalidArgumentError{Reason: "the span also holds the index entries and definitions of its tables; " +
			"select one table, as with --table or RangeFunc.InTable"}
	}

	fn, err := f.Resolve(ctx, req.Function, version)
	if err != nil {
		return nil, err
	}
	kind := udf.KindRange
	if req.Stream {
		kind = udf.KindMap
	}
	if err := udf.CheckCall(fn.Runnable, kind, udf.Codec(req.Codec)); err != nil {
		fn.Release()
		return nil, err
	}
	return &Reducer{Function: fn, codec: udf.Codec(req.Codec), arg: req.Argument, span: req.Span, manager: f, name: req.Function}, nil
}

// mixesTables reports whether a span in a keyspace of partitioned tables reaches beyond one table of one partition.
func (f *Manager) mixesTables(span keys.Span) bool {
	id, _ := keys.KeyspaceOf(span.Start)
	l, ok := f.Map.Layout(id)
	if !ok || l.Group.Elements == 0 || f.Map.Protected(id) == nil {
		return false
	}
	prefix := span.Prefix()
	_, _, within := tuple.Cut(prefix[min(l.HeaderLen(), len(prefix)):], 2)
	return !within
}

// Count adds the run to the accounts, the first time that it is called.
func (r *Reducer) Count(err error) {
	if r.counted {
		return
	}
	r.counted, r.used.Err = true, err
	r.manager.accounts.add(functionVersion{r.name, r.Function.Version}, &r.used)
}

func (r *Reducer) Version() uint32 { return r.Function.Version }

func (r *Reducer) Hash() string { return r.Function.Hash }

func (r *Reducer) Merge(ctx context.Context, accs [][]byte) ([]byte, uint64, error) {
	return r.run(ctx, r.Function.Runnable.Merge, accs)
}

func (r *Reducer) Result(ctx context.Context, accs [][]byte) ([]byte, uint64, error) {
	return r.run(ctx, r.Function.Runnable.Result, accs)
}

func (r *Reducer) run(ctx context.Context, step func(context.Context, udf.Codec, []byte, [][]byte) (udf.Outcome, error), accs [][]byte) ([]byte, uint64, error) {
	began, log := time.Now(), &host.Log{Context: r.manager.RunContext(ctx, r.Owner, false)}
	out, err := step(log, r.codec, r.arg, accs)
	fuel.Charge(ctx, out.Fuel)
	r.manager.Logs.Add(r.name, log, &locuspb.LoggedCall{Version: r.Function.Version, Span: r.span}, err)
	r.used.Fuel, r.used.Time = r.used.Fuel+out.Fuel, r.used.Time+time.Since(began)
	r.Warnings = warning.Merge(r.Warnings, log.Warnings()...)
	return out.Result, out.Fuel, WithLog(err, log)
}
