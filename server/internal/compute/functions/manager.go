package functions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/auth/audit"
	"github.com/locuskv/locus/udf"
)

// errClosing makes the caller retry on another node.
var errClosing = &api.RetryError{Reason: "the node is stopping"}

// Config holds the dependencies of a Manager.
type Config struct {
	Node     string // for errors
	Native   *udf.Registry
	Compiler Compiler
	Map      *clustermap.Map
	Audit    audit.Access // is shared by all components that run functions or admit requests
	FS       vfs.FS
	Dir      string // of modules on disk, by hash
	// List fetches the versions of a function from the driver's node, and Exempt calls Catalog.Keep there. Fetch reads the
	// bytes of a module from the cluster.
	List   func(ctx context.Context, name string) ([]*locuspb.FunctionInfo, error)
	Exempt func(context.Context, *locuspb.KeepVersionRequest) error
	Fetch  func(ctx context.Context, hash string) ([]byte, error)
	// Scan reads the records of a span in any keyspace.
	Scan func(context.Context, keys.Span) ([]placement.Record, error)
	// Gate refuses modules and messages that older programs in the cluster would not understand.
	Gate *version.Gate
	// Secret is callctx.Call.Secret.
	Secret func() ([]byte, error)
	Limit  int // of compiled modules; 0: maxCompiled
	Store  ids.StoreID
	// Clock is the monotonic clock of the lease; if it is nil, the lease never expires.
	Clock   func() time.Duration
	Refresh func() // requests a heartbeat, which renews the lease
}

// Manager resolves names to functions. Native functions, which are part of the node, come first. Then come the
// versions registered in the system keyspace, whose modules are fetched and compiled on first use. A version never
// changes, and neither does the module with a given hash.
//
// A call that names no version is resolved once, by the node that admits it, and keeps that version. The node knows
// from its last heartbeat which version is active, and relies on that while its lease lasts (Lease);
// without a lease it asks the driver first. A version that has been removed can't be resolved, but a call that
// resolved it before goes on while it is compiled here.
type Manager struct {
	Config
	Lease Lease
	// accounts add up what the functions use here.
	accounts *accounts
	// Logs keep what the functions have logged here.
	Logs Logs
	// Callers holds the contexts of the optimistic calls that run here.
	Callers Callers

	loads   singleflight.Group // by name and hash: names with the same hash share the machine code, not the function
	fetches singleflight.Group // by hash: names may share a module, and its file must have one writer

	uses     atomic.Uint64            // a counter: the function used last has the highest number
	measured atomic.Pointer[measured] // see Usage
	unmarked sync.Map                 // by app: the ID of a keyspace that has passed CheckRestored

	// life ends with close, and ends all fetches and compilations, whose callers may have gone; nil: it never ends.
	life    context.Context
	end     context.CancelFunc
	loading sync.WaitGroup // modules that are being compiled; it grows under mu, and not once closed is set

	mu struct {
		sync.RWMutex
		closed   bool
		compiled map[string]*compiled // by name and hash
		// versions holds the versions that were resolved. One that is in use stays, so that a call that was admitted
		// with it finds it.
		versions map[functionVersion]*compiled
	}
}

// NewManager returns a manager with an empty cache. The caller must close it.
func NewManager(c Config) *Manager {
	f := &Manager{Config: c, Lease: Lease{Clock: c.Clock, refresh: c.Refresh}}
	f.life, f.end = context.WithCancel(context.Background())
	f.accounts, f.Logs.store = newAccounts(f.known), c.Store
	return f
}

// functionVersion names a version of a function; version 0 is the native function.
type functionVersion struct {
	name    string
	version uint32
}

// Function is a resolved function that can run on this node.
//
// Invariant: it is released exactly once. Until then its module stays open, even if the cache has evicted it.
type Function struct {
	Runnable udf.Runnable
	Version  uint32 // 0: native
	Hash     string // of the module; empty: native
	// Active says that a call has asked for the active version, and not for this one.
	Active   bool
	owner    *Manager
	compiled *compiled // nil: native
}

// IsProcedure reports whether the function is one. The zero value is not.
func (f Function) IsProcedure() bool {
	return f.Runnable != nil && f.Runnable.Kind() == udf.KindProcedure
}

// Release ends the use of the function.
func (f Function) Release() {
	if f.compiled == nil {
		return
	}
	users := f.compiled.users.Add(-1)
	invariant.Check(users >= 0, "functions: a function was released more often than it was resolved")
	if users > 0 || !f.compiled.evicted.Load() {
		return
	}
	f.owner.mu.Lock()
	defer f.owner.mu.Unlock()
	f.owner.closeUnused(f.compiled)
}

// Ready returns the function if it can run at once.
func (f *Manager) Ready(name string, version uint32) (Function, bool) {
	if r, ok := f.Native.Lookup(name); ok {
		return Function{Runnable: r}, version == 0
	}
	if version == 0 && !f.Lease.Current() {
		return Function{}, false
	}
	info, ok := Choose(f.Map.FunctionVersions(name), name, version)
	if !ok {
		return Function{}, false
	}
	return f.cached(info)
}

