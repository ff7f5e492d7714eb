package functions

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/vfs"
)

// maxPrepared and maxPreparedBytes bound the functions that a node compiles before anybody has called them there, by
// their number and by the size of their modules. A compiled module takes about ten times its size in memory: 20 MB
// for a Go guest. Six Go guests fit.
const (
	maxPrepared      = 16
	maxPreparedBytes = 16 << 20
)

// Preparer compiles functions before they are called. Otherwise the first call of a Go guest would wait for the
// compiler: for a second or two, or for 40 ms if the machine code is on disk.
//
// After a restart it first compiles the functions that were compiled at the end of the last run, the last used first,
// from the node's own disk, while ranges elect leaders and the driver starts. Later it compiles functions that become
// active. All others are compiled by their first call. A call that arrives meanwhile waits for the same compilation.
// A node that joins, or that was away while a version became active, does not compile it in advance, because it may
// never be called there.
//
// The preparer compiles one module at a time, to leave the other processors to requests, and evicts nothing that is
// used. A function that it compiled and that was never called is dropped when too many others have become active
// since. While the list of functions does not change, the preparer does nothing.
type Preparer struct {
	functions *Manager
	log       *slog.Logger
	file      string // names what is compiled, for the next start
	// first receives the first list, which says what was active before the node started. lists holds the newest list
	// that run has not seen. Both have capacity 1.
	first, lists chan []*locuspb.FunctionInfo

	// These are used by update only.
	last        []*locuspb.FunctionInfo
	initialized bool

	// These are used by Run only.
	active  []*locuspb.FunctionInfo // according to the last list; before the first list, what loadRecords returned
	listed  bool                    // a list has arrived
	wanted  []*locuspb.FunctionInfo // what is to be compiled, the most urgent first
	written []byte                  // the content of file
}

func NewPreparer(f *Manager, file string, log *slog.Logger) *Preparer {
	list := func() chan []*locuspb.FunctionInfo { return make(chan []*locuspb.FunctionInfo, 1) }
	return &Preparer{functions: f, file: file, log: log, first: list(), lists: list()}
}

// Update takes the registered functions. It is called with each answer of the driver, by one goroutine.
func (p *Preparer) Update(list []*locuspb.FunctionInfo) {
	if !p.initialized {
		p.last, p.initialized = list, true
		p.first <- list
		return
	}
	last := p.last
	p.last = list
	if sameList(last, list) || slices.EqualFunc(last, list, sameVersion) {
		return
	}
	mailbox.Put(p.lists, list)
}

// sameVersion reports whether two infos are the same for the preparer. Only the marks of a version can change.
func sameVersion(a, b *locuspb.FunctionInfo) bool {
	return a == b || a.Name == b.Name && a.Version == b.Version && a.Hash == b.Hash && a.Active == b.Active
}

// Run compiles until ctx ends. It does not wait for the module that is being compiled then: Manager.Close does.
func (p *Preparer) Run(ctx context.Context) {
	p.active = p.loadRecords()
	p.wanted = p.active
	p.prepare(ctx)
	for lists := p.first; ; lists = p.lists {
		p.saveRecords()
		select {
		case <-ctx.Done():
			p.saveRecords()
			return
		case list := <-lists:
			p.choose(list)
			p.prepare(ctx)
		}
	}
}

// choose updates the set of functions to precompile from a list: first the newly activated ones, newest first, then
// those that were chosen before and are still active.
func (p *Preparer) choose(list []*locuspb.FunctionInfo) {
	before, now := cacheKeys(p.active), make(map[string]bool)
	var active, wanted []*locuspb.FunctionInfo
	for _, i := range list {
		if _, native := p.functions.Native.Lookup(i.Name); native || !i.Active {
			continue
		}
		active = append(active, i)
		now[cacheKey(i)] = true
		if p.listed && !before[cacheKey(i)] {
			wanted = append(wanted, i)
		}
	}
	slices.SortStableFunc(wanted, func(a, b *locuspb.FunctionInfo) int { return cmp.Compare(b.Registered, a.Registered) })
	for _, i := range p.wanted {
		if now[cacheKey(i)] {
			wanted = append(wanted, i)
		}
	}
	p.active = active
	p.listed = true
	p.wanted = bounded(wanted)
}

func cacheKeys(list []*locuspb.FunctionInfo) map[string]bool {
	keys := make(map[string]bool, len(list))
	for _, i := range list {
		keys[cacheKey(i)] = true
	}
	return keys
}

// bounded returns the beginning of a list, up to the bounds of what may be compiled in advance.
func bounded(list []*locuspb.FunctionInfo) []*locuspb.FunctionInfo {
	size := uint64(0)
	for n, i := range list {
		if size += i.Size; n == maxPrepared || size > maxPreparedBytes {
			return list[:n]
		}
	}
	return list
}

// prepare compiles what is wanted, until a new list arrives.
func (p *Preparer) prepare(ctx context.Context) {
	p.functions.forgetUnused(cacheKeys(p.wanted))
	for _, i := range p.wanted {
		if ctx.Err() != nil || len(p.first)+len(p.lists) > 0 || p.functions.full() {
			return
		}
		if !p.listed && !p.functions.OnDisk(i.Hash) {
			continue // the cluster may not be reachable yet
		}
		began := time.Now()
		err := p.functions.prepare(ctx, i)
		p.log.Debug("function prepared", "function", i.Name, "hash", i.Hash, "took", time.Since(began), "error", err)
	}
}

