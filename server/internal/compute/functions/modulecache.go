package functions

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/wasm"
)

// maxCompiled bounds the modules that a node keeps compiled. A compiled Go guest takes some 20 MB.
const maxCompiled = 64

// Compiler compiles WebAssembly modules.
type Compiler interface {
	// Compile returns the function with a name or, if the name is empty, the first one of the module.
	Compile(ctx context.Context, name string, module []byte) (udf.Runnable, error)
	Close() error
}

// compiled is a module that can run. It is closed once it is evicted and has no users.
type compiled struct {
	runnable udf.Runnable
	key      string
	hash     string
	users    atomic.Int64  // rises under Manager.mu only
	used     atomic.Uint64 // 0: it was compiled in advance and never used
	evicted  atomic.Bool   // set under Manager.mu
	closed   bool          // guarded by Manager.mu
}

func cacheKey(info *locuspb.FunctionInfo) string { return info.Name + "\x00" + info.Hash }

// cached returns a version that is compiled.
func (f *Manager) cached(info *locuspb.FunctionInfo) (Function, bool) {
	v := functionVersion{info.Name, info.Version}
	f.mu.RLock()
	c, ok := f.mu.versions[v]
	if v.version == 0 { // it is about to be registered
		c, ok = f.mu.compiled[cacheKey(info)]
	}
	if ok && c.hash == info.Hash && !c.evicted.Load() {
		defer f.mu.RUnlock()
		return f.use(c, info.Version), true
	}
	f.mu.RUnlock()

	f.mu.Lock()
	defer f.mu.Unlock()
	if c, ok = f.mu.compiled[cacheKey(info)]; !ok {
		return Function{}, false
	}
	f.mu.versions[v] = c
	return f.use(c, info.Version), true
}

// load fetches and compiles a version, once for all concurrent callers. module holds its bytes if the caller has
// them; if nil, they are fetched.
func (f *Manager) load(ctx context.Context, info *locuspb.FunctionInfo, module []byte) (Function, error) {
	for {
		own, loaded := f.start(ctx, info, module, f.nextUse)
		select {
		case r := <-loaded:
			if r.Err != nil && (own() || module == nil) {
				return Function{}, r.Err
			} // a concurrent caller failed to fetch the module, which this caller has: try again
			if fn, ok := f.cached(info); ok {
				return fn, nil
			} // evicted already: try again
		case <-ctx.Done():
			return Function{}, ctx.Err()
		}
	}
}

// start starts to compile a function, or joins a concurrent registration, preparation or call that does so. used
// returns the first value of compiled.used. Once the result is there, own reports whether this call did the work.
func (f *Manager) start(ctx context.Context, info *locuspb.FunctionInfo, module []byte, used func() uint64) (own func() bool, loaded <-chan singleflight.Result) {
	mine := false
	loaded = f.loads.DoChan(cacheKey(info), func() (any, error) {
		mine = true
		r, err := f.compile(ctx, info, module)
		if r != nil {
			f.keep(info, r, used())
		}
		return nil, err
	})
	return func() bool { return mine }, loaded
}

// compileTimeout bounds the compilation of a module. A Go guest takes seconds, and on a busy node longer than a request timeout.
const compileTimeout = 5 * time.Minute

// compile fetches a module if necessary and compiles it. It returns nil if the module is compiled already.
func (f *Manager) compile(ctx context.Context, info *locuspb.FunctionInfo, module []byte) (udf.Runnable, error) {
	if f.IsCompiled(info) {
		return nil, nil
	}
	ctx, cancel := f.detached(ctx, compileTimeout)
	defer cancel()
	if r := f.fromSibling(ctx, info); r != nil {
		return r, nil
	}
	if module == nil {
		var err error
		if module, err = f.Module(ctx, info.Hash); err != nil {
			return nil, fmt.Errorf("server: fetching function %q version %d: %w", info.Name, info.Version, err)
		}
	}
	return f.compileModule(ctx, info.Name, module)
}

// fromSibling makes the function of an app from another one with the same module, so that the module is not read and
// hashed again for each of its functions. It returns nil if that fails, and the compiler then reports why.
func (f *Manager) fromSibling(ctx context.Context, info *locuspb.FunctionInfo) (r udf.Runnable) {
	if !InApp(info.Name) || !f.begin() {
		return nil
	}
	defer f.loading.Done()

	var sibling Function
	f.mu.RLock()
	for _, c := range f.mu.compiled {
		if c.hash == info.Hash {
			c.users.Add(1)
			sibling = Function{Runnable: c.runnable, owner: f, compiled: c}
			break
		}
	}
	f.mu.RUnlock()
	defer sibling.Release()

	if w, ok := sibling.Runnable.(*wasm.Function); ok {
		r, _ = w.Sibling(ctx, info.Name)
	}
	return r
}

