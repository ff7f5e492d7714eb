package fncmd

import (
	"context"
	"os"
	"path/filepath"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/udf/codecache"
	"github.com/locuskv/locus/udf/local"
)

// MaxUserCompiledBytes bounds the compiled modules in the user's cache. It is enough for about thirty Go guests.
const MaxUserCompiledBytes = 512 << 20

// runTrial runs a function. Compiling a guest written in Go takes seconds, so the compiled module is kept for the next
// run: in the directory that LOCUS_COMPILED_DIR names, or else in the user's cache.
func runTrial(ctx context.Context, env *cli.Env, app *local.App, module []byte, o local.Options) (*local.Report, error) {
	chosen := env.Getenv(cli.CompiledDirVariable)
	o.CompiledDir = chosen
	if chosen == "" {
		if o.CompiledDir = userCompiledDir(); o.CompiledDir != "" {
			defer codecache.Trim(MaxUserCompiledBytes, o.CompiledDir)
		}
	}
	if app == nil {
		app, _ = local.OpenApp(ctx, module, o.CompiledDir) // Run returns the error
	}
	if app != nil {
		return app.Call(ctx, o)
	}
	report, err := local.Run(ctx, module, o)
	if err == nil || report.Function != "" || ctx.Err() != nil || o.CompiledDir == chosen {
		return report, err
	}
	if kept, _ := filepath.Glob(filepath.Join(o.CompiledDir, "wazero-*", "*")); len(kept) > 0 {
		return report, err
	}
	// The module was refused and the cache is empty, perhaps because nothing can be written to it, for example on a
	// full disk. The user has not asked for a cache, so the function runs without one.
	o.CompiledDir = ""
	return local.Run(ctx, module, o)
}

// userCompiledDir creates the directory of compiled modules in the user's cache. It is "" if it can't be written.
func userCompiledDir() string {
	base, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	dir := filepath.Join(base, "locus", "compiled")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return ""
	}
	probe, err := os.CreateTemp(dir, "probe")
	if err != nil {
		return ""
	}
	_ = probe.Close()
	_ = os.Remove(probe.Name())
	return dir
}
