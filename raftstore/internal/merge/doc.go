// Package merge defines the replicated state of a range merge and its transitions. It does no I/O.
//
// # The protocol
//
// The left range absorbs its right neighbor. Both have their replicas on the same stores, so no data moves. Each step
// is a log entry that runs alone (rule A2), and the left range's log alone decides the outcome:
//
//	left:    Want --------------------------> Commit        or:  Cancel ----------> Clear
//	right:         Freeze                                                  Thaw
//	stores:                checkpoint, promise
//
// Each leaseholder reads the other range's applied state on its own store, so a new leaseholder continues an attempt
// without a handover. In package raftstore, merge.go decides on the steps, merge_eval.go turns them into entries, and
// merge_apply.go applies them.
//
//   - An attempt needs neighbors on the same stores (rule M1, CheckPair) whose history nobody needs (rule M6,
//     merge_eval.go). If it is canceled, a new epoch of the right range ends it (rule M2, State.Follow).
//   - The freeze stops the right range under every leader (rule M4, merge_eval.go). Once every store has it in a
//     checkpoint (rule M3, raftstore/merge.go), no store needs the right range's log to apply the commit.
//   - The commit is above the timestamps of both ranges (rule M5, merge_eval.go), carries the sessions (rule M7,
//     package session), and is one batch of the engine (rule M8, merge_apply.go).
//   - The right range's replica ends with a checkpoint (rule M9), by a snapshot of the left range (rule M10), or, on a
//     store that missed the commit, when a newer epoch proves that it is left over (rule M11). These rules are in
//     merge_apply.go.
//
// Only idle ranges merge. A store applies two logs in no common order, so reading across recent writes of both ranges
// would need a separate apply sequence for each part of the span. Each store promises a merge with a checkpoint, which
// lengthens the freeze by an engine sync, but means that recovery never has to order the replay of two logs.
//
// # What the commit does with the state of a range
//
//   - Data, tasks, messages, receipts, windows and the outcomes of transactions belong to keys, and stay in place.
//   - Both records of the progress of a job, trigger or window stay, and the job's next step joins them.
//   - There are no locks (rule M6).
//   - The left range's descriptor gets the right range's end, and a bounds epoch above both.
//   - The sizes and the expiry summaries are combined, and the range is measured again.
//   - The sessions are united (rule M7), and the lineage begins anew (rule M6).
//   - The leaseholder rebuilds the due queue, the outbox index, the expiry index and the count of dead tasks.
//   - The right range's reservations, queued commands and transaction attempts end at the freeze, and their callers
//     retry.
//   - Both feed tails close. Their watchers, and the right range's task waiters, get a routing error.
//   - The left range gets a new generation in the row cache.
//   - The write buffer, the scan cache and the gap cache are indexed by key and sequence, and stay valid.
//   - The left range inherits the right range's damage mark, and the history that is kept for its triggers.
//   - The right range's log stays until a checkpoint contains the merge (rule M9).
package merge
