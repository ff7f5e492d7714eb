// Package view runs views: registered functions that read one snapshot of their keyspaces.
//
// A view that may stay in one range first runs on the latest state of that range's leaseholder. Otherwise it
// reads at a fresh timestamp, through a client inside the node. Neither way uses a sequencer or a session, so a
// call leaves no outcome, and a retry is just another run.
package view

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/redact"
	"github.com/locuskv/locus/server/internal/compute/fuel"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/hometx"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// Runner runs the views of a node. It shares neither its client nor its memory with procedures, so it delays no writer.
type Runner struct {
	*procedure.Calls
	c      procedure.Config
	store  *raftstore.Store
	peers  *kvclient.Peers
	habits procedure.Habits
}

// New returns a runner, which the caller must close. It does no I/O.
func New(c procedure.Config, s *raftstore.Store, p *kvclient.Peers) *Runner {
	return &Runner{Calls: procedure.NewCalls("views", c.Bytes), c: c, store: s, peers: p}
}

// Serve answers an admitted request for the view f: a call without a key, or that of a procedure.
func (r *Runner) Serve(ctx context.Context, req *locuspb.Request, f functions.Function) *locuspb.Response {
	growStack(0)
	if req.GetProcedure() != nil {
		if err := r.c.CheckHome(req); err != nil {
			return kvclient.ErrorResponse(err)
		}
	}
	return r.serve(ctx, req, f, nil)
}

// growStack gives a new goroutine the stack that a view needs. Growing it step by step, with deep calls on it, would take a
// seventh of the time of a small view.
//
//go:noinline
func growStack(i int) byte {
	var frame [10 << 10]byte
	return frame[i]
}

// observer is rawclient.ViewOptions.Read.
type observer = func(span keys.Span, expires hlc.Timestamp)

// Run runs a call that has passed authorize.Checker.View, and does not modify it. Unless read is nil, the view runs on
// this node, at a fresh timestamp that is not below atLeast.
//
// An error with a timestamp is the view's own failure on that state. Any other error says nothing about the data.
func (r *Runner) Run(ctx context.Context, q *locuspb.CallRequest, atLeast hlc.Timestamp, read observer) (*locuspb.CallResponse, hlc.Timestamp, error) {
	f, err := r.c.Functions.Resolve(ctx, q.Function, q.Version)
	if err != nil {
		return nil, 0, err
	}
	defer f.Release()
	resp := r.serve(ctx, &locuspb.Request{Token: uint64(atLeast), Op: &locuspb.Request_Call{Call: q}}, f, read)
	return resp.GetCall(), hlc.Timestamp(resp.Timestamp), api.FromProto(resp.Error)
}

// serve runs a call within its user's share, and returns what that user may see of the response.
func (r *Runner) serve(ctx context.Context, req *locuspb.Request, f functions.Function, read observer) (resp *locuspb.Response) {
	q := cmp.Or(req.GetProcedure(), req.GetCall())
	ctx, cancel := context.WithDeadline(ctx, procedure.DeadlineOf(req))
	defer cancel()
	c := &call{r: r, function: f.Runnable, q: &locuspb.CallRequest{
		Function: q.Function, Version: f.Version, Key: q.Key, Argument: q.Argument, Codec: q.Codec, Caller: q.Caller,
	}}
	if err := cmp.Or(r.c.Gate.Refuse(version.Views), udf.CheckCall(f.Runnable, udf.KindView, udf.Codec(q.Codec)), c.decodeHome(ctx)); err != nil {
		return kvclient.ErrorResponse(err)
	}
	if _, err := r.c.Functions.CheckRestored(ctx, f, true); err != nil { // for subscriptions and calls without a key
		return kvclient.ErrorResponse(err)
	}
	ctx, end, err := r.Begin(ctx, share.Claimant{Owner: q.Caller}, q.Argument)
	if err != nil {
		return kvclient.ErrorResponse(err)
	}
	defer end()
	if req.GetCall() != nil && req.RangeId != 0 { // another node has forwarded it
		resp = c.runAtHome(ctx, req)
	} else if read == nil {
		resp = c.tryHome(ctx, req)
	}
	if resp == nil {
		resp = c.runOnSnapshot(ctx, hlc.Timestamp(req.Token), read)
	}
	result, failure := redact.Outcome(q, resp.GetCall(), resp.Error)
	resp.Error = failure
	if result != nil {
		resp.Result = &locuspb.Response_Call{Call: result}
	}
	return resp
}

