// Package raftstore keeps the replicas of many ranges on one store. Each range is a Raft group. All groups of a
// store share one log and one engine. On the leaseholder of a range a sequencer orders and evaluates its writes.
//
// # What it guarantees
//
// A command that was answered without an error is in the log of a quorum, synced, and took effect exactly once; a
// linearizable read sees every command that was answered before it began; a read at a timestamp sees exactly the
// entries at or below it, on any replica. docs/internals/invariants lists the invariants (I1 to I14) and rules (A1 to G)
// that comments here refer to.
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
//	store     request dispatch, recovery, checkpoints, clocks, admission control (storefmt, clockoffset, flow, stall)
//	executor  worker pools and timers (workers)
//	raft      the Ready loop, inbound messages, the log, quiescence, leadership transfer
//	replica   a replica's state and size, splits, membership changes, removal
//	merge     merging a range with its right neighbor (merge)
//	snapshot  sending, receiving and ingesting snapshots
//	eval      the sequencer, which turns commands into entries (entry, overlay, session, fairqueue, keyqueue)
//	read      leases, ReadIndex, read-only calls, the three caches
//	txn       the transaction coordinator, locks and lock waits (footprint, locks)
//	job       jobs, tasks, messages, triggers, windows, schedules (keyrecord); they use a batch through evalContext
//	feed      change feeds (tail)
//	gc        expiry, retention of old versions, reclaiming disk space (sweep, retention, garbage)
//	digest    replica comparison and damaged replicas
//
// # Lock order
//
// A lock on the left of an arrow is acquired before those on its right:
//
//	Store.mu, lockWaiters.mu, logKeeper.mu -> Replica.mu -> feeds.mu, the locks of internal/retention and internal/tail
//	Store.mu, logKeeper.mu -> Replica.inbox
//	dueQueues.mu -> dueQueue.mu
//
// The other mutexes are leaves: sequencer.mu, logWriter.mu, applier.mu, taskWaiters.mu, digests.mu, clockWatch.mu,
// outbox.mu, outgoing.mu, alarms.mu, storeLiveness, quiescent and Store.randMu. The internal locks of an Executor's
// queues, hlc.Clock, the log and the engine come after all of these.
package raftstore
