// Package coverage makes a fresh timestamp of the whole cluster from one answer of each store, whatever the number of
// ranges. It does no I/O.
//
// A store answers with a clock and a [Report] of the spans for which that clock counts. A [Round] collects the answers,
// and says which spans they leave uncovered. The caller asks the leaseholders of those (rule C2). Reports change rarely,
// so a caller keeps them in an [Index], and a store sends its report only if the caller has another one.
//
// Stores report the spans themselves, because the client's routes may be stale, and its list of members may lack a
// store that has just joined.
//
// Rule C13: The clocks of a majority cover a range.
// A store's answer is at or above every entry in its logs, applied or not. It counts for a range only if the store's
// replica is a settled voter: it is not frozen or in a joint configuration, and it has applied each descriptor change
// and snapshot in its log, and all that the log had when the store started. A span is covered once a majority of one set
// of voters has reported it with that set. That majority shares a store with the one that committed any write, so the
// write is counted. The same holds for a change of the voters, and the store that has logged it does not report the span.
//
// Without it: a range moves from the stores 1, 2 and 3 to 3, 4 and 5, and acknowledges a write there. Store 1 has not
// heard of the change, and store 2 has logged it but not applied it. Both answer with slow clocks, and a snapshot
// misses the write.
//
// Also enforced in raftstore/store_coverage.go.
//
// Tests: TestC13… here and in raftstore; the simulation (ledger.go: fresh).
package coverage
