// Package tpcc is a benchmark of transactions on busy keys: "locus bench tpcc". It is derived from TPC-C, whose clauses
// the comments cite. Its results are not audited, and are not comparable with published TPC-C results: above all, its
// terminals have no keying or think time, and any number of them share a warehouse.
//
// It also differs from the specification in these ways:
//
//   - A terminal waits for its Delivery, instead of queueing it and logging the result to a file (clause 2.7).
//   - The constants C of NURand are fixed instead of random (clauses 2.1.6 and 4.3.3.1).
//   - Each row is marked "ORIGINAL" or has bad credit with a probability of 10%, so the shares are approximate.
//   - A scale below 1 shrinks the tables and the initial totals, but not the parameter A of NURand.
//   - Consistency condition 11 allows for the deliveries since loading.
//   - Stock-Level is strictly serializable unless it runs as a view, although clause 2.8.2.3 only asks for fresh,
//     committed data.
//
// Run populates a Store, measures it with each Row of the Options, and then checks the consistency conditions.
// Of every 23 transactions, a terminal runs 10 New-Orders, 10 Payments, and one of each other kind. Each row runs on the data
// that the previous one has left. Its rate counts commits of all kinds, but not the New-Orders that roll back by design.
// Latencies include retries, and CPU time covers the nodes and the terminals.
//
// On etcd, a transaction reads from the leader without a quorum round, and commits with one Txn that compares the revisions
// of all that it has read. After a conflict it backs off for a random time.
//
//	app        has the tables and the five transactions, written once against txn.Tx
//	guest      compiles them to WebAssembly
//	locustpcc  is the Store for Locus; those for etcd and PostgreSQL are in bench/peers
package tpcc
