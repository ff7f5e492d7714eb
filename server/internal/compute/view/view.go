// Package view runs views: registered functions that read one snapshot of their keyspaces.
//
// A call takes the first of three paths on which it can finish. All give the same outcome (rule T29).
//
//  1. On a worker of its range's leaseholder, it runs to its end on the latest state of that range, with the limits of a
//     procedure at home (worker.go, queue.go). A caller in this process may take the place of an idle worker.
//  2. On a goroutine of its own, it runs on that state with the full limits of a view. Native views begin here.
//  3. On that goroutine, it reads at a fresh timestamp, through a client inside the node (snapshot.go).
//
// No path uses a sequencer or a session, so a call leaves no outcome, and a retry is just another run.
package view

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/timeline"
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
	"github.com/locuskv/locus/server/internal/observe/tracing"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// Runner runs the views of a node. It shares neither its client nor its memory with procedures, so it delays no writer.
type Runner struct {
	*procedure.Calls
	c     procedure.Config
	store *raftstore.Store
	peers *kvclient.Peers
	// habits says which views stay in their range, and workerHabits which also finish quickly on a worker.
	habits, workerHabits procedure.Habits
	queue                *queue
	workers              sync.WaitGroup
}

// New returns a runner with a worker for each processor. The caller must close it.
func New(c procedure.Config, s *raftstore.Store, p *kvclient.Peers) *Runner {
	r := &Runner{Calls: procedure.NewCalls("views", c.Bytes), c: c, store: s, peers: p, queue: newQueue()}
	for range runtime.GOMAXPROCS(0) {
		r.workers.Go(func() { new(worker).work(r.queue) })
	}
	return r
}

// Start begins an admitted request for the view f: a call without a key, or that of a procedure. It calls done once,
// and never waits. If the caller lends its goroutine, Start may run the view on it, within the limits of a worker.
func (r *Runner) Start(
	ctx context.Context, req *locuspb.Request, f functions.Function, tracked *tracing.Request, done func(*locuspb.Response),
) {
	tracked.Timeline().Enter(timeline.Function)
	c, err := r.newCall(ctx, req, f)
	if err != nil {
		done(kvclient.ErrorResponse(err))
		return
	}

	c.tracked, c.done = tracked, done
	if !c.tryWorker() {
		go c.continueAlone() // bounded by the stream's limit of requests
	}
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

	c, err := r.newCall(ctx, &locuspb.Request{Token: uint64(atLeast), Op: &locuspb.Request_Call{Call: q}}, f)
	if err != nil {
		return nil, 0, err
	}
	resp := c.runAlone(read)
	return resp.GetCall(), hlc.Timestamp(resp.Timestamp), api.FromProto(resp.Error)
}

// Usage returns the use of the limits on waiting and running views.
func (r *Runner) Usage() []share.Usage { return append(r.Calls.Usage(), r.queue.usage()) }

// Close refuses the calls that wait for a worker, cancels those on goroutines of their own, and waits for all that run.
func (r *Runner) Close() {
	for _, c := range r.queue.close() {
		c.done(kvclient.ErrorResponse(procedure.ErrStopping))
	}
	r.workers.Wait()
	r.Calls.Close()
	r.c.Client.Close()
}

// call is one call of a view, with all its runs. Its responses have a timestamp if they are the view's result or its own
// failure.
type call struct {
	r        *Runner
	ctx      context.Context // of the request; it waits in the queue with the call
	req      *locuspb.Request
	q        *locuspb.CallRequest // names the version that runs
	function functions.Function
	home     []byte // the user key, if there is one
	deadline time.Time
	tracked  *tracing.Request // may be nil
	done     func(*locuspb.Response)

	took time.Duration // by the latest run
	left string        // why it runs on a snapshot

	// These are for the try on a worker.
	habit     *procedure.Habit
	confirmed raftstore.Confirmed
	// halfway is set by the first of two events: leadership is confirmed, and raftstore.Confirm returns. The goroutine
	// of the second goes on with the call.
	halfway  atomic.Bool
	onWorker bool              // the worker is running the view
	leftHome bool              // the view has read outside its range there
	response *locuspb.Response // waits for the end of the round
}

