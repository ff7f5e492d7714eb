// Command peers is the helper of "locus bench peers". It runs a server of etcd, and runs the same load on etcd and
// PostgreSQL as on Locus. It is a separate module, so that Locus depends on neither etcd's server nor PostgreSQL's driver.
//
//	peers serve   one etcd server, from its embed package, with etcd's defaults; see server.go for what differs
//	peers load    write the keys into etcd or, with --postgres, into PostgreSQL
//	peers run     run a workload (bench/load) on either of them, and print the report as JSON
//	peers watch   run a workload of watchers (bench/load/feedload) on etcd
//	peers tpcc    load, measure or check the TPC-C benchmark (bench/tpcc) on either of them
//	peers tables  start Locus and PostgreSQL, and run the workloads on tables (internal/tableload) from Go and Node.js
//
// Users run "locus bench", which builds it and passes the flags on.
package main
