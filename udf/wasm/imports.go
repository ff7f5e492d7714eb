package wasm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/locuskv/locus/internal/base/lists"
)

// Names of the modules that guests may import from.
const (
	moduleLocus = "locus"
	moduleWASI  = "wasi_snapshot_preview1"
)

// importSend is the import by which a guest sends calls to other keys.
const importSend = "send"

// wasiAllowed are the WASI functions that the runtimes of Go (GOOS=wasip1) and of C libraries import before a program
// itself needs any. wazero implements them here with no file system, no arguments and no environment, and with the
// call's clock and random numbers. Functions that open files or sockets are not in the list.
var wasiAllowed = []string{
	"args_get", "args_sizes_get", "environ_get", "environ_sizes_get",
	"clock_res_get", "clock_time_get", "random_get", "sched_yield", "poll_oneoff", "proc_exit",
	"fd_close", "fd_fdstat_get", "fd_fdstat_set_flags", "fd_filestat_get", "fd_prestat_get", "fd_prestat_dir_name",
	"fd_read", "fd_seek", "fd_write",
}

func importAllowed(module, name string) bool {
	switch module {
	case moduleLocus:
		return hostFunction(name) != nil
	case moduleWASI:
		return slices.Contains(wasiAllowed, name)
	}
	return false
}

// lacking explains, for the error of an import that is not allowed, what guests don't have. An author who called
// os.ReadFile does not know the import by its name.
func lacking(module, name string) string {
	switch {
	case module != moduleWASI:
		return ""
	case strings.HasPrefix(name, "sock_"):
		return ": a function has no network access (in Go, package net)"
	case strings.HasPrefix(name, "path_") || strings.HasPrefix(name, "fd_"):
		return ": a function has no file access (in Go, package os)"
	}
	return ""
}

// signature is the type of a function: its parameters and results.
type signature struct{ params, results []api.ValueType }

const (
	i32 = api.ValueTypeI32
	i64 = api.ValueTypeI64
)

func sig(params []api.ValueType, results ...api.ValueType) signature {
	return signature{params: params, results: results}
}

func (s signature) of(d api.FunctionDefinition) bool {
	return slices.Equal(s.params, d.ParamTypes()) && slices.Equal(s.results, d.ResultTypes())
}

func (s signature) String() string { return typeNames(s.params) + " -> " + typeNames(s.results) }

func typeNames(types []api.ValueType) string {
	names := lists.Map(types, api.ValueTypeName)
	return "(" + strings.Join(names, ", ") + ")"
}

// exportSpec is one export of the ABI.
type exportSpec struct {
	name string
	signature
}

// The exports of a guest. A module needs those of calls, range functions or map functions only if it declares such a
// function.
var (
	exportVersion  = exportSpec{"locus_abi_version", sig(nil, i32)}
	exportDescribe = exportSpec{"locus_describe", sig(nil, i64)}
	exportAlloc    = exportSpec{"locus_alloc", sig([]api.ValueType{i32}, i32)}
	exportCall     = exportSpec{"locus_call", sig([]api.ValueType{i32, i32, i32}, i64)}
	exportInit     = exportSpec{"locus_range_init", sig([]api.ValueType{i32, i32, i32})}
	exportAdd      = exportSpec{"locus_range_add", sig([]api.ValueType{i32, i32})}
	exportMerge    = exportSpec{"locus_range_merge", sig([]api.ValueType{i32, i32})}
	exportEncode   = exportSpec{"locus_range_encode", sig(nil, i64)}
	exportResult   = exportSpec{"locus_range_result", sig(nil, i64)}
	exportMap      = exportSpec{"locus_map", sig([]api.ValueType{i32, i32}, i64)}
	// exportSetup is called once per instance if the module exports it. It initializes Go's runtime, or runs C++
	// constructors.
	exportSetup = exportSpec{"_initialize", sig(nil)}
	// exportCallKeys serves calls on several keys if the module exports it. An import for the keys would be in every guest
	// in Go, and nodes that don't know an import refuse the module. They ignore an export.
	exportCallKeys = exportSpec{"locus_call_keys", sig([]api.ValueType{i32, i32, i32, i32}, i64)}
	// exportCallAs serves procedures with the name of their caller if the module exports it, for the same reason.
	exportCallAs = exportSpec{"locus_call_as", exportCallKeys.signature}

	exportsOptional = []exportSpec{exportSetup, exportCallKeys, exportCallAs}
	exportsOfAll    = []exportSpec{exportVersion, exportDescribe, exportAlloc}
	exportsOfCalls  = []exportSpec{exportCall}
	exportsOfRange  = []exportSpec{exportInit, exportAdd, exportMerge, exportEncode, exportResult}
	exportsOfMap    = []exportSpec{exportInit, exportMap}

	exportsOfAnyKind = [][]exportSpec{exportsOptional, exportsOfAll, exportsOfCalls, exportsOfRange, exportsOfMap}
)

const abiVersion = 1

// checkSignatures compares the types of the functions that a compiled module imports from "locus" with the host's.
func checkSignatures(m wazero.CompiledModule) error {
	for _, d := range m.ImportedFunctions() {
		module, name, _ := d.Import()
		if module != moduleLocus {
			continue
		}
		if h := hostFunction(name); !h.of(d) {
			return badModule("it imports %q of %q as %s, but it is %s", name, module,
				sig(d.ParamTypes(), d.ResultTypes()...), h.signature)
		}
	}
	return nil
}

// checkExports returns an error if a compiled module lacks one of the exports, or has it with another type.
func checkExports(m wazero.CompiledModule, specs []exportSpec) error {
	have := m.ExportedFunctions()
	for _, spec := range specs {
		d, ok := have[spec.name]
		if !ok {
			return badModule("it does not export the function %s %s", spec.name, spec.signature)
		}
		if !spec.of(d) {
			return badModule("it exports %s as %s, but it must be %s", spec.name, sig(d.ParamTypes(), d.ResultTypes()...), spec.signature)
		}
	}
	return nil
}

// checkMemoryExport returns an error if a compiled module does not export its memory, which all pointers refer to.
func checkMemoryExport(m wazero.CompiledModule) error {
	if _, ok := m.ExportedMemories()["memory"]; !ok {
		return fmt.Errorf("it does not export its memory under the name %q", "memory")
	}
	return nil
}
