// Package udf declares user-defined functions, holds those that are compiled into a node, and gives the server one
// interface (Runnable) to run a function, whether it is native Go or WebAssembly (package udf/wasm).
//
// A native function is declared with Pure, ReadOnly, ReadWrite, Procedure, Range or Map, and passed to the server in a
// Registry:
//
//	square := udf.Pure("square", func(_ context.Context, x int32) (int64, error) { return int64(x) * int64(x), nil })
//	registry, err := udf.NewRegistry(square)
//
// The same function body can be built into a WebAssembly guest with package udf/guest, which has the same types.
//
//	server --Runnable--> native (this package) --> func(ctx, Tx, In) (Out, error)
//	  |                  udf/wasm.Function     --> guest instance
//	  +-- StoreView, StoreTx: the data that the server lets a call see (user keys only)
//
// What it guarantees:
//   - A panic of a native function fails the call with an *api.FunctionError and never stops the node. This holds for
//     calls, parts of range and map functions, merges, and the methods of a function's errors, arguments and results.
//   - If the store returns an error during a call, the call ends with that error, even if the function ignores it. So a
//     swallowed error never commits half of a call.
//   - A function is only ever called with the codec that it was declared with.
//   - A function reads and writes only what its options (for a guest: its manifest) allow. A denied access is refused
//     before the store is asked (Guard, invariant I13).
//   - Each run of a range function has its own accumulators. Runs share nothing.
//
// Some faults of a native function can't be recovered from. These end the process: a panic in a goroutine that the
// function started (recover there and return the error instead), a stack overflow, a map that is written while it is
// read, and os.Exit. runtime.Goexit ends the goroutine that writes the data of a range; testing's FailNow and Fatal
// call it, so return an error instead.
//
// A call of a native function on a key may take 500 ms, or 10 s if its caller chose optimistic mode. Then its context
// ends. If the function returns the context's error, as it is or wrapped, the caller gets an *api.FuelError that names
// the limit, and the call is not repeated. A function that ignores its context can't be stopped, and if it may write,
// all other writes of the range wait for it. The contexts of other functions end with the deadline of the caller.
//
// Several goroutines of a function may share its Reader or Tx, as long as only one uses it at a time. Any use after the
// call has ended returns an error.
//
// What it never does: it does not stop a native function, and does not bound its memory, because it is trusted like the
// rest of the binary (WebAssembly functions are bounded). It keeps no state between calls and starts no goroutine.
//
// Start reading at Runnable, then native.go and guard.go.
package udf
