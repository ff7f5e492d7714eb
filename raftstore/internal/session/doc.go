// Package session has a range's sessions: what each client has done there, so that a command which arrives twice takes
// effect once (rules B1 to B5).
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
//
// # The protocol
//
// Each range keeps a replicated session table with the results of recent commands. Two simpler designs do not work. If
// results simply expired, a late retry would find nothing and run again. If the table kept only the highest command
// number, command 7 would look like a duplicate whenever command 8 overtook it.
//
//   - The client (internal/protocol/clientcore) gives each command a session, a number and an expiry, which identify it in all
//     its attempts (rule B1, Table.Check). It retries until it has the outcome, with three exceptions (rule B6, in that
//     package).
//   - The table keeps a session until all its commands have expired (rule B2, Table.ended), so it makes room by
//     rejecting new commands and never by evicting (rule B3, Table.admit).
//   - A retry finds the result while that is only proposed (rule B4, raftstore/eval_results.go), after a split or a
//     snapshot (rule B5, raftstore/eval_batch.go), and after a merge (rule M7, Table.Absorb).
//   - The result of a bulk write says which of its records were written (rule B7, raftstore/eval_extra.go).
//
// A session expires with the deadlines of its commands, because with a long idle timeout, short-lived clients would
// fill the table. A client's share shrinks as the table fills, because a fixed quota is too small for one import or too
// large for many. A client has a separate session for each range, so that an unavailable range cannot stop the others
// from discarding results.
//
// Rule I7: No command takes effect twice.
// This holds however often the command is retried, duplicated or delayed. Rules B1 to B5 preserve it.
//
// Without it: the response to an increment is lost, the client sends it again, and the counter rises by two.
//
// Tests: the simulation (counter); TestWorkersUnderLoad; the tests of B1 to B5.
package session
