package functions

import (
	"context"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/internal/fuel"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// Reducer is the part of a range function that runs on the gateway (gateway.Reducer). For a map function it only has
// the version.
type Reducer struct {
	Function Function
	codec    udf.Codec
	arg      []byte
	span     *locuspb.Span

	accounts *accounts
	logs     *Logs
	name     string
	used     Usage // by the run on this node; its parts are counted where they run
	counted  bool  // used has been added to the accounts
}

// Reducer resolves the function of a run, and refuses a function that the request can't run. The caller must call
// count and release the function.
func (f *Manager) Reducer(ctx context.Context, req *locuspb.RunRequest, version uint32) (*Reducer, error) {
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
	return &Reducer{Function: fn, codec: udf.Codec(req.Codec), arg: req.Argument, span: req.Span, accounts: f.accounts, logs: &f.Logs, name: req.Function}, nil
}

// Count adds the run to the accounts, the first time that it is called.
func (r *Reducer) Count(err error) {
	if r.counted {
		return
	}
	r.counted, r.used.Err = true, err
	r.accounts.add(functionVersion{r.name, r.Function.Version}, &r.used)
}

func (r *Reducer) Version() uint32 { return r.Function.Version }

func (r *Reducer) Hash() string { return r.Function.Hash }

func (r *Reducer) Merge(ctx context.Context, accs [][]byte) ([]byte, uint64, error) {
	began, log := time.Now(), &host.Log{Context: ctx}
	out, err := r.Function.Runnable.Merge(log, r.codec, r.arg, accs)
	fuel.Charge(ctx, out.Fuel)
	r.logs.Add(r.name, log, &locuspb.LoggedCall{Version: r.Function.Version, Span: r.span}, err)
	r.used.Fuel, r.used.Time = r.used.Fuel+out.Fuel, r.used.Time+time.Since(began)
	return out.Result, out.Fuel, WithLog(err, log)
}

func (r *Reducer) Result(ctx context.Context, accs [][]byte) ([]byte, uint64, error) {
	began, log := time.Now(), &host.Log{Context: ctx}
	out, err := r.Function.Runnable.Result(log, r.codec, r.arg, accs)
	fuel.Charge(ctx, out.Fuel)
	r.logs.Add(r.name, log, &locuspb.LoggedCall{Version: r.Function.Version, Span: r.span}, err)
	r.used.Fuel, r.used.Time = r.used.Fuel+out.Fuel, r.used.Time+time.Since(began)
	return out.Result, out.Fuel, WithLog(err, log)
}