// newCall checks a request, and finds its home.
func (r *Runner) newCall(ctx context.Context, req *locuspb.Request, f functions.Function) (*call, error) {
	c := &call{r: r, ctx: ctx, req: req, q: req.GetProcedure(), function: f, deadline: procedure.DeadlineOf(req)}
	if q := req.GetCall(); q != nil {
		// This is the call that may be forwarded. It is not restricted, because this node redacts the response.
		c.q = &locuspb.CallRequest{
			Function: q.Function, Version: f.Version, Key: q.Key, Argument: q.Argument, Codec: q.Codec, Caller: q.Caller,
		}
	} else if err := r.c.CheckHome(req); err != nil {
		return nil, err
	}

	return c, cmp.Or(
		r.c.Gate.Refuse(version.Views),
		udf.CheckCall(f.Runnable, udf.KindView, udf.Codec(c.q.Codec)),
		c.decodeHome())
}

func (c *call) decodeHome() error {
	if len(c.q.Key) == 0 {
		if d := functions.Declaration(c.function.Runnable); d != nil {
			c.home, _ = appdef.Home(d.Partition, c.q.Argument) // without a partition, a confined view reads none
		}
		return nil
	}

	l, err := c.r.c.Layout(c.ctx, c.q.Key)
	if err != nil {
		return err
	}
	if c.home, err = l.Decode(c.q.Key); err != nil {
		return err
	}
	return c.r.c.Functions.CheckHome(c.function.Runnable, c.q.Key, c.q.Argument)
}

func (c *call) claimant() share.Claimant { return share.Claimant{Owner: c.q.Caller} }

// continueAlone answers the call on a new goroutine.
func (c *call) continueAlone() {
	growStack(0)
	c.ctx = c.tracked.Context(c.ctx) // only requests to other ranges need the timeline, and the tracker cannot reuse it then
	c.done(c.runAlone(nil))
}

// growStack gives a new goroutine the stack that a view needs. Growing it step by step, with deep calls on it, would take a
// seventh of the time of a small view.
//
//go:noinline
func growStack(i int) byte {
	var frame [10 << 10]byte
	return frame[i]
}

// runAlone runs the call on a goroutine that may wait, within its user's share of memory.
func (c *call) runAlone(read observer) *locuspb.Response {
	ctx, cancel := context.WithDeadline(c.ctx, c.deadline)
	defer cancel()
	if caller := rawclient.CallerOf(ctx).Context; caller != nil {
		defer context.AfterFunc(caller, cancel)()
	}

	// The dispatcher has not checked this for subscriptions and calls without a key.
	if _, err := c.r.c.Functions.CheckRestored(ctx, c.function, true); err != nil {
		return kvclient.ErrorResponse(err)
	}
	ctx, end, err := c.r.Begin(ctx, c.claimant(), c.q.Argument)
	if err != nil {
		return kvclient.ErrorResponse(err)
	}
	defer end()

	var resp *locuspb.Response
	if c.forwarded() {
		resp = c.runAtHome(ctx, c.req) // if the view leaves, the sender runs it on a snapshot
	} else if read == nil && !c.leftHome {
		resp = c.tryHome(ctx)
	}
	if resp == nil {
		resp = c.runOnSnapshot(ctx, read)
	}
	return c.redact(resp)
}

// forwarded reports whether another node has passed the call to this one in tryHome.
func (c *call) forwarded() bool { return c.req.GetCall() != nil && c.req.RangeId != 0 }

