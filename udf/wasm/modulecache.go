package wasm

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/tetratelabs/wazero"
	wasm "github.com/tetratelabs/wazero/api"
)

// program is a module that is ready to be instantiated: its own initial memory, and code that other modules may share.
type program struct {
	image memoryImage
	code  *cachedModule[wazero.CompiledModule]
	cache *moduleCache[wazero.CompiledModule] // holds code
	// resets says that the module restores its memory before each call, so its instances need no scope.
	resets bool
	// hashes says that the module uses Go's package maphash.
	hashes bool
	// manifest is set once it has been read, if the module is that of an app. Its functions share it.
	manifest atomic.Pointer[manifest]
}

// Close releases the program's code.
func (p *program) Close(context.Context) error {
	p.cache.release(p.code)
	return nil
}

// moduleCache holds the compiled modules of a runtime by the hash of their bytes. Each module is compiled once,
// however many functions use it, and even if they are compiled concurrently.
//
// This is necessary for correctness, not only for speed. wazero publishes a module that it has read from its cache
// files to concurrent compilations before the module can be called. So the second of two concurrent compilations
// could get code whose first call panics (wazero#2547).
type moduleCache[M wasm.Closer] struct {
	mu sync.Mutex
	by map[[sha256.Size]byte]*cachedModule[M]
}

// cachedModule is a compiled module. The functions that use it share it, and release it when they are closed.
type cachedModule[M wasm.Closer] struct {
	value M
	hash  [sha256.Size]byte
	// done is closed when the module has been compiled, or when that has failed with err.
	done  chan struct{}
	err   error
	users int // guarded by moduleCache.mu
}

// get returns a compiled module. The first caller compiles it; others wait until it is done or their context ends.
// The caller must release the module.
func (c *moduleCache[M]) get(ctx context.Context, module []byte, compile func() (M, error)) (*cachedModule[M], error) {
	x, first := c.use(sha256.Sum256(module))
	if first {
		x.make(compile)
	}
	select {
	case <-x.done:
	case <-ctx.Done():
		c.release(x)
		return nil, ctx.Err()
	}
	if x.err != nil {
		c.release(x)
		return nil, x.err
	}
	return x, nil
}

// make compiles the module. Others wait for the result, so a panic of the compiler becomes an error.
func (x *cachedModule[M]) make(compile func() (M, error)) {
	defer close(x.done)
	defer func() {
		if p := recover(); p != nil {
			x.err = fmt.Errorf("compilation failed: %v", p)
		}
	}()
	x.value, x.err = compile()
}

// use counts the caller as a user of the module. If first is true, the caller must compile the module.
func (c *moduleCache[M]) use(hash [sha256.Size]byte) (x *cachedModule[M], first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x = c.by[hash]; x == nil {
		if c.by == nil {
			c.by = make(map[[sha256.Size]byte]*cachedModule[M])
		}
		x, first = &cachedModule[M]{hash: hash, done: make(chan struct{})}, true
		c.by[hash] = x
	}
	x.users++
	return x, first
}

// release ends the caller's use of the module. The last user closes it. By then it has been compiled, because the
// caller that compiles it is a user, too.
func (c *moduleCache[M]) release(x *cachedModule[M]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x.users--
	if x.users > 0 {
		return
	}
	delete(c.by, x.hash)
	if x.err == nil {
		_ = x.value.Close(context.Background()) // returns nil
	}
}