// detached returns a context for work that other callers may join: it ends with the node, and not with the first
// caller.
func (f *Manager) detached(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	if f.life == nil {
		return ctx, cancel
	}
	stop := context.AfterFunc(f.life, cancel)
	return ctx, func() { stop(); cancel() }
}

// compileModule compiles a module. If the compiler panics, the module is refused: nodes compile functions on their
// own, and would crash again after each restart.
func (f *Manager) compileModule(ctx context.Context, name string, module []byte) (r udf.Runnable, err error) {
	if !f.begin() {
		return nil, errClosing
	}
	defer f.loading.Done()
	defer func() {
		if p := recover(); p != nil {
			r, err = nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("the module of function %q was refused: the compiler failed: %v", name, p)}
		}
	}()
	return f.Compiler.Compile(ctx, name, module)
}

// begin counts a use of the compiler; false if the compiler is being closed.
func (f *Manager) begin() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.mu.closed {
		f.loading.Add(1)
	}
	return !f.mu.closed
}

func (f *Manager) nextUse() uint64 { return f.uses.Add(1) }

// keep adds a compiled module, and evicts the least recently used one if there are too many. REQUIRES: no module of
// this name and hash is compiled.
func (f *Manager) keep(info *locuspb.FunctionInfo, r udf.Runnable, used uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.compiled == nil {
		f.mu.compiled, f.mu.versions = map[string]*compiled{}, map[functionVersion]*compiled{}
	}
	c := &compiled{runnable: r, key: cacheKey(info), hash: info.Hash}
	c.used.Store(used)
	f.mu.compiled[c.key] = c
	f.evict(f.maxCompiled())
}

func (f *Manager) maxCompiled() int { return cmp.Or(f.Limit, maxCompiled) }

// CacheSize returns the number of compiled modules, and of the resolved versions that refer to one.
func (f *Manager) CacheSize() (modules, versions int) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.modules(), len(f.mu.versions)
}

// modules counts what is compiled. The functions of an app share their code, and count as one. REQUIRES: mu.
func (f *Manager) modules() int {
	seen := make(map[string]bool)
	for key, c := range f.mu.compiled {
		app, _, _ := strings.Cut(key, ":")
		seen[app+c.hash] = true
	}
	return len(seen)
}

func (f *Manager) IsCompiled(info *locuspb.FunctionInfo) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.mu.compiled[cacheKey(info)] != nil
}

// forget evicts a module: it can't be found any more, and is closed once it has no users. REQUIRES: mu.
func (f *Manager) forget(c *compiled) {
	delete(f.mu.compiled, c.key)
	c.evicted.Store(true)
	f.closeUnused(c)
}

// evict evicts the least recently used modules until at most limit are left. REQUIRES: mu.
func (f *Manager) evict(limit int) {
	for f.modules() > limit {
		var oldest *compiled
		for _, c := range f.mu.compiled {
			if oldest == nil || c.used.Load() < oldest.used.Load() {
				oldest = c
			}
		}
		f.forget(oldest)
	}
}

// closeUnused closes a module that was evicted and has no users. REQUIRES: mu.
func (f *Manager) closeUnused(c *compiled) {
	if !c.evicted.Load() || c.users.Load() > 0 || c.closed {
		return
	}
	c.closed = true
	for v, x := range f.mu.versions {
		if x == c {
			delete(f.mu.versions, v)
		}
	}
	if x, ok := c.runnable.(interface{ Close() }); ok {
		x.Close()
	}
}

// Module returns a module's bytes, from this node's disk or from the cluster, checked against its hash.
func (f *Manager) Module(ctx context.Context, hash string) ([]byte, error) {
	if raw, err := hex.DecodeString(hash); err != nil || len(raw) != sha256.Size {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("%q is not the hash of a module", hash)}
	}
	fetched := f.fetches.DoChan(hash, func() (any, error) {
		ctx, cancel := f.detached(ctx, kvclient.DefaultTimeout)
		defer cancel()
		return f.fetchModule(ctx, hash)
	})
	select {
	case r := <-fetched:
		module, _ := r.Val.([]byte)
		return module, r.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (f *Manager) fetchModule(ctx context.Context, hash string) ([]byte, error) {
	name := filepath.Join(f.Dir, hash+moduleSuffix)
	module, err := vfs.ReadFile(f.FS, name)
	if err == nil && HashOf(module) == hash {
		return module, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if module, err = f.Fetch(ctx, hash); err != nil {
		return nil, err
	}
	if got := HashOf(module); got != hash {
		// Some chunks were deleted while the module was read. There is no other cause, because modules never change.
		return nil, fmt.Errorf("server: module %s arrived as %s: %w", hash, got, errNoModule)
	}
	return module, vfs.WriteFile(f.FS, name, module)
}

func HashOf(module []byte) string {
	sum := sha256.Sum256(module)
	return hex.EncodeToString(sum[:])
}
