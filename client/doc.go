// Package client is the Go client library of Locus, a distributed key-value store that keeps keys in order,
// replicates them with Raft, and runs functions on the nodes that hold the data. Tables, queues and locks are in the
// packages table, queue and lock.
//
//	db, err := client.Open(ctx, client.Options{Addrs: []string{"127.0.0.1:7400"}})
//	if err != nil {
//		return err
//	}
//	defer db.Close()
//
//	ks := db.Keyspace("default") // exists in every cluster
//	written, err := ks.Put(ctx, []byte("user/7"), []byte("Ann"))
//	item, err := ks.Get(ctx, []byte("user/7"))
//	if errors.Is(err, client.ErrNotFound) {
//		// there is no such key
//	}
//	for item, err := range ks.Scan(ctx, ks.Prefix([]byte("user/"))) {
//		// each record whose key begins with user/, in key order
//	}
//
//	square := client.NewFunc[int64, int64]("square") // a function that the cluster knows under this name
//	n, err := square.Call(ctx, db, 5)                // 25
//
// # Terms
//
//   - A keyspace is a named table of records. A key has 1 to 4,096 bytes, a value up to 512 KiB.
//   - A range is a part of a keyspace, replicated by one Raft group. Its leaseholder is the replica that serves
//     writes and linearizable reads. The client finds ranges and leaseholders by itself, also after splits, moves and
//     failures.
//   - A group is the set of keys that share a prefix, as the keyspace's [GroupRule] defines it. A group is never
//     split, so it is what one [Batch] or one function call can change atomically. Without a rule each key is a group
//     of its own.
//   - A [Timestamp] is a hybrid logical time. Every write has one, and data can be read as of any timestamp of the
//     retention window, the last 10 minutes by default.
//   - A function is code that runs on the nodes: native Go, or a registered WebAssembly module.
//
// # Where to look
//
//	one key                      Keyspace.Get, Put, Delete, CompareAndSwap
//	many keys at one timestamp   Keyspace.GetMany, Keyspace.Scan, DB.Snapshot
//	several keys atomically      Batch and Keyspace.Apply
//	millions of writes           Keyspace.BulkWriter
//	a function on a key          NewFunc, Func.Call
//	a function over a span       NewRangeFunc, RangeFunc.Run and Stream
//	a query                      DB.Query, DB.Select
//	every change of a span       Keyspace.Watch
//	a function on changes, times DB.CreateTrigger, CreateSchedule, CreateWindow
//	the cluster itself           DB.Status, Nodes, Ranges, Keyspaces, Functions
//	a work queue                 package queue
//	a lock, a leader election    package lock
//	an update                    the package's examples, in example_test.go
//
// # Guarantees
//
//   - A write, or a function call on a key or group, takes effect exactly once, although the client repeats requests
//     that fail. It repeats them until the context ends.
//   - A get is linearizable unless an option says otherwise. A scan, a query or a GetMany reads all ranges at one
//     timestamp, and may see only the later of two unrelated writes during the call; see [Linearizable].
//   - Operations of one [DB] see everything that it has read or written before, on all keys. Reads with [Eventual]
//     are the exception. [DB.Token] and [WithToken] extend this to another DB.
//   - Queues are bounded. An operation that does not fit fails with *[OverloadedError]; a [BulkWriter] waits instead.
//   - The caller may reuse the slices that it gave to a method as soon as the method returns. It owns the slices that
//     it gets.
//
// # Errors and time limits
//
// An operation ends at its context's deadline, or without one after [Options].Timeout, 10 s by default. Scans and range
// functions last longer; their documentation says how long.
//
// Errors are sentinels, for [errors.Is], and types with fields, for [errors.As]. After a failed write or call the error
// says whether it took effect:
//
//	*AmbiguousError, ErrSessionExpired   not known
//	ErrResultNotKept, *ResultError       it did; only its result is missing
//	any other error                      it did not
//
// # Which node answers
//
// Writes, calls on keys and linearizable reads go to the leaseholder. Reads with [MaxStaleness] or [Eventual], reads at a
// timestamp that is more than 3 s old, and calls that touch no key can be served by several nodes. Of these the client
// leaves out those that are down or have just refused a request, prefers those in [Options].Zone, and chooses among the
// rest by [Options].Balance.
//
// # How it works
//
// Package internal/protocol/clientcore chooses the store for each operation, numbers commands and decides about retries. Package
// client/internal/transport sends the requests in batches, on a few streams to each node. No operation has a goroutine
// of its own: the caller submits the operation on its own goroutine and waits.
//
// The client never orders events by its own clock, never returns data from a node without checking that it answers the
// request, and never repeats a request that is not safe to repeat.
//
// Lock order: the lock of the transport's driver comes before DB.life. In a BulkWriter, calls comes before mu, and both
// come before ownWrites; no other lock is taken while one of these three is held.
//
// To read the code, start at [DB], then op.go and these two packages.
package client
