package wasm

import (
	"context"
	"fmt"

	"github.com/tetratelabs/wazero"
	wasm "github.com/tetratelabs/wazero/api"

	"github.com/locuskv/locus/udf/codecache"
)

// engineConfig sets the options that all engines of a runtime share. It does not enable WebAssembly 3.0 features,
// because restrict can bound only those of 2.0.
func (o *Options) engineConfig(c wazero.RuntimeConfig) wazero.RuntimeConfig {
	return c.WithCoreFeatures(wasm.CoreFeaturesV2).WithMemoryLimitPages(o.MemoryLimitPages)
}

// compileModule makes wazero compile a module, or load it from the cache directory. wazero's cache files have a
// checksum, and a damaged file makes every attempt fail with an error that looks like that of an invalid module. So
// if compiling fails although the module is valid, compileModule clears the cache and tries again.
func (r *Runtime) compileModule(ctx context.Context, module []byte) (wazero.CompiledModule, error) {
	m, err := compileWith(ctx, r.wazero, module)
	if err == nil || r.options.CacheDir == "" || !r.valid(ctx, module) {
		return m, err
	}
	codecache.Drop(r.options.CacheDir)
	return compileWith(ctx, r.wazero, module)
}

// compileWith compiles a module with an engine. No module should make wazero panic, but if one does, the panic
// becomes an error and does not end the node.
func compileWith(ctx context.Context, engine wazero.Runtime, module []byte) (m wazero.CompiledModule, err error) {
	defer func() {
		if p := recover(); p != nil {
			m, err = nil, fmt.Errorf("compilation failed: %v", p)
		}
	}()
	return engine.CompileModule(ctx, module)
}

// valid reports whether a module is valid. It uses an engine without cache files.
func (r *Runtime) valid(ctx context.Context, module []byte) bool {
	interpreter := wazero.NewRuntimeWithConfig(ctx, r.options.engineConfig(wazero.NewRuntimeConfigInterpreter()))
	defer func() { _ = interpreter.Close(context.Background()) }() // it has no instances, so closing it can't fail
	_, err := compileWith(ctx, interpreter, module)
	return err == nil
}
