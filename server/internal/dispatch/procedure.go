package dispatch

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf"
)

// procedure admits the call of a procedure or a view at its home, and passes it to its runner. Its timeline is in ctx.
func (d *Dispatcher) procedure(ctx context.Context, req *locuspb.Request, finish func(*locuspb.Response)) {
	call, tl := req.GetProcedure(), timeline.From(ctx)
	var held functions.Function
	end := func(resp *locuspb.Response) {
		held.Release()
		finish(resp)
	}
	d.admit(ctx, tl, end, func(ctx context.Context, wait bool) (ready bool, err error) {
		switch err = d.c.Gate.Refuse(version.Procedures); {
		case err != nil:
		case req.Session == nil:
			err = errNoSession
		case call.Optimistic:
			err = &api.InvalidArgumentError{Reason: "the call of a procedure cannot be optimistic"}
		default:
			held, ready, err = d.admitCall(ctx, req, call, wait)
		}
		return ready, err
	}, func() {
		if held.Runnable.Kind() == udf.KindView {
			tl.Enter(timeline.Function)
			go func() { end(d.c.Views(ctx, req, held)) }() // bounded by the stream's limit of requests
		} else if err := d.c.Procedures.Start(ctx, req, held, end); err != nil {
			end(kvclient.ErrorResponse(err))
		}
	})
}
