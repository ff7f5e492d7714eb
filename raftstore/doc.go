// Package raftstore keeps the replicas of many ranges on one store. Each range is a Raft group. All groups of a
// store share one log and one engine. On the leaseholder of a range a sequencer orders and evaluates its writes.
//
// # What it guarantees
//
// A command that was answered without an error is in the log of a quorum, synced, and took effect exactly once; a
// linearizable read sees every command that was answered before it began; a read at a timestamp sees exactly the
// entries at or below it, on any replica.
//
// The invariants I1 to I14 hold at all times, and the other rules exist to preserve them. Each is stated once, at the
// code that enforces it, in a comment that begins with the word Rule and its ID. The comment also gives the execution
// that breaks without the rule, which its tests reproduce. "The simulation" is package storesim, and a test name that
// ends in "…" is a prefix. The sections below say how the rules fit together.
//
// # What it never does
//
// A Store reads time only through its Options and its Executor, starts no goroutine, never sleeps, and never makes a
// worker wait for another worker: all work is split into steps on queues (Executor). Production runs the queues on
// the workers of a Pool; the simulation runs them all in one goroutine, in an order drawn from a seed. The package
// knows nothing of gRPC, membership or placement, or of how functions run.
//
// # Components
//
//	 commands                    messages, ticks
//	    |                              |
//	sequencer --- proposal ---> Raft side (drive) ------> Transport
//	(QueueEval)                 (QueueRaft)  |    \
//	    ^                         ^   ^      |     storage messages
//	    |                         |   |   entries       |
//	 accepted entries             |   |      |          v
//	    |                         |   +------|----- logWriter (QueueLog): one frame, one fsync
//	    +---- applier (QueueApply): engine <-+
//	                |
//	             readers (QueueRead, QueueReadCall): engine at the range's visible sequence
//
// # Files
//
// To follow a write, read store_requests.go, eval_sequencer.go, eval_batch.go, raft_ready.go, raft_logwriter.go and
// apply.go. The prefix of a file names its subsystem; the packages in parentheses are under internal/.
//
//	store     request dispatch, recovery, checkpoints, clocks, admission control (storefmt, clockoffset, flow, stall),
//	          finding replicas (roster), recurring reads (demand), which stores are alive (liveness)
//	executor  worker pools and timers (workers)
//	raft      the Ready loop, inbound messages, the log, quiescence, leadership transfer
//	replica   a replica's state and size, splits, membership changes, removal
//	merge     merging a range with its right neighbor (merge)
//	snapshot  sending, receiving and ingesting snapshots
//	eval      the sequencer, which turns commands into entries (entry, overlay, session, outcomes, fairqueue, keyqueue,
//	          fulldisk, cohort)
//	read      leases, ReadIndex, read-only calls, the three caches
//	txn       the transaction coordinator, locks and lock waits (footprint, locks, reserve)
//	job       tasks, messages, and the steps of jobs, triggers, windows and schedules (jobeval, keyrecord)
//	feed      what change feeds use of the store and its replicas (feed, tail)
//	gc        expiry, retention of old versions, reclaiming disk space (sweep, retention, garbage)
//	digest    replica comparison and damaged replicas
//	lost      surveying and reviving ranges that have lost their majority, for "locus recover"
//
// # Writes
//
// The leaseholder's sequencer evaluates commands one at a time and proposes their effects in log entries. Its overlay
// holds the writes that have been proposed but not yet applied, so that later commands can read them.
//
// An evaluation reads one state (rule A4), and a descriptor change runs alone (rule A2). Because an entry may depend on
// proposals that are lost, replicas accept it only on the state that it was evaluated on (rule A1, apply.go), and a
// response waits for the writes that it has observed (rule A3). Rules A2 to A4 are in eval_sequencer.go. An entry has a
// bounded size (rule A6, options.go) and a timestamp for each version (rule A5, eval_parts.go). Optimistic calls (rule
// A7) and writes that report what they replace (rule A8) have files of their own. Sessions deduplicate retries: see
// internal/session. For merges, see internal/merge.
//
// # Time
//
// The timestamps of a range rise with its log and stay above what it has closed (rules I4 and I5), also under a new
// leader and after a split (rule C1); these rules are in eval_sequencer.go. An idle range closes the current time (rule
// C5, raft_ready.go). A leaseholder also closes timestamps in memory, below a ceiling that its successors respect (rules
// C11 and C12, read_ceiling.go). A store's clock starts above its log (rule C3, store_recover.go), and the store leads only while
// others confirm that clock (rule C4, store_clocks.go), so the clocks of leaseholders give a fresh timestamp (rule C2,
// store_requests.go). The log decides when a record has expired (rule C7, eval_reader.go), and sweeps delete it (rule
// C10, gc_expiry.go). Package internal/retention says how long old versions stay readable (rules C6, C8 and C9).
//
// # Reads and leases
//
// A read uses a read point: the range at one apply sequence. A linearizable read (rule I6, read.go) first makes sure
// that its replica still leads: by a ReadIndex round (read_index.go), or by the lease that such a round has granted,
// during which the followers elect nobody else (rules I8 and D3, read_lease.go). The caller's clock has to vouch for
// the lease (rule D15). The read takes its read point only after
// that wait, and not while a split is in flight (rules D1 and D2, read.go). An idle range lets its lease expire before
// it quiesces (rule D8, raft_quiesce.go), and a stalled store gives its leases away (rule E11, store_flow.go).
//
// The applier updates three caches before a write becomes visible: rowcache (rule D4), scancache (rules D5, D7 and K1
// to K7) and gapcache (rule D6).
//
// # Transactions
//
// The client chooses one range as a transaction's anchor. One entry in its log commits the transaction. The keys in
// other ranges, the participants, are divided into parts. Each part is locked by an entry, and is written by the
// message that releases its lock. This transaction transfers 5 from a to b, which both start at 10 ([ ] is one entry):
//
//	anchor                                       participant
//	LockRequest: b ----------------------------> [ b is locked ]                at 990   (txn_lock.go)
//	[ a = 5; outbox: b = 15 ] at 1000                                                    (txn_commit.go)
//	Advance to 1000 ---------------------------> yes; the client is answered             (txn_coordinator.go)
//	Unlock: b = 15 at 1000 --------------------> [ b = 15 at 1000; no lock ]    at 1004  (txn_unlock.go)
//	[ any later entry; outbox removed ]
//
// The rules divide the work as follows:
//
//   - Atomicity needs no coordinator: a commit is within a second of its locks (rule T1, txn_commit.go), so the
//     anchor's log decides the outcome (rule T2), and each lock is released once (rules T3 and T6, all in
//     txn_unlock.go). Committed writes can always be delivered (rule T15, txn_commit.go), unless their range is lost
//     (rule T16, package placement). A delivered message needs no entry of its own (rule T32, txn_unlock.go), and
//     neither does an unlock that nobody waits for (rule T34, txn_unlock_ride.go).
//   - Conflicts are settled by age (rule T4, txn_lock.go), and the loser waits outside the sequencer (rule T5,
//     txn_waitqueue.go) or is rejected through the anchor's sessions (rule T7, txn_coordinator.go). Adds do not
//     conflict, because the commit evaluates them (rule T23, txn_commit.go).
//   - Timestamps follow the order of locks, commits and later writes (rules T8 and T9, txn_coordinator.go).
//   - A write reaches a participant after its timestamp, so these readers wait for locks: reads of the latest data and
//     of snapshots (rules T10 and T12, txn_asof.go), fresh timestamps (rule T11, store_requests.go) and change feeds
//     (rule T13, internal/feed). The client validates what a transaction without a commit has read (rule T14,
//     package client).
//   - Reservations make the transactions on a busy key take turns, and are only advice: rules T17 and T19 are in
//     txn_reserve.go, T18, T20 and T22 in txn_reserve_write.go, T21 in internal/reserve, and T27 in package client.
//   - A procedure is a transaction that a node runs. Rules T24 and T26 are in server/internal/compute/procedure, T25 is in
//     txn_procedure.go, and T28, for a procedure that stays in its home range, in eval_home.go.
//
// The simulation checks all of these rules (storesim/bank.go).
//
// # Recovery at start
//
// The Raft log is synced before a write is acknowledged (rule I9, raft_logwriter.go), and the engine only at
// checkpoints, up to which the log may be truncated (rule I10, store_checkpoint.go). A store recovers in the same way
// after a crash and after an orderly stop:
//
//  1. The log and the engine open. Each tells a torn write from the loss of synced data (rule E6 in raftlog; rules E9,
//     E10 and E12 in engine).
//  2. Open rolls the engine back to the last checkpoint, and nothing else (rule E1, store_recover.go; rule E5, engine).
//     A snapshot whose checkpoint was not durable disappears with it (rule E4, snapshot_ingest.go).
//  3. The spans of removed replicas are reserved until their deletion is finished (rule E7, replica_destroy.go).
//  4. The groups replay their logs up to the commit index (rule E3, raft_logstorage.go). A split that is applied again
//     keeps its child's Raft state (rule E2, replica_split.go), and Raft messages of any epoch bring the rest (rule E8,
//     raft_inbound.go).
//  5. The store takes a checkpoint, and resumes garbage collection once it knows the holds (store_restart.go).
//
// # Lock order
//
// A lock on the left of an arrow is acquired before those on its right:
//
//	Store.mu, lockWaiters.mu, logKeeper.mu -> Replica.mu -> the locks of internal/feed, retention and tail
//	Store.mu, logKeeper.mu -> Replica.inbox
//	logged.mu, rotation -> Store.mu
//	sequencer.mu -> cohort.Gate -> alarms.mu
//
// The other mutexes are leaves: logWriter.mu, applier.mu, taskWaiters.mu, digests.mu, clockWatch.mu,
// dueQueue.mu, outbox.mu, outgoing.mu, earlyHeartbeats.mu and Store.randMu. The internal locks
// of an Executor's queues, packages roster, demand and liveness, hlc.Clock, the log and the engine come after all of these.
package raftstore
