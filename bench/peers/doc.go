// Command peers is the helper of "locus bench peers". It runs a server of etcd, and runs the same load on etcd as on
// Locus. It is a separate module, so that Locus does not depend on etcd's server.
//
//	peers serve   one etcd server, from its embed package, with etcd's defaults; see server.go for what differs
//	peers load    write the keys, in transactions of up to 128 puts
//	peers run     run a workload (bench/load) through etcd's own client, and print the report as JSON
//	peers watch   the same for a workload of watchers (bench/load/feedload)
//	peers tpcc    load, run and check the TPC-C benchmark (bench/tpcc)
//
// Users run "locus bench", which builds it and passes the flags on.
package main
