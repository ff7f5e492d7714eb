package functions

import (
	"context"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/callctx"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/compute/fuel"
)

// Callers holds the contexts of the optimistic calls under way, by their requests, because the store passes no context
// from the dispatcher to the evaluator. Such a call can run for seconds, so it ends when its caller has gone, and when
// the node stops, which ends all streams. Other calls on a key end soon by themselves.
//
// The timeout of a request is that of one attempt of the client. It does not end a running call, whose work would be
// lost. But a call that has waited for longer does not begin.
//
// It also holds the contexts of calls whose fuel is metered.
//
// The dispatcher adds a call before the store gets it, and removes it when it is answered.
type Callers struct {
	calls sync.Map // *locuspb.CallRequest to caller
}

type caller struct {
	ctx context.Context
	// begin is the time until which the call may begin.
	begin time.Time
}

// Add keeps the context of a call that has just arrived, with the request's timeout. done must be called when the call
// is answered.
func (c *Callers) Add(ctx context.Context, call *locuspb.CallRequest, timeout time.Duration) (done func()) {
	if !call.GetOptimistic() && !fuel.Metered(ctx) {
		return func() {}
	}
	c.calls.Store(call, caller{ctx, time.Now().Add(timeout)})
	return func() { c.calls.Delete(call) }
}

// contextOf returns the context for a call that is about to start. It is already done if the call must not start.
func (c *Callers) contextOf(call *locuspb.CallRequest) context.Context {
	if !call.GetOptimistic() {
		return context.Background()
	}
	v, ok := c.calls.Load(call)
	if !ok {
		return context.Background()
	}
	from := v.(caller)
	if time.Now().After(from.begin) {
		ctx, cancel := context.WithCancel(from.ctx)
		cancel()
		return ctx
	}
	return from.ctx
}

// charge passes the fuel of one execution of a call to its caller's meter.
func (c *Callers) charge(call *locuspb.CallRequest, used uint64) {
	if used == 0 {
		return
	}
	if v, ok := c.calls.Load(call); ok {
		fuel.Charge(v.(caller).ctx, used)
	}
}

// RunContext returns the context in which a function runs for an owner. Every run needs one, because it selects the
// instance of a guest.
func (f *Manager) RunContext(ctx context.Context, owner string, dryRun bool) context.Context {
	return callctx.With(ctx, &callctx.Call{
		User: share.UserBehind(owner), DryRun: dryRun, Secret: f.Secret,
		PlainCursors: f.Gate.Version() < version.SafeDefaults,
	})
}