// tryHome runs the view on the leaseholder of its range. It returns nil if the view needs a snapshot instead.
func (c *call) tryHome(ctx context.Context) (resp *locuspb.Response) {
	req, leaseholder := c.route()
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

// route addresses the call to the range of its home or, if it has none, to the range that has its whole keyspace. The store
// is 0 if there is no such range. The keyspace of global indexes does not count, because most reads of partitioned tables
// never touch it.
func (c *call) route() (*locuspb.Request, ids.StoreID) {
	if len(c.q.Key) > 0 || c.forwarded() {
		return c.req, c.r.peers.Self
	}

	cluster := c.r.c.Functions.Map
	names := functions.MainKeyspacesOf(c.function.Runnable)
	k, known := cluster.Keyspace(names[0])
	all := message.Layout(k).All()
	p, located := cluster.Locate(all.Start)
	if len(names) > 1 || !known || !located || !p.Route.Descriptor.Span.ContainsSpan(all) {
		return nil, 0
	}
	return &locuspb.Request{
		RangeId: uint64(p.Route.Descriptor.ID), BoundsEpoch: p.Route.Descriptor.Epoch.Bounds,
		Token: c.req.Token, TimeoutMs: c.req.TimeoutMs, Traceparent: c.req.Traceparent, Witness: c.req.Witness,
		Op: &locuspb.Request_Call{Call: c.q},
	}, p.Route.Leaseholder
}

// runAtHome runs the view on the latest state of the request's range, which this node must lead (rule C19).
func (c *call) runAtHome(ctx context.Context, req *locuspb.Request) *locuspb.Response {
	home, err := raftstore.Pin(ctx, c.r.store, req)
	if err != nil {
		return c.respond(nil, 0, err)
	}
	defer home.Close()

	result, err := c.runOnPinned(ctx, home)
	return c.respond(result, home.Timestamp(), err)
}

// runOnPinned runs the view on a state of its range, on a worker or alone.
func (c *call) runOnPinned(ctx context.Context, home *raftstore.Pinned) (*locuspb.CallResponse, error) {
	id, _ := keys.KeyspaceOf(home.Span().Start)
	name, layout, known := c.r.c.Functions.Map.Named(id)
	if !known || c.r.c.Names.Check(home.Span().Start, home.Timestamp()) != nil {
		return nil, raftstore.ErrLeftHome
	}

	result, err := c.run(ctx, hometx.NewReader(home, name, layout), home.Range(), home.Now())
	c.r.c.Loads.Spend(home.Range(), c.q.Key, load.CallCost(c.took, 0))
	return result, err
}

// runOnSnapshot runs the view at a fresh timestamp of its keyspaces. Nothing is validated, so writers cannot starve it.
func (c *call) runOnSnapshot(ctx context.Context, read observer) *locuspb.Response {
	db, err := c.r.c.Client.DB(ctx)
	if err != nil {
		return c.respond(nil, 0, err)
	}

	c.left = "subscription"
	if read == nil {
		c.left = "another range or keyspace, a lock, or size"
	}

	var result *locuspb.CallResponse
	o := rawclient.ViewOptions{Keyspaces: functions.KeyspacesOf(c.function.Runnable), Read: read}
	ctx = client.WithToken(ctx, client.Token(c.req.Token))
	at, err := rawclient.Of(db).View(ctx, o, func(tx *client.ReadTx) (err error) {
		result, err = c.run(ctx, &snapshot{
			Reader:    tx.Portable(),
			ahead:     rawclient.Of(db).Fork(tx).Portable(),
			keyspaces: o.Keyspaces,
			memory:    c.r.Account(c.claimant()),
			known:     map[[2]string][]byte{},
		}, 0, hlc.Timestamp(c.r.c.Clock()))
		return err
	})
	return c.respond(result, hlc.Timestamp(at), err)
}

// run runs the function once, and records its usage and its log. in is the range of a run at home.
func (c *call) run(ctx context.Context, from txn.Reader, in ids.RangeID, now hlc.Timestamp) (*locuspb.CallResponse, error) {
	began := time.Now()
	caller := c.r.c.Principal(c.q.Caller)
	tx := fulltx.ReadOnly(from)
	if functions.AsCaller(c.function.Runnable) {
		tx = caller.Restrict(ctx, tx, c.refetch)
	} else if !functions.InApp(c.q.Function) {
		// A call that another node has forwarded has only its caller.
		to, err := c.r.c.Confine(functions.Origin(c.q.Caller, c.q.Function), c.q.Function, c.q.Key)
		if err != nil {
			return nil, err
		}
		if to.Confines() {
			tx = to.Restrict(ctx, tx, c.refetch)
		}
	}

	p := &host.Procedure{
		Function:  c.function.Runnable,
		Info:      udf.Info{Key: c.home, Timestamp: udf.Timestamp(now), Caller: caller.Name},
		Codec:     udf.Codec(c.q.Codec),
		Argument:  c.q.Argument,
		Sequenced: c.onWorker,
		OnAccess:  c.r.c.Functions.Audit.CountRun(c.q.Caller, "view"),
	}
	if !c.onWorker { // a native function may modify its inputs
		p.Info.Key = bytes.Clone(c.home)
		p.Argument = bytes.Clone(c.q.Argument)
	}
	for i := 0; i < len(p.Info.ID); i += 8 {
		binary.LittleEndian.PutUint64(p.Info.ID[i:], rand.Uint64())
	}

	out, err := p.Run(c.r.c.Functions.RunContext(ctx, c.q.Caller, false), tx)
	if err != nil && ctx.Err() != nil {
		err = ctx.Err() // the interruption may have caused the error
	}

	c.took = time.Since(began)
	fuel.Charge(c.ctx, out.Fuel)
	c.r.c.Functions.AccountProcedure(c.q, p, functions.Usage{
		RangeID: in, Fuel: out.Fuel, Time: c.took, Err: err, LeftHome: c.left, Discarded: !c.endsWith(err),
	})
	return &locuspb.CallResponse{
		Result: out.Result, Fuel: out.Fuel, Version: c.q.Version, Warnings: p.Log.Warnings(), ReadOnly: true,
	}, functions.WithLog(err, &p.Log)
}

// refetch is for Principal.Restrict. A worker cannot wait for the placement driver.
func (c *call) refetch(ctx context.Context) error {
	if c.onWorker {
		return raftstore.ErrLeftHome
	}
	return c.r.c.Refetch(ctx)
}

// endsWith reports whether a run with this error, which may be nil, is the call's outcome. A worker gives a view less fuel
// and time than it is entitled to (rule T29).
func (c *call) endsWith(err error) bool {
	if c.onWorker && api.CodeOf(err) == api.CodeFuelExhausted {
		return false
	}
	return err == nil || procedure.IsOutcome(err)
}

// respond returns the response to a run. Errors of the cluster get a code which tells clients that they can simply retry.
func (c *call) respond(result *locuspb.CallResponse, at hlc.Timestamp, err error) *locuspb.Response {
	switch {
	case err == nil:
		return &locuspb.Response{Timestamp: uint64(at), Result: &locuspb.Response_Call{Call: result}}
	case procedure.IsOutcome(err):
		return &locuspb.Response{Timestamp: uint64(at), Error: api.ToProto(err)}
	case api.CodeOf(err) != api.CodeOverloaded:
		cause := strings.TrimPrefix(err.Error(), "locus: ")
		err = &api.UnavailableError{Reason: fmt.Sprintf("view %q did not finish: %s", c.q.Function, cause)}
	}
	return kvclient.ErrorResponse(err)
}

// redact removes from a response what the caller may not see.
func (c *call) redact(resp *locuspb.Response) *locuspb.Response {
	result, failure := redact.Outcome(cmp.Or(c.req.GetProcedure(), c.req.GetCall()), resp.GetCall(), resp.Error)
	if result != resp.GetCall() {
		resp.Result = &locuspb.Response_Call{Call: result}
	}
	resp.Error = failure
	return resp
}
