package jsbuild

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/wasm"
)

const (
	// buildFuel bounds the compiler and the top level of a script. It lasts for several seconds.
	buildFuel = 10_000_000_000
	// buildMemory has room for the argument, which the adapter takes at 48 MiB.
	buildMemory = 64 << 20
	// maxImage bounds the memory with which a module starts, so that its calls have a quarter of a node's 16 MiB left.
	maxImage = 12 << 20
	// largeImage is reached only with libraries or large constants.
	largeImage = 3 << 20

	memoryAdvice = `import less, keep large constants in a keyspace, or write "args: () => z.object(...)" ` +
		"to make a validator only when its function is called"
)

// Options configure a build.
type Options struct {
	// CacheDir keeps the compiled engine between builds. Default: no cache.
	CacheDir string
	// Log gets warnings, and what the top level of the script logs. Default: they are discarded.
	Log io.Writer
}

// Result is what Build has made.
type Result struct {
	Module []byte
	// Inputs are the absolute paths of the bundled files. They are also set if the top level has failed.
	Inputs []string
}

// Entry returns the main file of a directory, if it has one in TypeScript or JavaScript.
func Entry(dir string) (file string, ok bool) {
	for _, name := range []string{"main", "src/main", "index", "src/index"} {
		for _, extension := range []string{".ts", ".mts", ".js", ".mjs"} {
			file = filepath.Join(dir, name+extension)
			if info, err := os.Stat(file); err == nil && !info.IsDir() {
				return file, true
			}
		}
	}
	return "", false
}

// Build makes a module with the functions that a file exports. It does not check types.
func Build(ctx context.Context, entry string, o Options) (result Result, err error) {
	if o.Log == nil {
		o.Log = io.Discard
	}
	if entry, err = filepath.Abs(entry); err == nil {
		entry, err = filepath.EvalSymlinks(entry)
	}
	if err != nil {
		return result, err
	}
	engine, err := readEngine(projectOf(entry))
	if err != nil {
		return result, err
	}
	script, err := bundle(entry, o.Log)
	if err != nil {
		return result, err
	}
	runtime, err := wasm.NewRuntime(wasm.Options{
		CacheDir: o.CacheDir, Fuel: buildFuel, CallTimeout: time.Hour, MemoryLimitPages: buildMemory / pageSize, MaxResultBytes: buildMemory,
		Log: func(_, line string) { fmt.Fprintln(o.Log, line) },
	})
	if err != nil {
		return result, err
	}
	defer runtime.Close()
	result.Inputs = script.inputs
	result.Module, err = assemble(ctx, runtime, engine, script, o.Log)
	return result, err
}

// projectOf returns the nearest directory with a package.json, or else that of the file. Errors name files relative to it.
func projectOf(file string) string {
	for dir := filepath.Dir(file); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "package.json")); err == nil {
			return dir
		}
	}
	return filepath.Dir(file)
}

func assemble(ctx context.Context, runtime *wasm.Runtime, engine []byte, script *script, log io.Writer) ([]byte, error) {
	linked, err := link(engine, adapterCode, anyImport, false)
	if err != nil {
		return nil, err
	}
	image, err := load(ctx, runtime, linked, script)
	if err != nil {
		return nil, err
	}
	unused := image[pageSize:engineStackTop]
	manifest, _, _ := bytes.Cut(unused, []byte{0})
	isApp := bytes.Contains(manifest, []byte("\napp "))
	heap := float64(len(image)-engineStackTop) / 2e6 // the image has room for a second copy
	if len(image) > maxImage {
		return nil, fmt.Errorf("the code and the top level need %.1f MB, which leaves too little memory for calls: %s",
			heap, memoryAdvice)
	} else if len(image) > largeImage && !isApp {
		fmt.Fprintf(log, "note: each call starts from a copy of %.1f MB; if a library prepares itself on first use, "+
			"use it once at the top level, or every call pays for that\n", heap)
	}
	// Without the imports of transactions, a module runs in earlier cluster versions.
	if !bytes.Contains(manifest, []byte(" procedure json\n")) && !bytes.Contains(manifest, []byte(" view json\n")) {
		linked, err = link(engine, adapterCode, notOfProcedures, false)
	} else if isApp { // barriers cost fuel, which a released function may not have
		linked, err = link(engine, adapterCode, anyImport, true)
	}
	if err != nil {
		return nil, err
	}
	clear(unused)
	linked.setMemory(image)
	code := linked.encode()
	if _, err := runtime.CompileFirst(ctx, code); err != nil { // this checks the manifest
		return nil, err
	}
	return code, nil
}

// load returns the memory of the linked module after the top level of a script has run. Closing the runtime ends the
// functions; until then they share their machine code.
func load(ctx context.Context, runtime *wasm.Runtime, linked *module, script *script) ([]byte, error) {
	lines := script.lines.encode()
	header := binary.LittleEndian.AppendUint32(nil, linked.tableSize()-uint32(len(slots)))
	header = binary.LittleEndian.AppendUint32(header, uint32(len(lines)))
	builder, data := linked.encode(), script.code
	for _, step := range []string{"compile", "load"} {
		f, err := runtime.Compile(ctx, step, builder)
		if err != nil {
			return nil, err
		}
		out, err := f.CallPure(ctx, udf.CodecRaw, slices.Concat(header, lines, data))
		if failed, ok := errors.AsType[*api.FunctionError](err); ok && step == "compile" {
			return nil, errors.New(script.lines.locate(failed.Message))
		} else if ok {
			return nil, errors.New(failed.Message)
		} else if errors.Is(err, api.ErrFuelExhausted) {
			return nil, fmt.Errorf("the top level of the script did not end within %d instructions", int64(buildFuel))
		} else if errors.As(err, new(*api.LimitError)) {
			return nil, errors.New("the code and the top level need too much memory: " + memoryAdvice)
		} else if err != nil {
			return nil, err
		}
		data = out.Result
	}
	return data, nil
}
