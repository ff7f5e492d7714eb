package procedure

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/hometx"
	"github.com/locuskv/locus/server/internal/compute/runmemory"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/server/internal/ranges/naming"
	"github.com/locuskv/locus/udf"
)

var errStopping = &api.UnavailableError{Reason: "the node is stopping"}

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
	calls, data *share.Pool
	claimant    func(context.Context) share.Claimant
	running     sync.WaitGroup
	closed      chan struct{}
	habits      hometx.Habits
	stats       struct{ atHome, left, inLoop atomic.Uint64 }
	mu          struct {
		sync.Mutex
		cancels map[*call]context.CancelFunc // nil once the runner is closed
	}
}

// New returns a runner, which the caller must close. It does no I/O.
func New(c Config) *Runner {
	r := &Runner{Config: c, calls: runmemory.NewPool("bytes of running procedures", c.Bytes/4), data: runmemory.NewPool("bytes of the records of procedures", c.Bytes*3/4)}
	r.claimant, r.closed = authorize.ClaimantOf, make(chan struct{})
	r.mu.cancels = make(map[*call]context.CancelFunc)
	return r
}

// Usage returns the use of the memory for procedures.
func (r *Runner) Usage() []share.Usage { return []share.Usage{r.calls.Usage(), r.data.Usage()} }

// Start begins an admitted call of f, and does not wait for it. Unless it returns an error, it calls done once.
func (r *Runner) Start(ctx context.Context, req *locuspb.Request, f functions.Function, done func(*locuspb.Response)) error {
	if err := r.CheckHome(req); err != nil {
		return err
	}
	c := &call{r: r, req: req, function: f.Runnable, deadline: DeadlineOf(req), memory: runmemory.Account{Pool: r.data, By: r.claimant(ctx), Limit: r.Bytes * 3 / 4}}
	if c.caller, c.asCaller = r.Principal(req.GetProcedure().Caller), functions.AsCaller(f.Runnable); c.asCaller {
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
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.cancels == nil {
		return errStopping
	}
	size := min(runmemory.CallBytes+int64(len(c.req.GetProcedure().Argument)), r.Bytes/4)
	if err := r.calls.Take(c.memory.By, size); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	c.gone, r.mu.cancels[c] = ctx.Done(), cancel
	r.stats.inLoop.Add(1)
	r.running.Go(func() {
		resp := execute(ctx)
		cancel()
		r.mu.Lock()
		delete(r.mu.cancels, c)
		r.mu.Unlock()
		r.calls.Give(c.memory.By.Owner, size)
		done(resp)
	})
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
	r.mu.Lock()
	if r.mu.cancels != nil {
		close(r.closed)
	}
	for _, cancel := range r.mu.cancels {
		cancel()
	}
	r.mu.cancels = nil
	r.mu.Unlock()
	r.running.Wait()
	r.Client.Close()
}
