// Package cost counts what three nodes do for an operation: system calls, syncs, messages, writes to the engine,
// allocations and more. It is the library behind "locus bench cost".
//
// Times depend on the machine and on what else runs there. Counts hardly do, so a change of a few percent shows, on any
// machine. Only the CPU time in the report is measured by a clock.
//
//	start three nodes ─▶ keyspaces with data ─▶ each column: counters, a fixed number of operations, counters
//
// The client runs in this process, and only its CPU time is reported. No process and no file stays behind.
//
// Start with Run.
package cost
