package wasm

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"slices"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/experimental"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/appbind"
	"github.com/locuskv/locus/udf/internal/colbatch"
	"github.com/locuskv/locus/udf/internal/meter"
	"github.com/locuskv/locus/udf/internal/sequenced"
	"github.com/locuskv/locus/udf/internal/shape"
)

// Runtime compiles and runs the modules of one node. It is safe for concurrent use.
type Runtime struct {
	options Options
	wazero  wazero.Runtime
	cache   wazero.CompilationCache // nil without a CacheDir
	// workers holds a token for each running guest, and optimisticWorkers for each running guest in optimistic mode.
	// Those may run for seconds, so they have workers of their own and don't delay other calls.
	workers, optimisticWorkers chan struct{}
	// procedureWorkers holds a token for each procedure that is computing, as opposed to waiting for its transaction.
	procedureWorkers chan struct{}
	// spareSlots holds a token for each instance that a procedure uses beyond Options.MaxInstances.
	spareSlots chan struct{}
	// viewWorkers and spareViewSlots are the same for views.
	viewWorkers, spareViewSlots chan struct{}
	// briefViewWorkers holds a token for each view that runs to its end (package sequenced), and so must not wait for a
	// long one. There is one for each processor.
	briefViewWorkers chan struct{}
	budget           *memoryBudget
	modules          moduleCache[*program]              // by the hash of the whole module
	code             moduleCache[wazero.CompiledModule] // by the hash of what wazero compiles
	compiles         bool                               // guests run as compiled code, and not in wazero's interpreter
}

// NewRuntime returns a runtime that uses wazero's compiler, or wazero's interpreter on platforms that the compiler
// does not support. The caller must close it.
func NewRuntime(o Options) (*Runtime, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o = o.withDefaults()
	config := o.engineConfig(wazero.NewRuntimeConfig())
	if o.Interpreter {
		config = o.engineConfig(wazero.NewRuntimeConfigInterpreter())
	}
	r := &Runtime{
		options: o, budget: &memoryBudget{limit: o.PoolBytes},
		compiles: !o.Interpreter && runtime.GOOS == "linux" && (runtime.GOARCH == "amd64" || runtime.GOARCH == "arm64"),
		workers:  make(chan struct{}, o.Workers), optimisticWorkers: make(chan struct{}, o.Workers),
		procedureWorkers: make(chan struct{}, o.Workers),
		spareSlots:       make(chan struct{}, o.PoolBytes/2/(int64(o.MemoryLimitPages)<<16)),
		viewWorkers:      make(chan struct{}, o.Workers),
		briefViewWorkers: make(chan struct{}, runtime.GOMAXPROCS(0)),
		spareViewSlots:   make(chan struct{}, o.PoolBytes/2/(int64(o.MemoryLimitPages)<<16)),
	}
	if o.CacheDir != "" {
		cache, err := wazero.NewCompilationCacheWithDir(o.CacheDir)
		if err != nil {
			return nil, fmt.Errorf("wasm: open the cache of compiled modules: %w", err)
		}
		r.cache = cache
		config = config.WithCompilationCache(cache)
	}
	ctx := context.Background()
	r.wazero = wazero.NewRuntimeWithConfig(ctx, config)
	if _, err := wasi_snapshot_preview1.Instantiate(experimental.WithFunctionListenerFactory(ctx, wasiCharges{}), r.wazero); err != nil {
		return nil, fmt.Errorf("wasm: create the module %s: %w", moduleWASI, err)
	}
	if err := instantiateHost(ctx, r.wazero); err != nil {
		return nil, fmt.Errorf("wasm: create the module %s: %w", moduleLocus, err)
	}
	return r, nil
}

// Close closes every instance. REQUIRES: no call is in progress, and no accumulator is open.
func (r *Runtime) Close() error {
	ctx := context.Background()
	err := r.wazero.Close(ctx)
	if r.cache != nil {
		cerr := r.cache.Close(ctx)
		if err == nil {
			err = cerr
		}
	}
	return err
}

// acquireWorker waits for a free worker. The caller must call release when the guest has stopped running.
func (r *Runtime) acquireWorker(ctx context.Context, kind udf.Kind) (release func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	workers := r.workersFor(ctx, kind)
	if err := enter(ctx, workers); err != nil {
		return nil, err
	}
	return func() { <-workers }, nil
}