// Pinned returns a version that has been resolved before, here or by another node; version 0 is the native function.
// A version that is not compiled here has to be resolved first.
func (f *Manager) Pinned(name string, version uint32) (Function, bool) {
	if version == 0 {
		r, ok := f.Native.Lookup(name)
		return Function{Runnable: r}, ok
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	c, ok := f.mu.versions[functionVersion{name, version}]
	if !ok {
		return Function{}, false
	}
	return f.use(c, version), true
}

// ResolvePinned is like Pinned, but fetches and compiles the function if necessary. It is going to run on key.
func (f *Manager) ResolvePinned(ctx context.Context, name string, version uint32, key []byte) (Function, error) {
	if err := f.CheckKey(name, key); err != nil {
		return Function{}, err
	}
	if fn, ok := f.Pinned(name, version); ok {
		return fn, nil
	}
	if version == 0 {
		return Function{}, &api.FunctionNotFoundError{Name: name, Node: f.Node}
	}
	return f.Resolve(ctx, name, version)
}

// use counts one more user. REQUIRES: mu, at least for reading.
func (f *Manager) use(c *compiled, version uint32) Function {
	c.used.Store(f.nextUse())
	c.users.Add(1)
	return Function{Runnable: c.runnable, Version: version, Hash: c.hash, owner: f, compiled: c}
}

// Resolve returns the function, and fetches and compiles it if necessary. Version 0 is the active one.
func (f *Manager) Resolve(ctx context.Context, name string, version uint32) (Function, error) {
	_, native := f.Native.Lookup(name)
	if version == 0 && !native {
		if err := f.Lease.await(ctx); err != nil {
			return Function{}, err
		}
	}
	if fn, ok := f.Ready(name, version); ok {
		return fn, nil
	}
	notFound := &api.FunctionNotFoundError{Name: name, Version: version, Node: f.Node}
	if native {
		return Function{}, notFound // native functions have no numbered versions
	}
	info, ok := Choose(f.Map.FunctionVersions(name), name, version)
	for !ok {
		list, err := f.List(ctx, name)
		if err != nil {
			return Function{}, fmt.Errorf("server: looking up function %q: %w", name, err)
		}
		if info, ok = Choose(list, name, version); !ok {
			notFound.Inactive = version == 0 && len(list) > 0
			notFound.Removed = version != 0 && len(list) > 0 && version < list[len(list)-1].Version
			return Function{}, notFound
		}
		if version == 0 && f.Lease.Clock != nil {
			// The function must not run before this node has also switched the others of its module (rule U25).
			listed := func() bool {
				info, ok = Choose(f.Map.FunctionVersions(name), name, 0)
				return ok
			}
			if err := f.Lease.awaitRenewal(ctx, listed); err != nil {
				return Function{}, err
			}
			listed()
		}
	}
	fn, err := f.load(ctx, info, nil)
	if errors.Is(err, errNoModule) {
		return Function{}, notFound // removed while it was being fetched
	}
	return fn, err
}

// Choose finds a version in a list; 0 is the active one.
func Choose(list []*locuspb.FunctionInfo, name string, version uint32) (*locuspb.FunctionInfo, bool) {
	for _, i := range list {
		if i.Name == name && (version == 0 && i.Active || version != 0 && i.Version == version) {
			return i, true
		}
	}
	return nil, false
}

// Close cancels what is being fetched, waits for the compiler, which finishes its current module, and closes it.
func (f *Manager) Close() error {
	f.mu.Lock()
	f.mu.closed = true
	f.mu.Unlock()
	if f.end != nil {
		f.end()
	}
	f.loading.Wait()
	return f.Compiler.Close()
}

// known reports whether a version is native, or registered according to this node's map.
func (f *Manager) known(v functionVersion) bool {
	if v.version == 0 {
		_, ok := f.Native.Lookup(v.name)
		return ok
	}
	_, ok := Choose(f.Map.FunctionVersions(v.name), v.name, v.version)
	return ok
}

// compiledVersions returns the versions of a list that are compiled here.
func (f *Manager) compiledVersions(list []*locuspb.FunctionInfo) (out []uint32) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for _, i := range list {
		if f.mu.compiled[cacheKey(i)] != nil {
			out = append(out, i.Version)
		}
	}
	return out
}

// Infos returns the native functions and the given registered ones.
func (f *Manager) Infos(registered []*locuspb.FunctionInfo) []*locuspb.FunctionInfo {
	out := lists.Map(f.Native.Names(), f.NativeInfo)
	for _, i := range registered {
		if _, shadowed := f.Native.Lookup(i.Name); !shadowed {
			out = append(out, i)
		}
	}
	return out
}

func (f *Manager) NativeInfo(name string) *locuspb.FunctionInfo {
	r, _ := f.Native.Lookup(name)
	return &locuspb.FunctionInfo{Name: name, Kind: r.Kind().String(), Codec: r.Codec().String(), Runtime: "native", Active: true}
}

// VersionsOf returns the part of an ordered list that has the versions of one name.
func VersionsOf(list []*locuspb.FunctionInfo, name string) []*locuspb.FunctionInfo {
	list = list[sort.Search(len(list), func(i int) bool { return list[i].Name >= name }):]
	return slices.Clip(list[:sort.Search(len(list), func(i int) bool { return list[i].Name > name })])
}

// Changeable refuses native functions, which are part of the nodes' program.
func (f *Manager) Changeable(name string) error {
	if _, native := f.Native.Lookup(name); native {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q is native: it is part of the nodes' program and has no versions", name)}
	}
	return nil
}

// State reports the usage, the log and the compiled versions of a function on this node.
func (f *Manager) State(req *locuspb.FunctionStateRequest) *locuspb.FunctionStateResponse {
	resp := &locuspb.FunctionStateResponse{Stats: f.accounts.stats(req.Name, req.ByRange)}
	if req.Log != nil {
		resp.Log = f.Logs.read(req.Log)
	}
	if req.Name != "" {
		_, native := f.Native.Lookup(req.Name)
		resp.InUse = f.inUse(req.Name)
		resp.Ready = &locuspb.FunctionOnNode{
			StoreId: uint64(f.Store), Native: native,
			Compiled: f.compiledVersions(f.Map.FunctionVersions(req.Name)),
		}
	}
	return resp
}
