// Package bench contains programs and tests that observe a cluster from outside: they start real nodes, inject faults,
// and check what clients were told.
//
// The harness:
//
//	cluster    starts, kills, pauses and stops "locus start" processes, and cuts the links between them
//	history    records what clients did and saw, and checks it for linearizability and serializability
//	load       generates load for Locus and other stores: "locus bench run" and "locus bench peers"
//	peers      runs etcd, and generates load for etcd and PostgreSQL (a separate module)
//	power      is a file system that loses what was not synced (a separate module)
//
// Robustness:
//
//	check      injects faults under load and checks the guarantees: "locus check"
//	kill       tests crashes, power loss, full disks and upgrades from the newest release
//	operate    tests rolling restarts, draining and decommissioning under load, and the benchmark commands
//	flights    compares jobs and windows over real data with independent programs
//	soak       observes a cluster whose data grows and ages: "locus bench soak"
//
// Performance:
//
//	aims       has Go benchmarks of queues, backups, runaway functions and the Redis protocol
//	cost       counts the work per operation: "locus bench cost"
//	functions  compares running functions near the data with fetching the data: "locus bench functions"
//	idle       measures the resources that idle ranges use: "locus bench idle"
//	tpcc       measures transactions on busy keys, with a workload derived from TPC-C: "locus bench tpcc"
//	watch      measures watchers, triggers, tasks and messages: "locus bench watch"
//	versions   compares the speed of two commits
//
// A node is the binary that users run, and is observed through its client and its metrics. The exception is
// functions, which also opens a copy of a store with the engine, to compare a function with the engine's own iterator.
package bench
