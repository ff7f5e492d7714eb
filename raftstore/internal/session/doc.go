// Package session has a range's sessions: what each client has done there, so that a command which arrives twice takes
// effect once (docs/internals/invariants, rules B1 to B5).
//
// The range's records are authoritative, and equal on all replicas. Each is what one entry has added to one session, a
// Delta. The Table is the union of the records in memory, for the sequencer of the leaseholder.
//
// It guarantees that a command's result is found again for as long as a copy of the command may arrive, and that the
// table stays within its limit. The default limit, 2 MiB, leaves room for clients that are killed and so never release
// their sessions: 1,900 a second, if each writes once with a deadline of 10 s.
//
// It never writes to the engine: it returns the writes that belong into the next entry. It never reads a clock, and its
// types are not safe for concurrent use.
//
// Start reading at Table.Check, which decides whether a command may be evaluated, and Table.Record.
package session
