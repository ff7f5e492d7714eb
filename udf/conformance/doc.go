// Package conformance has only tests. They run the same procedures, written in Go, C and Rust, on a cluster. The guests
// are udf/wasm/testdata/tickets_*, and each has these:
//
//   - insert adds a seat of the tenant "acme" to the partitioned table box:seats, with the caller as its holder.
//   - reserve takes three lines: a seat, a receipt and a fencing token. It requires a lock, acknowledges a job, and inserts
//     the seat. If that is a duplicate, it returns "taken". Otherwise it enqueues two jobs, writes two records that expire,
//     sends a message, and lists the caller's seats by an index.
//   - mirror takes a trigger's change, and copies it to another keyspace.
package conformance
