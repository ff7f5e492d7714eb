package functions

import (
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/udf/codecache"
)

const (
	moduleSuffix = ".wasm"
	// maxCompiledBytes bounds the runtime's machine code on disk: about as much as maxCompiled Go guests take.
	maxCompiledBytes = 2 << 30
)

// ModuleGC bounds the disk space of modules. It deletes the modules that no version names any more, and the oldest
// compiled files beyond maxCompiledBytes. All of them can be fetched and compiled again.
type ModuleGC struct {
	functions *Manager
	compiled  string // directory
	limit     int64
	busy      atomic.Bool
	// These are used by Collect only.
	last []*locuspb.FunctionInfo // the last list that was handled
	seen string                  // its hashes
}

// NewModuleGC returns a collector for the modules of f and the machine code in the directory compiled.
func NewModuleGC(f *Manager, compiled string) *ModuleGC {
	return &ModuleGC{functions: f, compiled: compiled, limit: maxCompiledBytes}
}

// Collect cleans up the disk if the registered functions have changed. It is called with each answer of the driver,
// by one goroutine.
func (t *ModuleGC) Collect(list []*locuspb.FunctionInfo, spawn func(func())) {
	if sameList(t.last, list) {
		return
	}
	hashes := lists.Map(list, func(f *locuspb.FunctionInfo) string { return f.Hash })
	now := strings.Join(hashes, " ")
	if now == t.seen {
		t.last = list
	}
	if now == t.seen || !t.busy.CompareAndSwap(false, true) {
		return
	}
	t.last, t.seen = list, now
	spawn(func() {
		defer t.busy.Store(false)
		t.removeModules(hashes)
		codecache.Trim(t.limit, t.compiled)
	})
}

// removeModules deletes the modules whose hash is not in the list. If one was registered since, it is fetched again
// when it runs.
func (t *ModuleGC) removeModules(hashes []string) {
	names, err := t.functions.FS.List(t.functions.Dir)
	if err != nil {
		return // nothing can be deleted; the next fetch reports the error
	}
	for _, name := range names {
		if hash, ok := strings.CutSuffix(name, moduleSuffix); ok && !slices.Contains(hashes, hash) {
			_ = t.functions.FS.Remove(filepath.Join(t.functions.Dir, name))
		}
	}
}
