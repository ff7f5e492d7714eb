// Package bench contains programs and tests that observe a cluster from outside: they start real nodes, inject faults,
// and check what clients were told.
//
//	bench/cluster   starts, kills, pauses and stops real "locus start" processes, and cuts the links between them
//	bench/check     load, faults and judgement: "locus check"
//	bench/history   records what clients did and saw, and judges it: linearizable, in order, exact
//	bench/kill      bench/check under kill -9 and loss of power, and tests of starting, stopping and growing
//	bench/flights   the flights job, and windows over the flights, against independent programs
//	bench/aims      queues, jobs, backups, sessions and doors against their aims: Go benchmarks on real nodes
//	bench/functions functions near the data against pulling it: "locus bench functions"
//	bench/idle      the resources that idle ranges use: "locus bench idle"
//	bench/soak      a cluster whose data grows and ages: "locus bench soak"
//	bench/watch     watchers, triggers, tasks and messages, with etcd's watches beside them: "locus bench watch"
//	bench/load      the load generator of "locus bench", over Locus and others
//	bench/peers     etcd as a server and under load: a module of its own, the helper of "locus bench peers"
//	bench/power     a disk that loses what was not synced: a module of its own
//	bench/versions  two versions of Locus in turns
//
// Nothing here depends on the inside of a node: a node is the binary that users run.
package bench
