// Package invariant stops the process when a condition that must always hold does not.
//
// A broken invariant means that memory or code can't be trusted any more. Continuing could turn a crash, which Locus
// survives, into wrong data, which it does not. So Check panics with the state that it is given, and no caller may
// recover from that and continue as before.
//
// Check is for conditions that are cheap to test; they stay on in production. Costly ones are guarded by Enabled, a
// constant that is true under -race and under the build tag locus_invariants. Otherwise it is false, and the compiler
// removes them.
//
//	invariant.Check(ts > last, "I4: range %s: timestamp %s after %s", id, ts, last)
//	if invariant.Enabled {
//		invariant.Check(sortedByKey(batch), "batch of %d records is out of order", len(batch))
//	}
//
// The package is never for conditions that a user, a peer or a disk can cause: those get errors.
package invariant
