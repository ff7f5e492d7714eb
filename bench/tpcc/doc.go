// Package tpcc is a benchmark of transactions on busy keys: "locus bench tpcc". It is derived from TPC-C, whose clauses
// the comments cite. Its results are not audited, and are not comparable with published TPC-C results: above all, its
// terminals have no keying or think time, and any number of them share a warehouse.
//
// Run populates a Store, measures it with each Row of the Options, and then checks the consistency conditions.
//
//	app        has the tables and the five transactions, written once against txn.Tx
//	guest      compiles them to WebAssembly
//	locustpcc  is the Store for Locus; that for etcd is in bench/peers
package tpcc