// workersFor returns the workers of a kind of run. Views have their own, so that no writer waits for one.
func (r *Runtime) workersFor(ctx context.Context, kind udf.Kind) chan struct{} {
	switch {
	case kind == udf.KindView && sequenced.Is(ctx):
		return r.briefViewWorkers
	case kind == udf.KindView:
		return r.viewWorkers
	case kind == udf.KindProcedure && !sequenced.Is(ctx):
		return r.procedureWorkers
	case udf.IsOptimistic(ctx):
		return r.optimisticWorkers
	}
	return r.workers
}

// enter takes a place, and waits for it if there is none. Only then it asks for ctx.Done, which may start a timer.
func enter(ctx context.Context, places chan<- struct{}) error {
	select {
	case places <- struct{}{}:
		return nil
	default:
	}
	select {
	case places <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Compile checks a module and returns one of its functions: the one that its manifest declares under name, or its
// only one. A faulty module is an *api.InvalidArgumentError, and one that is too large an *api.LimitError. Compiling
// a guest written in Go takes about a second. The caller must close the function.
// The functions of an app need names such as "tickets:reserve", and can then access only that app.
func (r *Runtime) Compile(ctx context.Context, name string, module []byte) (*Function, error) {
	_, member, _ := appfmt.Split(name)
	if reason := shape.CheckName(member); reason != "" {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("the function name %q %s", name, reason)}
	}
	return r.compileAs(ctx, name, fmt.Sprintf("the module of function %q", name), module)
}

// CompileFirst is Compile for a caller that does not know the module's functions. It returns the first one, without a
// name. Function.AllDeclared lists them all.
func (r *Runtime) CompileFirst(ctx context.Context, module []byte) (*Function, error) {
	return r.compileAs(ctx, "", "the module", module)
}

// compileAs compiles a function. subject names the module in errors.
func (r *Runtime) compileAs(ctx context.Context, name, subject string, module []byte) (*Function, error) {
	if len(module) > r.options.MaxModuleBytes {
		return nil, &api.LimitError{What: "size of " + subject, Limit: int64(r.options.MaxModuleBytes), Got: int64(len(module))}
	}
	f, err := r.compile(ctx, name, module)
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("%s was refused: %v", subject, err)}
	}
	return f, nil
}

func (r *Runtime) compile(ctx context.Context, name string, module []byte) (*Function, error) {
	p, err := r.modules.get(ctx, module, func() (*program, error) {
		return r.prepare(context.WithoutCancel(ctx), module) // other callers may be waiting for this compilation
	})
	if err != nil {
		return nil, err
	}
	return r.newFunction(ctx, name, p)
}

// Sibling is Compile for another function of the same module, without the cost of hashing it.
// REQUIRES: f is not closed.
func (f *Function) Sibling(ctx context.Context, name string) (udf.Runnable, error) {
	p, _ := f.runtime.modules.use(f.program.hash)
	sibling, err := f.runtime.newFunction(ctx, name, p)
	if err != nil {
		return nil, err
	}
	return sibling, nil
}

