package local

import (
	"crypto/sha256"
	"runtime"
	"slices"
	"sync"

	"github.com/locuskv/locus/udf/wasm"
)

// maxModules is how many compiled modules are kept when no run uses them. A guest written in Go takes about 25 MB.
const maxModules = 4

// compiledModules is the cache of this process.
var compiledModules modules

// modules keeps the modules that were used last, so that the next run does not compile them again, which takes seconds
// for a guest written in Go. Runs share the machine code and nothing else: each has instances of its own.
type modules struct {
	mu   sync.Mutex
	list []*keptModule // the one that was used last is the last one
}

// moduleID identifies a module, and the directory that its machine code is cached in.
type moduleID struct {
	hash [sha256.Size]byte
	dir  string
}

type keptModule struct {
	id      moduleID
	runtime *wasm.Runtime
	// These are guarded by modules.mu.
	users int
	// compiled keeps the machine code in memory. It is nil until a run has compiled the module.
	compiled *wasm.Function
}

// use returns the module for one run. The caller must call done.
func (m *modules) use(code []byte, dir string) (x *keptModule, err error) {
	id := moduleID{sha256.Sum256(code), dir}
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.IndexFunc(m.list, func(x *keptModule) bool { return x.id == id }); i >= 0 {
		x = m.list[i]
		m.list = append(slices.Delete(m.list, i, i+1), x)
	} else {
		// Nothing else uses this runtime, so it may have all processors.
		r, err := wasm.NewRuntime(wasm.Options{Workers: runtime.GOMAXPROCS(0), CacheDir: dir})
		if err != nil {
			return nil, err
		}
		x = &keptModule{id: id, runtime: r}
		m.list = append(m.list, x)
	}
	x.users++
	return x, nil
}

// done ends a run. f is the function that the run has compiled, or nil.
func (m *modules) done(x *keptModule, f *wasm.Function) {
	m.mu.Lock()
	defer m.mu.Unlock()
	x.users--
	if x.compiled == nil {
		x.compiled = f
	} else if f != nil {
		f.Close()
	}
	unused := 0
	for i := len(m.list) - 1; i >= 0; i-- {
		if x := m.list[i]; x.users == 0 {
			if x.compiled != nil {
				unused++
			}
			if x.compiled == nil || unused > maxModules {
				_ = x.runtime.Close() // it has no calls in progress, so closing it can't fail
				m.list = slices.Delete(m.list, i, i+1)
			}
		}
	}
}
