// Package meter rewrites WebAssembly modules so that they count the instructions they execute, and trap when they have
// used up their fuel. It is a pure function of the module's bytes and depends on no engine.
//
// The fuel of an entry is in two globals that are added to the module: Left, the remaining fuel of the current slice,
// and Rest, the fuel beyond that slice. The rewriter inserts this code:
//
//	Left -= cost of the instructions executed since the last charge     at joins, before calls, before returns
//	if Left < 0: call refill                                            at the start of each function and loop iteration
//
//	refill: yield to Go's scheduler; trap if Stop is set or Rest is 0; otherwise move a slice from Rest to Left
//
// # Costs
//
// Each executed instruction costs 1, except that block, loop, else, end and nop are free. In addition:
//   - memory.copy, fill and init cost 1 for each 8 bytes, and table.copy, fill and init 1 for each element. This is
//     charged before they run.
//   - memory.grow costs 8192 for each page that it adds, and table.grow 1 for each element. If they return -1 they cost
//     64.
//
// So an entry that returns has used exactly the number of its instructions, on any engine: with that much fuel it runs
// again, with one less it does not.
//
// # Charging
//
// Costs are not charged instruction by instruction. The rewriter knows at each place of the code how much cost is
// pending, which means executed but not charged yet, because all paths that meet at a join arrive with the same pending
// cost: a path with more pending cost charges the difference before the join. A loop begins with nothing pending, so a
// loop with a single path charges once per iteration. If an instruction traps, the pending cost is never charged.
//
// Fuel may run out between the last check and the return of an entry. So after an entry that returned, the host must
// treat a negative sum of Left and Rest as exhaustion, too.
//
// # Guarantees
//
//   - A module that does not run out of fuel behaves exactly as before: results, memory, tables, globals, traps and
//     exports are the same, apart from the added exports of globals. The only difference is the depth at which
//     recursion overflows the engine's stack.
//   - No index in the module changes. The additions (a function, three globals, types, locals) come after the existing
//     items. A module that uses one of their indices is refused, as the compiler would have refused the original.
//   - Between two checks of the fuel, no loop completes an iteration and no function is entered. When a function
//     returns, the last check was at most 64 instructions ago, or in a function that it called. So a module exceeds its
//     fuel by less than twice the length of a function, plus 64 instructions for each function that returns meanwhile.
//     It exceeds a slice by no more than that before Go's scheduler and garbage collector can run.
//   - The result is valid if and only if the module was valid, custom sections aside. Anything beyond WebAssembly 2.0
//     is refused with an error that names it.
//   - The result has at most four times the size of the module, plus 64 KiB. Item counts are checked before a compiler
//     would allocate memory for them. Rewriting takes linear time, and memory for the module, the result, and a bounded
//     number of blocks, branches and calls per function.
//
// Custom sections (names, DWARF) are dropped, because only debuggers use them.
//
// # Generated code
//
// In a function with a loop the fuel is in a local, which compilers keep in a register: it is loaded from Left at the
// start, and stored to Left at the end and around calls. Other functions use the global directly. So after a trap Left
// has the value of the last call or refill, and gives a lower bound of the fuel used.
//
// A br_if becomes an if that contains a br, so that the pending cost can be charged on the way. It is also faster:
// wazero compiles it to a comparison and a jump, and a br_if to a join to four instructions. refill is called outside
// of loops that contain no other calls, see label.isDoubled.
//
// Go's compiler routes every jump through a br_table. Forward jumps become direct branches, see dispatcher.
//
// refill yields to Go's scheduler with "memory.grow 0": for this instruction wazero's compiled code returns to Go,
// where a goroutine can be preempted. An imported function would do the same, but would shift the index of every
// function.
//
// # Rejected alternatives
//
// Each of these made guests slower, or let them run on without fuel:
//   - Charging a loop's whole body at its start counts up to ten times what is executed, because Go compiles a function
//     into one loop around a switch.
//   - Charging each run of instructions between branches before it executes: a byte search took 1.5 to 1.75 times as
//     long.
//   - Checking the fuel only at the start of functions and loop iterations: 50,000 nested calls that returned one after
//     another ran for 11 s after the fuel was used up.
//   - Calling refill inside of each loop: wazero then stores all variables that the loop changes to the stack in each
//     iteration.
//   - Keeping the fuel only in the global: a Go guest took twice as long.
//
// Start reading at meter.go, then function.go (what is counted) and write.go (the code that counts it).
package meter
