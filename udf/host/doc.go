// Package host runs functions as a node does, and enforces a node's limits. Package server and udf/local share it, so
// that a function that passes its author's local tests is not refused by a cluster because of its sizes, keys or
// limits.
//
//	server: a range's transaction --+
//	                                +--> Call --> udf.Runnable
//	udf/local: records in memory ---+
//
// What it guarantees: a call can access only the user keys of its group. The keys and values that it writes are within
// the store's limits. Its context ends when the call exceeds the node's time limit.
//
// What it never does: it does not retry calls, and does not commit their writes. The caller does both.
//
// Start reading at Call. Procedure is its counterpart for one run of a procedure, which is not confined to a group.
package host
