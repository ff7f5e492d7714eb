package procedure

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/server/internal/ranges/naming"
	"github.com/locuskv/locus/udf"
)

// Client opens a client of the cluster when it is first needed.
type Client interface {
	DB(context.Context) (*client.DB, error)
	Close()
}

// Store is the part of *raftstore.Store that runs procedures at home.
type Store interface {
	DoWith(req *locuspb.Request, o raftstore.RequestOptions, done func(*locuspb.Response))
}

// Config holds the dependencies of a Runner.
type Config struct {
	Client Client        // the runner closes it
	Clock  func() uint64 // the node's hybrid clock
	// CheckHome returns a routing error unless this node should run a call.
	CheckHome func(*locuspb.Request) error
	// Commit admits and executes a TransactRequest on this node. rider is nil unless the procedure runs in the background.
	Commit func(ctx context.Context, req *locuspb.Request, rider *raftstore.Rider, done func(*locuspb.Response))
	// Principal returns the user that CallRequest.caller names.
	Principal func(owner string) authorize.Principal
	// Confine is authorize.Checker.Confine.
	Confine func(o *locuspb.Origin, function string, key []byte) (authorize.Confinement, error)
	// Refetch adds the placement driver's keyspaces to the node's map.
	Refetch   func(context.Context) error
	Gate      *version.Gate
	Layout    kvclient.LayoutFunc
	Functions *functions.Manager
	// Store, Names and Loads are for runs at home, which do not pass through the dispatcher again.
	Store Store
	Names naming.Guard
	Loads *load.Tracker
	// Bytes bounds the memory of all calls. A quarter is for their stacks and arguments, and the rest for their reads
	// and writes, so that calls that wait for a key cannot starve the one that has reserved it.
	Bytes int64
}

// Runner runs the procedures whose home ranges this node leads.
type Runner struct {
	Config
	*Calls
	claimant func(context.Context) share.Claimant
	habits   Habits
	stats    struct{ atHome, left, inLoop atomic.Uint64 }
}

// New returns a runner, which the caller must close. It does no I/O.
func New(c Config) *Runner {
	return &Runner{Config: c, Calls: NewCalls("procedures", c.Bytes), claimant: authorize.ClaimantOf}
}

// Start begins an admitted call of f, and does not wait for it. Unless it returns an error, it calls done once.
func (r *Runner) Start(ctx context.Context, req *locuspb.Request, f functions.Function, done func(*locuspb.Response)) error {
	q := req.GetProcedure()
	if err := cmp.Or(r.CheckHome(req), r.Functions.CheckHome(f.Runnable, q.Key, q.Argument)); err != nil {
		return err
	}
	c := &call{r: r, req: req, function: f.Runnable, deadline: DeadlineOf(req), memory: r.Account(r.claimant(ctx))}
	c.resolved = f
	if c.caller, c.asCaller = r.Principal(q.Caller), functions.AsCaller(f.Runnable); c.asCaller {
		// An older node may still have a build of a native procedure without the option.
		if err := r.Gate.Refuse(version.Applications); err != nil {
			return err
		}
	}
	if req.Idempotency.GetUntilMs() != 0 && isReadOnly(f.Runnable) { // the caller has not asked for the key
		req.Idempotency, done = nil, repeatable(done)
	}
	if !c.triesHome() {
		return r.startLoop(ctx, c, done)
	}
	c.startAtHome(ctx, done)
	return nil
}

// repeatable wraps the callback of a call that is safe to repeat. If its session has not kept the result, the caller is told
// that the outcome is unknown, and sends the request again as a new command.
func repeatable(done func(*locuspb.Response)) func(*locuspb.Response) {
	return func(resp *locuspb.Response) {
		if api.Code(resp.Error.GetCode()) == api.CodeResultNotKept {
			resp = kvclient.ErrorResponse(api.ErrSessionExpired)
		}
		done(resp)
	}
}

// startLoop is Start for a call that runs in the transaction loop.
func (r *Runner) startLoop(ctx context.Context, c *call, done func(*locuspb.Response)) error {
	return r.spawn(ctx, c, c.execute, done)
}

// spawn lets execute run a call on a goroutine of its own, if there is memory for that.
func (r *Runner) spawn(ctx context.Context, c *call, execute func(context.Context) *locuspb.Response, done func(*locuspb.Response)) error {
	ctx, end, err := r.Begin(ctx, c.memory.by, c.req.GetProcedure().Argument)
	if err != nil {
		return err
	}
	c.gone = ctx.Done()
	r.stats.inLoop.Add(1)
	go func() {
		defer end()
		done(execute(ctx))
	}()
	return nil
}

// isReadOnly reports whether a procedure has declared all its keyspaces with ReadKeyspaces.
func isReadOnly(f udf.Runnable) bool {
	declared, ok := f.(interface{ Capabilities() udf.Capabilities })
	if !ok {
		return false
	}
	for _, k := range declared.Capabilities().Keyspaces {
		if !k.ReadOnly {
			return false
		}
	}
	return true
}

// Close cancels all calls in the transaction loop, and waits for them. Those in a sequencer end with the store.
func (r *Runner) Close() {
	r.Calls.Close()
	r.Client.Close()
}
