// Package jsbuild turns a TypeScript or JavaScript project into an ordinary WebAssembly module. It needs no other program.
//
//  1. esbuild bundles the project with the SDK in udf/guest/typescript (bundle.go).
//  2. The project's copy of the engine QuickJS (engine.go) is linked with the adapter (link.go), whose source is in the
//     directory adapter. The result is a guest with the functions compile and load.
//  3. These run in a local sandbox: one compiles the bundle, and the other runs its top level and returns the memory.
//  4. That memory becomes the data of the module. Every call starts from a copy of it.
//
// The adapter also runs the usual calls of tables, queues and counters, without the interpreter (adapter/methods.h).
//
// The same sources give the same module. All apps have the same code (barrier.go) and differ only in their data, as do
// all other modules with procedures, and all without. So a node compiles the engine at most three times.
//
// Start reading at Build.
package jsbuild
