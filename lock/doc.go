// Package lock provides distributed mutexes and leader election, with fencing tokens.
//
// Waiters acquire a lock in arrival order. The holder gets a Lease, which is renewed automatically. Its context ends
// when the lock may be lost, and its token lets a transaction Require that the lock is still held when it commits.
//
// Each operation is one call of a built-in function on the lock's two records. The call that releases a lock also
// grants it to the next waiter, which learns of this through a watch that matches only its own grants. A handover
// therefore takes one Raft log entry if both records are in one range. To ensure that in a hash-partitioned keyspace,
// group its keys by the second slash. Each operation rewrites the list of contenders, so hundreds of them slow it down.
//
// The records of a lock begin with Prefix(name). A user needs read and write permission on them.
//
// In a WebAssembly module, the package has only Require, Token, Prefix and the errors, and does not link the client.
package lock
