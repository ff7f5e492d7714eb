// Package retention decides which old versions a store keeps, and finds the one that a read at a timestamp needs.
//
// The engine numbers its states by sequences; clients name them by timestamps. Holds says below which sequence the
// engine may drop what only reads there can see (rules C8 and C9). History finds the sequence at
// which a range has its state as of a timestamp, also across splits and recoveries (rule C6).
//
// It guarantees that the discard sequence never falls, and never passes an open reader, the last checkpoint, or a
// timestamp that is held. It never reads a clock and never writes to the engine: the store tells it the time, and tells
// the engine what it may drop. All types are safe for concurrent use, and their locks are leaf locks.
//
// Start reading at Holds.Advance and Holds.WindowStart, or at History.SpanAt. The rule below spans this package,
// raftstore and the placement driver. T stands for the timestamp of a read.
//
// Rule C9: Replica removal and restarts preserve readable history.
// A new replica has no history from before its snapshot. The leaseholder therefore refuses to remove a replica that can
// serve older reads, within the retention window, than all remaining replicas. The refusal says when the removal will
// be possible.
//
// The remaining replicas need only as much history as the removed one, and not the whole window. Otherwise no replica
// could move in a new cluster.
//
// Followers report how far back they can read. If one has not reported to this leader, the leader assumes the worst:
// that it has no history if it is staying, and full history if it is being removed. A replica that is unresponsive or
// has a nearly full disk is removed regardless, because the range needs that to make progress.
//
// Without it: a function is running at T while the range's replicas are moved one after another, until none can serve
// it.
//
// A keyspace needs no history from before it existed. During its first retention window, the placement driver waives
// the check if the leaseholder's replica was a voter before the keyspace was recorded, and its store has been
// responsive ever since. A read from before the keyspace existed may then be rejected instead of returning nothing.
//
// Without it: the first node of a cluster keeps a replica of every new keyspace for eleven minutes.
//
// An operation that outlasts the window asks the placement driver for a hold (a protected timestamp) on T, with a
// deadline at most an hour away. The hold is granted once every responsive store has promised to keep the versions that
// T needs, and each store honours it until the deadline on its own clock. It can be renewed until T is 24 hours old.
// For replica removal, everything from a held T onwards counts as within the window. A store that cannot serve a
// timestamp, held or not, returns the oldest one that it can serve.
//
// Without it: a long run reads data that has been partly garbage-collected.
//
// A checkpoint saves samples of clock and sequence, from which garbage collection resumes after a restart. The store
// uses them only after it has replayed its log, received two responses from a placement driver at least 5 s apart, and
// then read the frontiers of its triggers (rule Y4). Without a placement driver, it discards nothing more for one
// retention window.
//
// Without it: a node restarts during a long backup and discards the held versions before it learns of the hold.
//
// Also enforced in raftstore/store_restart.go, raftstore/raft_ready.go (envelope, roleChanged),
// raftstore/replica_operators.go (RunOperator), placement/operators.go (refuse, keepReplicas) and
// server/internal/member/heartbeat/holds.go.
//
// Tests: TestC9…; TestRefusedOperators, TestKeptReplicas, TestNewKeyspacesAreEven, TestHold… in placement; TestHolder
// in server/internal/member/heartbeat; TestHeldSnapshot in server; the simulation (holds.go).
package retention