// Close cancels all calls, and waits for them.
func (r *Runner) Close() {
	r.Calls.Close()
	r.c.Client.Close()
}

// call is one call of a view. Its responses have a timestamp if they are the view's result or its own failure.
type call struct {
	r        *Runner
	q        *locuspb.CallRequest // names the version that runs
	function udf.Runnable
	home     []byte // the user key, if there is one
	left     string // why it runs on a snapshot
}

func (c *call) decodeHome(ctx context.Context) error {
	if len(c.q.Key) == 0 {
		if d := functions.Declaration(c.function); d != nil {
			c.home, _ = appdef.Home(d.Partition, c.q.Argument) // without a partition, a confined view reads none
		}
		return nil
	}
	l, err := c.r.c.Layout(ctx, c.q.Key)
	if err == nil {
		c.home, err = l.Decode(c.q.Key)
	}
	if err == nil {
		err = c.r.c.Functions.CheckHome(c.function, c.q.Key, c.q.Argument)
	}
	return err
}

// tryHome runs the view in the range of its home or, if it has none, in the only range of its only keyspace. It returns
// nil if the view needs a snapshot instead.
func (c *call) tryHome(ctx context.Context, req *locuspb.Request) (resp *locuspb.Response) {
	leaseholder := c.r.peers.Self
	if len(c.q.Key) == 0 {
		req, leaseholder = c.route(req)
	}
	habit := c.r.habits.Of(c.q)
	switch {
	case leaseholder == 0 || !habit.WorthTrying():
		return nil
	case leaseholder == c.r.peers.Self:
		resp = c.runAtHome(ctx, req)
	case fuel.Metered(ctx): // another node could not charge the user
		return nil
	default:
		if all, err := c.r.peers.Do(ctx, leaseholder, []*locuspb.Request{req}); err == nil {
			resp = all[0]
		}
	}
	if resp.GetTimestamp() == 0 {
		habit.Note(procedure.Left)
		return nil
	}
	habit.Note(procedure.Stayed)
	return resp
}

// route addresses a call without a home to the range that has its whole keyspace. The store is 0 if there is none. The
// keyspace of global indexes does not count, because most reads of partitioned tables never touch it.
func (c *call) route(req *locuspb.Request) (*locuspb.Request, ids.StoreID) {
	cluster, names := c.r.c.Functions.Map, functions.MainKeyspacesOf(c.function)
	k, known := cluster.Keyspace(names[0])
	all := message.Layout(k).All()
	p, located := cluster.Locate(all.Start)
	if len(names) > 1 || !known || !located || !p.Route.Descriptor.Span.ContainsSpan(all) {
		return nil, 0
	}
	return &locuspb.Request{
		RangeId: uint64(p.Route.Descriptor.ID), BoundsEpoch: p.Route.Descriptor.Epoch.Bounds,
		Token: req.Token, TimeoutMs: req.TimeoutMs, Traceparent: req.Traceparent, Op: &locuspb.Request_Call{Call: c.q},
	}, p.Route.Leaseholder
}

// runAtHome runs the view on the latest state of the request's range, which this node must lead (rule C19).
func (c *call) runAtHome(ctx context.Context, req *locuspb.Request) *locuspb.Response {
	home, err := raftstore.Pin(ctx, c.r.store, req)
	if err != nil {
		return c.respond(nil, 0, err)
	}
	defer home.Close()
	id, _ := keys.KeyspaceOf(home.Span().Start)
	name, layout, known := c.r.c.Functions.Map.Named(id)
	if !known || c.r.c.Names.Check(home.Span().Start, home.Timestamp()) != nil {
		return c.respond(nil, 0, raftstore.ErrLeftHome)
	}
	began := time.Now()
	result, err := c.run(ctx, hometx.NewReader(home, name, layout), ids.RangeID(req.RangeId))
	c.r.c.Loads.Spend(ids.RangeID(req.RangeId), c.q.Key, load.CallCost(time.Since(began), 0))
	return c.respond(result, home.Timestamp(), err)
}

