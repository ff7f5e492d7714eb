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
// Where to start reading:
//
//   - the path of a write: sequencer.go, driver.go, logwriter.go, apply.go
//   - the content of a Raft entry: internal/entry
//   - commands that arrive twice: internal/session
//   - splits: split.go
//   - snapshots: snapshot.go, ingest.go
//   - checkpoints and recovery: checkpoint.go, recover.go
//   - the removal of a replica: retire.go, destroy.go
//   - stores whose wall clock is wrong: clocks.go
//   - the comparison of replicas, and those that differ: rangedigest.go, digestqueue.go, damage.go
//   - how long old versions are kept: retain.go, internal/retention
//   - records that a leaseholder acts on when they are due: keyrecords.go, agenda.go
//   - requests that wait for a task, and the number of dead tasks: taskwait.go, deadtasks.go
//   - transactions: transact.go, commit.go, lock.go, unlock.go, internal/footprint, internal/locks
//   - commands and reads that meet their locks: aside.go, asof.go, lockwait.go
//   - change feeds: feed.go, feedpage.go, feedwait.go, internal/tail
//   - triggers, schedules and windows: follow.go, trigger.go, causes.go, unread.go, schedule.go, window.go
//
// # Locks
//
// Order: Store.mu, then Replica.mu, then a lock of internal/retention or internal/tail, or feeds.mu.
// sequencer.mu, Replica.inbox, logWriter.mu,
// taskWaiters.mu, digests.mu and applier.mu are leaf locks: whoever holds one may take the internal lock of an Executor's queue, and no
// other.
// lockWaiters.mu comes before Replica.mu.
// Order: agendas.mu, then agenda.mu, and no other under them but that of hlc.Clock. Under clockWatch.mu only the lock of hlc.Clock may be taken.
package raftstore
