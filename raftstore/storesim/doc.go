// Package storesim runs whole clusters of raftstore stores, with clients and faults, in one goroutine from one seed.
//
// All code is that of production except for four parts: the executor (raftstore/storesim/internal/sim instead of a pool of workers), the
// network, the clocks, and the disks (vfs.Memory under the real log, engine.Memory instead of Badger). nemesis.go
// injects faults: lost messages, crashes, pauses, wrong clocks, disk errors. placement.go splits and moves ranges and
// replaces stores. While the workloads pause their writes (lulls.go), merges.go merges ranges and aims faults at each step.
//
// During a run, observe.go checks after each relevant step what must hold at every moment, and the store's own
// invariants stop the run at once. At the end the faults are healed, and every store runs until nothing changes any
// more. Then replicas must hold equal state (I2), descriptors must tile the key space (I3), the history of each key
// must be linearizable (P1, checked by ophistory), and a counter must have counted every acknowledged call once
// (P4). A ledger of what clients wrote and read (ledger.go) checks consistent cuts (P3), the order of timestamps (P2)
// and expiry. Each voter must be able to lead (leads.go). Watchers must get exactly the versions that were applied
// (watchers.go), and triggers and windows must count exactly those (standing.go). Transactions must keep the sum of
// accounts, and be strictly serializable (bank.go). Validated reads of several ranges must be linearizable (relay.go).
// The checks of replicas must raise no
// false alarm (checks.go), and must find a store that loses keys (lostkeys.go).
//
// The same seed gives the same run as long as the code is the same, including the labels of events, which are hashed.
//
// Campaign runs many seeds on several goroutines; `locus sim` is its command line. mutations_test.go lists the
// deliberate bugs that the checks must find.
//
// Start reading at run.go.
//
// # Faults
//
//   - Network: lost, duplicated and reordered messages; delays of up to 10 s; symmetric and asymmetric partitions.
//   - Crashes: of one store or all, including between a write and its sync. Some unsynced data survives, torn at sector
//     boundaries.
//   - Disks: EIO and ENOSPC in any operation, slow syncs, bit flips in old log segments and snapshot files, lost disks.
//   - Clocks: drift of up to 2.4%, skew of up to 480 ms, and one clock at a time jumping by an hour.
//   - Pauses: a store freezes for up to 8 s while its messages queue up, with or without its clocks.
//   - Load: slow workers of each kind, dropped proposals, and continual splits, moves and lease transfers.
//   - Protocol steps: faults are aimed at each step of a merge, and at a store right after its part of a commit.
//
// Every error must be explained by a fault. Porcupine's search is limited by steps rather than time, and a search that
// does not finish counts as a failure.
package storesim
