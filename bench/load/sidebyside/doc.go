// Package sidebyside measures Locus, etcd and PostgreSQL on one machine, in turns: three nodes of each as processes, the
// same keys, the same workloads, the same clients.
//
//	Run ── start      three nodes of each store; loopback, with or without a delay; data in one temporary directory
//	    ├─ fill       the keys: once into each peer, and into one keyspace of Locus for each number of ranges
//	    ├─ probes     for each row and peer: short turns that find its best number of connections (bench/internal/contest)
//	    ├─ rounds     for each round and row: each store, in an order that turns from round to round
//	    └─ Comparison medians, spreads, latencies, errors; memory and CPU of the nodes
//
// The steps fill, probes and rounds are repeated for each size of values.
//
// How it is kept fair:
//
//   - A row's turns follow each other within seconds, so that changes in the machine's speed affect all of them, and no
//     store is always first.
//   - A store that is not under test stays up, idle. Suspending it (SIGSTOP) would save the small cost of its
//     heartbeats, but would disturb its leases and elections when it continues. Instead, each turn waits until all
//     nodes are quiet (awaitQuiet), so that one store's compaction does not slow another one down. The result has the
//     CPU use of the idle stores.
//   - Each store has its own load generator, which is a new process for each turn, with the same flags.
//   - etcd runs with its defaults, in particular with fsync. Its client asks only the leader (bench/peers).
//   - PostgreSQL is tuned for the workloads, with the same durability (bench/internal/postgres). Its table has bytea
//     keys and values and free space in each page, and is vacuumed and analyzed after loading. Each operation is one
//     prepared statement.
//   - The same proxies delay the links of all stores (cluster.Links). With a delay, a run fails if a median read takes less
//     than one round trip, or a median write less than two.
//   - Each peer keeps a busy counter in the way that suits it: PostgreSQL as a row for each connection, and etcd as the
//     version of a key.
//   - A missing key or an inexact counter counts as an error in every store.
//
// What it guarantees: however Run ends, none of its processes and files remain (see bench/load/children). No round is
// left out of a result: errors of operations are reported, and a turn that can't be run ends the comparison.
package sidebyside
