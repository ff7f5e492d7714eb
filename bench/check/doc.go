// Package check runs a cluster of real processes under load, injects faults, and checks what clients were told. It is
// the library behind "locus check" and the tests of bench/kill.
//
//	Load      clients: unique keys, counters (a function, in
//	          both its modes), registers, reads, snapshots       ─┐
//	Nemesis   kills, pauses, partitions, transfers, splits,       ├─▶ Load.Judge ─▶ *Violation
//	          from a seed (partitions by cluster.Links;          ─┘
//	          clients reach every node)
//
// What must hold:
//
//   - Every acknowledged unique key exists with its value and timestamp, and every read that begins later finds it.
//   - Counters are exact, and each sum that they returned follows from the one before.
//   - Registers are linearizable. The checker is porcupine, and "undecided" counts as a failure.
//   - GetMany and short scans are linearizable across ranges whose clocks are apart (relay.go, lists.go).
//   - Timestamps agree with real time on each key, and with each client's order over all keys.
//   - All replicas are equal.
//   - A snapshot of all ranges has exactly the writes at or below its timestamp. That timestamp is not below any write
//     that was acknowledged before the snapshot was requested (C2). Whoever reads the snapshot again, by scans or gets
//     and from later leaseholders, finds the same (cuts.go).
//   - Watchers get every acknowledged write of their keys, and nothing that was not written: once, in the order of each
//     key's timestamps, and never at or below an earlier mark, also if they resume from saved positions (changes.go).
//   - A trigger, and the calls that it sends to another keyspace, handle each change once and in order for each key.
//   - A schedule never runs twice for one second, and the results of a window job are those of what the watchers saw.
//   - Transfers between accounts keep their sum in every snapshot, scan and read-only transaction (accounts.go).
//   - Transactions that append to lists are strictly serializable, together with gets and snapshots (lists.go). That
//     includes HTTP callbacks, writes that are repeated with an idempotency key, and an app's functions (routes.go).
//     Most HTTP requests go over WebSockets, which the check cuts at random.
//   - No lease is acquired while it is held, and every view shows exactly the unexpired ones (leases.go).
//   - A queue loses and invents no job, and effects that commit with an acknowledgement happen exactly once.
//   - No write that is fenced by a lock commits after one with a greater token.
//   - Each ready index of a table matches its records in every snapshot, and no unique value occurs twice.
//   - A webhook's receiver gets the same changes as the watchers, apart from duplicates.
//   - Counters in ranges that merge and split are exact in every read, and their snapshots never change (merges.go).
//   - Each sale of an app has one row, index entry, job, later call and trigger call, and its views are fresh (app.go).
//   - A restore to a random moment equals a snapshot of that moment, and continues its work exactly once (backups.go).
//   - The cluster recovers: a range that accepts no write for Pace.Patience after a fault is over is an error too.
//
// NB: operations have longer timeouts than any fault lasts, so that few outcomes stay unknown.
//
// On an existing cluster, the load runs in scratch keyspaces (scratch.go), and the Nemesis only observes (existing.go).
//
// Start with Run.
package check
