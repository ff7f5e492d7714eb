// Package view runs views: registered functions that read one snapshot of their keyspaces.
//
// A view that may stay in one range first runs on the latest state of that range's leaseholder (home.go). Otherwise it
// reads at a fresh timestamp, through a client inside the node (run.go). Neither way uses a sequencer or a session, so a
// call leaves no outcome, and a retry is just another run.
package view

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/auth/redact"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/hometx"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/internal/compute/runmemory"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf"
)

// Runner runs the views of a node. It shares neither its client nor its memory with procedures, so it delays no writer.
type Runner struct {
	c           procedure.Config
	store       *raftstore.Store
	peers       *kvclient.Peers
	calls, data *share.Pool
	habits      hometx.Habits
	running     sync.WaitGroup
	mu          sync.Mutex // keeps running from growing once life has ended
	life        context.Context
	stop        context.CancelFunc
}

// New returns a runner, which the caller must close. It does no I/O.
func New(c procedure.Config, s *raftstore.Store, p *kvclient.Peers) *Runner {
	r := &Runner{c: c, store: s, peers: p}
	r.calls, r.data = runmemory.NewPool("bytes of running views", c.Bytes/4), runmemory.NewPool("bytes of the records of views", c.Bytes*3/4)
	r.life, r.stop = context.WithCancel(context.Background())
	return r
}

// Usage returns the use of the memory for views.
func (r *Runner) Usage() []share.Usage { return []share.Usage{r.calls.Usage(), r.data.Usage()} }

// Serve answers an admitted request for the view f: a call without a key, or that of a procedure.
func (r *Runner) Serve(ctx context.Context, req *locuspb.Request, f functions.Function) *locuspb.Response {
	if req.GetProcedure() != nil {
		if err := r.c.CheckHome(req); err != nil {
			return kvclient.ErrorResponse(err)
		}
	}
	return r.admit(ctx, cmp.Or(req.GetProcedure(), req.GetCall()), f, procedure.DeadlineOf(req), func(ctx context.Context, c *call) *locuspb.Response {
		if req.GetCall() != nil && req.RangeId != 0 { // another node has forwarded it
			return c.runAtHome(ctx, req)
		}
		if resp := c.tryHome(ctx, req); resp != nil {
			return resp
		}
		return c.runOnSnapshot(ctx, hlc.Timestamp(req.Token), nil)
	})
}

// Run runs a view on this node, at a fresh timestamp that is not below atLeast. The call must have passed
// authorize.Checker.View, and is not modified. read may be nil, and is described at rawclient.ViewOptions.
//
// An error with a timestamp is the view's own failure on that state. Any other error says nothing about the data.
func (r *Runner) Run(
	ctx context.Context, q *locuspb.CallRequest, atLeast hlc.Timestamp, read func(span keys.Span, expires hlc.Timestamp),
) (*locuspb.CallResponse, hlc.Timestamp, error) {
	f, err := r.c.Functions.Resolve(ctx, q.Function, q.Version)
	if err != nil {
		return nil, 0, err
	}
	defer f.Release()
	resp := r.admit(ctx, q, f, time.Now().Add(procedure.MaxDuration), func(ctx context.Context, c *call) *locuspb.Response {
		return c.runOnSnapshot(ctx, atLeast, read)
	})
	return resp.GetCall(), hlc.Timestamp(resp.Timestamp), api.FromProto(resp.Error)
}

// admit checks a call, lets execute run it within its user's share, and returns what the caller may see of the response.
func (r *Runner) admit(
	ctx context.Context, q *locuspb.CallRequest, f functions.Function, deadline time.Time, execute func(context.Context, *call) *locuspb.Response,
) *locuspb.Response {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	defer context.AfterFunc(r.life, cancel)()
	c := &call{r: r, function: f.Runnable, q: &locuspb.CallRequest{
		Function: q.Function, Version: f.Version, Key: q.Key, Argument: q.Argument, Codec: q.Codec, Caller: q.Caller,
	}}
	if c.by = authorize.ClaimantOf(ctx); c.by.Owner != q.Caller {
		c.by = share.Claimant{Owner: q.Caller}
	}
	size := min(runmemory.CallBytes+int64(len(q.Argument)), r.c.Bytes/4)
	err := cmp.Or(r.c.Gate.Refuse(version.Views), udf.CheckCall(f.Runnable, udf.KindView, udf.Codec(q.Codec)), c.decodeHome(ctx))
	if err == nil {
		err = r.enter(c.by, size)
	}
	if err != nil {
		return kvclient.ErrorResponse(err)
	}
	defer r.running.Done()
	defer r.calls.Give(c.by.Owner, size)
	resp := execute(ctx, c)
	result, failure := redact.Outcome(q, resp.GetCall(), resp.Error)
	if resp.Error = failure; result != nil {
		resp.Result = &locuspb.Response_Call{Call: result}
	}
	return resp
}

// enter counts a call and its bytes, unless the runner is full or closed.
func (r *Runner) enter(by share.Claimant, size int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.life.Err() != nil {
		return &api.UnavailableError{Reason: "the node is stopping"}
	}
	err := r.calls.Take(by, size)
	if err == nil {
		r.running.Add(1)
	}
	return err
}

// Close cancels all calls, and waits for them.
func (r *Runner) Close() {
	r.mu.Lock()
	r.stop()
	r.mu.Unlock()
	r.running.Wait()
	r.c.Client.Close()
}
