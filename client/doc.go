// Package client is the Go client of Locus, a distributed key-value store that keeps keys in order, replicates them
// with Raft, and runs functions on the nodes that hold the data.
//
// Open one [DB] for a process, and share it among goroutines. It finds the other nodes, and follows failovers.
//
//	db, err := client.Open(ctx, client.Options{Addrs: []string{"127.0.0.1:7400"}})
//	if err != nil {
//		return err
//	}
//	defer db.Close()
//
// # Keys
//
// A [Keyspace] reads, writes and scans records. The keyspace "default" exists in every cluster.
//
//	ks := db.Keyspace("default")
//	_, err = ks.Put(ctx, []byte("draft"), []byte("Hello, world"))
//	item, err := ks.Get(ctx, []byte("draft")) // the error is ErrNotFound if there is no such key
//
// # Transactions
//
// [DB.Transact] runs a callback as a strictly serializable transaction on keys of any keyspaces. If the callback
// returns an error, nothing is written. After a conflict the callback runs again, so it should act only through tx.
// To read one snapshot without conflicts, use [DB.View].
//
//	_, err = db.Transact(ctx, func(tx *client.Tx) error {
//		draft, err := tx.Get(ks.Key([]byte("draft")))
//		if err != nil {
//			return err
//		}
//		tx.Put(ks.Key([]byte("published")), draft.Value)
//		tx.Delete(ks.Key([]byte("draft")))
//		return nil
//	})
//
// # Apps and functions
//
// An app is a module of tables, queues and functions that "locus deploy" has installed in the cluster. [NewFunc]
// declares a function with the types of its argument and result, and [Func.Call] calls it, here in the app that
// [DB.App] names. If the function refuses the call, the error is a *[FunctionError] with the function's code.
//
//	reserve := client.NewFunc[Order, Seat]("reserve")
//	seat, err := reserve.Call(ctx, db.App("tickets"), Order{ID: 7, Buyer: "ann"})
//
// To call a function on a plain key, pass the result of [Keyspace.Key] instead of the app.
//
// # Subscriptions
//
// A view is a function that only reads. [Func.Subscribe] yields its result, and a new one whenever the result changes.
// To see every change of the records themselves, use [Keyspace.Watch].
//
//	mine := client.NewFunc[string, []Seat]("mine")
//	for result, err := range mine.Subscribe(ctx, db.App("tickets"), "ann") {
//		if err != nil {
//			return err
//		}
//		fmt.Println(result.Value)
//	}
//
// # Other tasks
//
//	read many keys                    Keyspace.GetMany, Keyspace.Scan, DB.Snapshot
//	write if a condition holds        IfAbsent, IfValue, Keyspace.CompareAndSwap
//	write one group atomically        Batch, Keyspace.Apply
//	load millions of records          Keyspace.BulkWriter
//	filter and aggregate records      DB.Query, DB.Select
//	run a function over a span        NewRangeFunc, RangeFunc.Run, RangeFunc.Stream
//	react to changes and to time      DB.CreateTrigger, DB.CreateSchedule, DB.CreateWindow
//	inspect the cluster               DB.Status, DB.Nodes, DB.Ranges, DB.Keyspaces
//	use tables with indexes           packages table and table/tabledb
//	write a worker for a queue        package queue
//	take a lock, or elect a leader    package lock
//	test against a real cluster       package locustest
//
// The guides in the repository are docs/guide/clients.md and docs/guide/go-client.md.
//
// # Terms
//
//   - A keyspace is a named, ordered set of records. A key has 1 to 4,096 bytes, a value up to 512 KiB.
//   - A range is a part of a keyspace, replicated by one Raft group. Its leaseholder is the replica that serves
//     writes and linearizable reads. The client finds ranges and leaseholders by itself, also after splits, moves and
//     failures.
//   - A group is the set of keys that share a prefix, as the keyspace's [GroupRule] defines it. A group is never
//     split, so one [Batch] or one call on the group can change it atomically, without a transaction. Without a rule,
//     each key is a group of its own.
//   - A [Timestamp] is a hybrid logical time. Every write has one, and data can be read as of any timestamp of the
//     retention window, the last 10 minutes by default.
//   - A function is code that runs on the nodes: native Go, or a registered WebAssembly module.
//
// # Guarantees
//
//   - A write, a transaction or a call takes effect at most once, although the client repeats requests that fail.
//     Prefer a longer deadline to a retry loop of your own, or use [WithIdempotencyKey].
//   - Get, GetMany and a scan that ends within its first page are [Linearizable] unless an option says otherwise. A
//     view, a query and a longer scan read a [FreshSnapshot].
//   - Operations of one [DB] see everything that it has read or written before, on all keys. Reads with [Eventual]
//     are the exception. [DB.Token] and [WithToken] extend this to another DB.
//   - The number of operations in flight is limited. An operation above the limit fails with *[OverloadedError], but
//     a [BulkWriter] waits instead.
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
//	*AmbiguousError, ErrSessionExpired   unknown, and it may still take effect
//	ErrResultNotKept, *ResultError       yes, but its result is missing
//	any other error                      no
//
// # Which node answers
//
// Writes, calls on keys and linearizable reads go to the leaseholder. Reads with [MaxStaleness] or [Eventual], reads at a
// timestamp that is more than 3 s old, and calls that touch no key can be served by several nodes. The client
// avoids nodes that are down or have just refused a request, prefers those in [Options].Zone, and chooses among the
// rest by [Options].Balance.
package client

// How the package works
//
// Package internal/protocol/clientcore chooses the store for each operation, numbers commands and decides about
// retries. Package client/internal/transport sends the requests in batches, on a few streams to each node. No operation
// has a goroutine of its own: the caller submits the operation on its own goroutine and waits.
//
// The client never orders events by its own clock, never returns data from a node without checking that it answers the
// request, and never repeats a request that is not safe to repeat.
//
// Lock order: the lock of the transport's driver comes before DB.life. In a BulkWriter, calls comes before mu, and both
// come before ownWrites; no other lock is taken while one of these three is held.
//
// To read the code, start at DB, then op.go and these two packages.
