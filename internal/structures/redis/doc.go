// Package redis is what Redis's commands on strings do, without a network and without a store: the door for Redis and the
// built-in function "locus.redis" share it, so a command gives the same answer wherever it runs.
//
//	door ── Lookup, Prepare ── Operation ── Tx: records that were read before
//	     ├─ Request ── Run ── Tx: a transaction over any keys, which the door runs
//	     └─ Request ─▶ locus.redis ── Run ── Tx: the group's transaction on the leaseholder
//
// What it guarantees: an answer is byte for byte that of Redis 7.0, unless docs/reference/redis.md says otherwise. A command that
// fails has written nothing.
//
// What it never does: read a clock, keep a value, or start a goroutine.
//
// Start reading at Command.
package redis
