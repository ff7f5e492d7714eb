// Package wasm runs WebAssembly functions on wazero. A node has one Runtime. Runtime.Compile checks a module and
// returns a Function, which implements udf.Runnable like a native function. docs/reference/abi.md specifies what a guest exports
// and imports.
//
//	Runtime --Compile--> Function --> pool --> instance --> guest's exports
//	           |                                 ^   | imports "locus": get, scan, put, delete, ...
//	           +- meter: counts instructions     +---+ (host.go checks pointers and bounds results)
//
// What it guarantees:
//   - A guest can access only its arguments, and what its kind allows of the data of the call: no files,
//     no network, no environment. Its clock is the call's timestamp, and its random numbers are derived from the
//     cluster's secret and the call's ID or, in a range or map function, its argument and its batch.
//   - No call sees the memory that a call of another user or partition has left (scope.go).
//   - Data that the guest's manifest does not let it read never enters its memory (I13, udf.Guard and CheckBatch).
//   - Every pointer and length from a guest is checked against the size of its memory. An invalid one ends the call.
//   - Memory, tables, results, written bytes, open scans and log lines are bounded (Options, limits.go).
//   - The instructions of every entry into a guest are bounded: that is its fuel. Package meter defines how it is
//     counted, and limits.go the price of the host's work. A guest that uses up its fuel ends with
//     api.ErrFuelExhausted.
//   - A guest delays Go's garbage collector, and the cancellation by its caller, by one slice of meter.Slice
//     instructions at most. That takes 0.1 to 1 ms, or 2 ms for one instruction that moves all of the guest's memory
//     (16 MiB).
//   - An instance serves one call or one accumulator at a time. It is discarded after a trap, an exit, or when the
//     guest was stopped because of its fuel, its time or its caller. Each range run begins with a new accumulator.
//   - At most Options.Workers guests run at once on a node, and as many more in optimistic mode and as procedures. So
//     guests can't keep all processors from the node's own work for longer than a slice.
//   - The memory of all instances is bounded by Options.PoolBytes, unless the instances in use need more than that.
//
// What it never does:
//   - It does not share instances between functions, except those of one app, and does not run start sections.
//   - It does not occupy a worker while it waits for an instance, or while an accumulator waits for its next batch.
//   - It does not occupy a worker, or use fuel or time, while a procedure waits for its transaction (procedure.go).
//   - It does not check the time while a guest computes: only fuel bounds that. Time is checked when the guest calls
//     the host.
//
// The sandbox relies on the correctness of wazero's compiler.
//
// Locks: memoryBudget.mu guards the idle instances of all pools. It is never held while a guest runs, the store is
// accessed, or an instance is closed. The mutex of Runtime.modules is taken before that of Runtime.code.
//
// Start reading at function.go, then instance.go, fuel.go and host.go.
package wasm