// newFunction takes over the caller's use of a program.
func (r *Runtime) newFunction(ctx context.Context, name string, p *cachedModule[*program]) (*Function, error) {
	f := &Function{runtime: r, name: name, program: p, compiled: p.value.code.value}
	f.pool = newPool(f, r.budget, r.options.MaxInstances)
	if err := f.inspect(ctx); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// prepare checks and compiles a module.
func (r *Runtime) prepare(ctx context.Context, module []byte) (*program, error) {
	resets, hashes := bytes.Contains(module, typeScriptMark), bytes.Contains(module, maphashMark)
	module, err := restrict(module, r.options.MemoryLimitPages)
	if err != nil {
		return nil, err
	}
	if module, err = meter.Rewrite(module); err != nil {
		return nil, err
	}
	module, image := splitImage(module)
	code, err := r.code.get(ctx, module, func() (wazero.CompiledModule, error) { return r.compileModule(ctx, module) })
	if err != nil {
		return nil, fmt.Errorf("it is not valid WebAssembly: %w", err)
	}
	return &program{image: image, code: code, cache: &r.code, resets: resets, hashes: hashes}, nil
}

// inspect checks the exports and imports of a compiled module and reads its manifest, with the pool's first instance
// unless another function of the app has read it.
func (f *Function) inspect(ctx context.Context) error {
	if err := checkSignatures(f.compiled); err != nil {
		return err
	}
	if err := checkExports(f.compiled, exportsOfAll); err != nil {
		return err
	}
	if err := checkMemoryExport(f.compiled); err != nil {
		return err
	}
	for _, spec := range exportsOptional {
		if d, ok := f.compiled.ExportedFunctions()[spec.name]; ok && !spec.of(d) {
			return checkExports(f.compiled, []exportSpec{spec})
		}
	}
	m := f.program.value.manifest.Load()
	if m == nil {
		i, err := f.pool.get(ctx, scope{})
		if err != nil {
			return err
		}
		defer func() {
			// The instance was created before the function's own memory limit was known, and with a fixed seed.
			i.broken = i.broken || f.entry.Limits.Memory > 0 || i.seeded
			f.pool.put(i)
		}()
		if m, err = i.describe(ctx); err != nil {
			return err
		}
		if m.app != nil {
			f.program.value.manifest.Store(m)
		}
	}
	return f.declare(ctx, m)
}

// declare makes the function the entry of a manifest that has its name.
func (f *Function) declare(ctx context.Context, m *manifest) (err error) {
	entries := m.entries
	_, member, _ := appfmt.Split(f.name)
	if f.index, err = choose(entries, member); err != nil {
		return err
	}
	f.entry = entries[f.index]
	if err := f.bind(m); err != nil {
		return err
	}
	f.allDeclared, f.declaresApplications = m.names, m.declaresApplications
	f.schema = colbatch.NewSchema(f.entry.Columns, f.entry.Reads)
	f.hasColumns = slices.ContainsFunc(entries, func(e shape.Entry) bool { return len(e.Columns) > 0 })
	f.hasProcedures = slices.ContainsFunc(entries, func(e shape.Entry) bool { return e.Kind == udf.KindProcedure })
	f.hasViews = slices.ContainsFunc(entries, func(e shape.Entry) bool { return e.Kind == udf.KindView })
	if f.entry.Limits.Memory > 0 {
		if err := f.checkOwnMemory(ctx, m.memory); err != nil {
			return err
		}
	}
	switch f.entry.Kind {
	case udf.KindRange:
		return checkExports(f.compiled, exportsOfRange)
	case udf.KindMap:
		return checkExports(f.compiled, exportsOfMap)
	}
	return checkExports(f.compiled, exportsOfCalls)
}

// manifest is what a module says about itself. It is immutable.
type manifest struct {
	entries              []shape.Entry
	names                []string         // of the entries
	app                  *appbind.Binding // of the first entry; nil if the module is not that of an app
	memory               uint32           // the size of a new instance in bytes
	declaresApplications bool
}

const describing = "manifest"

// manifestText checks the guest's ABI version, and returns its manifest.
func (i *instance) manifestText(ctx context.Context, b bound) (text []byte, err error) {
	_, err = i.enter(ctx, env{}, b, func(ctx context.Context) error {
		version, err := i.call(ctx, &exportVersion)
		if err != nil {
			return err
		}
		if int32(version) != abiVersion {
			return badModule("it was built for version %d of the ABI; this node has version %d", int32(version), abiVersion)
		}
		at, err := i.call(ctx, &exportDescribe)
		if err != nil {
			return err
		}
		text, err = i.copyOut(at, describing)
		return err
	})
	return text, err
}

// describe reads and checks the guest's manifest.
func (i *instance) describe(ctx context.Context) (*manifest, error) {
	text, err := i.manifestText(ctx, i.f.bounds(ctx, i.f.Kind()))
	if err != nil {
		return nil, err
	}
	m := &manifest{memory: i.module.Memory().Size()}
	if m.entries, err = shape.ParseManifest(string(text)); err != nil {
		if bytes.HasPrefix(text, []byte(shape.ManifestHeader+"\napp ")) { // a quote would show only the definition
			return nil, fmt.Errorf("its manifest is not valid: %w", err)
		}
		return nil, fmt.Errorf("its manifest %q can't be read: %w", clip(text), err)
	}
	m.declaresApplications = declaresApplications(string(text), m.entries)
	for _, e := range m.entries {
		m.names = append(m.names, e.Name)
	}
	if m.entries[0].App != "" {
		m.app, err = appbind.Bind("", m.names[0], m.entries)
	}
	return m, err
}

func clip(b []byte) []byte { return b[:min(len(b), 200)] }

// choose returns the index of the manifest entry that name selects.
func choose(entries []shape.Entry, name string) (int, error) {
	names := make([]string, len(entries))
	for i, e := range entries {
		if e.Name == name {
			return i, nil
		}
		names[i] = e.Name
	}
	if len(entries) == 1 || name == "" {
		return 0, nil
	}
	return 0, badModule("it declares the functions %q, and none has that name: choose one of these", names)
}