// runOnSnapshot runs the view at a fresh timestamp of its keyspaces. Nothing is validated, so writers cannot starve it.
func (c *call) runOnSnapshot(ctx context.Context, atLeast hlc.Timestamp, read observer) *locuspb.Response {
	db, err := c.r.c.Client.DB(ctx)
	if err != nil {
		return c.respond(nil, 0, err)
	}
	c.left = "subscription"
	if read == nil {
		c.left = "another range or keyspace, a lock, or size"
	}
	var result *locuspb.CallResponse
	o := rawclient.ViewOptions{Keyspaces: functions.KeyspacesOf(c.function), Read: read}
	at, err := rawclient.Of(db).View(client.WithToken(ctx, client.Token(atLeast)), o, func(tx *client.ReadTx) (err error) {
		result, err = c.run(ctx, &snapshot{
			Reader: tx.Portable(), ahead: rawclient.Of(db).Fork(tx).Portable(), keyspaces: o.Keyspaces,
			memory: c.r.Account(share.Claimant{Owner: c.q.Caller}), known: map[[2]string][]byte{},
		}, 0)
		return err
	})
	return c.respond(result, hlc.Timestamp(at), err)
}

// run runs the function once, and records its usage and its log. in is the range of a run at home.
func (c *call) run(ctx context.Context, from txn.Reader, in ids.RangeID) (*locuspb.CallResponse, error) {
	caller := c.r.c.Principal(c.q.Caller)
	tx := fulltx.ReadOnly(from)
	began := time.Now()
	if functions.AsCaller(c.function) {
		tx = caller.Restrict(ctx, tx, c.r.c.Refetch)
	}
	info := udf.Info{Key: bytes.Clone(c.home), Timestamp: udf.Timestamp(c.r.c.Clock()), Caller: caller.Name}
	rand.Read(info.ID[:])
	p := &host.Procedure{Function: c.function, Info: info, Codec: udf.Codec(c.q.Codec), Argument: bytes.Clone(c.q.Argument)}
	p.OnAccess = c.r.c.Functions.Audit.CountRun(c.q.Caller, "view")
	out, err := p.Run(ctx, tx)
	if err != nil && ctx.Err() != nil {
		err = ctx.Err() // the interruption may have caused the error
	}
	usage := functions.Usage{RangeID: in, Fuel: out.Fuel, Time: time.Since(began), Err: err, LeftHome: c.left}
	usage.Discarded = err != nil && !procedure.IsOutcome(err)
	fuel.Charge(ctx, out.Fuel)
	c.r.c.Functions.AccountProcedure(c.q, p, usage)
	return &locuspb.CallResponse{
		Result: out.Result, Fuel: out.Fuel, Version: c.q.Version, Warnings: p.Log.Warnings(), ReadOnly: true,
	}, functions.WithLog(err, &p.Log)
}

// respond returns the response to a run. Errors of the cluster get a code which tells clients that they can simply retry.
func (c *call) respond(result *locuspb.CallResponse, at hlc.Timestamp, err error) *locuspb.Response {
	switch {
	case err == nil:
		return &locuspb.Response{Timestamp: uint64(at), Result: &locuspb.Response_Call{Call: result}}
	case procedure.IsOutcome(err):
		return &locuspb.Response{Timestamp: uint64(at), Error: api.ToProto(err)}
	case api.CodeOf(err) != api.CodeOverloaded:
		err = &api.UnavailableError{Reason: fmt.Sprintf("view %q did not finish: %s", c.q.Function, strings.TrimPrefix(err.Error(), "locus: "))}
	}
	return kvclient.ErrorResponse(err)
}