// preparedRecord is a function in the file of what was compiled.
type preparedRecord struct {
	Name string `json:"name"`
	Hash string `json:"hash"`
	Size uint64 `json:"size"`
}

// loadRecords reads which functions were compiled at the end of the last run. A missing or damaged file counts as an
// empty one.
//
// Crash: the file is removed until everything in it is compiled. So a module that crashes the process does so only
// once.
func (p *Preparer) loadRecords() (out []*locuspb.FunctionInfo) {
	var records []preparedRecord
	text, err := vfs.ReadFile(p.functions.FS, p.file)
	if err == nil {
		err = p.functions.FS.Remove(p.file)
	}
	if err != nil || json.Unmarshal(text, &records) != nil {
		return nil
	}
	for _, r := range records {
		out = append(out, &locuspb.FunctionInfo{Name: r.Name, Hash: r.Hash, Size: r.Size})
	}
	return bounded(out)
}

// saveRecords writes which functions are compiled, the last used first.
func (p *Preparer) saveRecords() {
	records := []preparedRecord{}
	for _, i := range bounded(p.functions.lastUsed(p.active)) {
		records = append(records, preparedRecord{i.Name, i.Hash, i.Size})
	}
	text, err := json.MarshalIndent(records, "", "  ")
	if err == nil && !bytes.Equal(text, p.written) {
		if err = vfs.WriteFile(p.functions.FS, p.file, append(text, '\n')); err == nil {
			p.written = text
		}
	}
	if err != nil {
		p.log.Debug("saving the list of ready functions failed", "error", err)
	}
}

// prepare compiles a version for later calls, and saves its module on disk for the next start. A call that arrives
// meanwhile waits for the same compilation. If ctx ends, prepare returns, and the compilation goes on.
func (f *Manager) prepare(ctx context.Context, info *locuspb.FunctionInfo) error {
	_, loaded := f.start(ctx, info, nil, func() uint64 { return 0 })
	select {
	case r := <-loaded:
		if r.Err != nil {
			return r.Err
		}
	case <-ctx.Done():
		return ctx.Err()
	}
	if f.OnDisk(info.Hash) {
		return nil
	}
	_, err := f.Module(ctx, info.Hash) // a module registered through this node was compiled before it was on disk
	return err
}

// OnDisk reports whether a module is on this node's disk.
func (f *Manager) OnDisk(hash string) bool {
	_, err := f.FS.Stat(filepath.Join(f.Dir, hash+moduleSuffix))
	return err == nil
}

// full reports whether compiling one more module would evict another.
func (f *Manager) full() bool {
	modules, _ := f.CacheSize()
	return modules >= f.maxCompiled()
}

// forgetUnused evicts the functions that were compiled in advance and never called, unless they are wanted. It also evicts
// the versions of apps that have been pruned.
func (f *Manager) forgetUnused(wanted map[string]bool) {
	registered := cacheKeys(f.Map.Functions())
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, c := range f.mu.compiled {
		if (c.used.Load() == 0 || InApp(key) && !registered[key]) && !wanted[key] {
			f.forget(c)
		}
	}
}

// lastUsed returns the compiled functions in a list, most recently used first.
func (f *Manager) lastUsed(list []*locuspb.FunctionInfo) (out []*locuspb.FunctionInfo) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	used := make(map[*locuspb.FunctionInfo]uint64)
	for _, i := range list {
		if c := f.mu.compiled[cacheKey(i)]; c != nil {
			out, used[i] = append(out, i), c.used.Load()
		}
	}
	slices.SortStableFunc(out, func(a, b *locuspb.FunctionInfo) int { return cmp.Compare(used[b], used[a]) })
	return out
}

// PrepareWait is the time after which a node answers that it is still compiling.
const PrepareWait = time.Second

// PrepareFor compiles a function that another node is about to activate.
func (f *Manager) PrepareFor(ctx context.Context, req *locuspb.PrepareFunctionRequest) (*locuspb.PrepareFunctionResponse, error) {
	if len(req.Module) > 0 && HashOf(req.Module) != req.Hash {
		return nil, &api.InvalidArgumentError{Reason: "the module's hash does not match the request"}
	}
	info := &locuspb.FunctionInfo{Name: req.Name, Hash: req.Hash}
	if _, native := f.Native.Lookup(req.Name); native || f.IsCompiled(info) || f.full() {
		return &locuspb.PrepareFunctionResponse{Finished: true}, nil
	}
	var module []byte // nil, not empty: it is fetched
	if len(req.Module) > 0 {
		module = req.Module
	}
	_, loaded := f.start(ctx, info, module, func() uint64 { return 0 })
	wait := time.NewTimer(PrepareWait)
	defer wait.Stop()
	select {
	case <-loaded: // also if it failed: the function's callers will be told
		return &locuspb.PrepareFunctionResponse{Finished: true}, nil
	case <-wait.C:
		return &locuspb.PrepareFunctionResponse{}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
