// Package redisdoor serves a keyspace to programs that speak Redis's protocol. The folder is named redis; the package is
// not, because internal/structures/redis, which knows the commands, is.
//
//	client ── reader ─▶ conn ─┬─ keys.go         commands on keys; batch.go joins pipelined commands
//	                          ├─ transaction.go  MULTI and EXEC; watch.go has WATCH
//	                          ├─ atomic.go       a call of locus.redis for keys of one group, or else a transaction
//	                          ├─ keyspace.go     KEYS, DBSIZE, FLUSHDB
//	                          ├─ scan.go, function.go
//	                          └─ session.go      HELLO, CLIENT, INFO: commands about the connection
//	client ◀── writer ◀── answers, in the order of the commands
//
// docs/reference/redis.md is the description for users.
//
// What it guarantees:
//
//   - A door is a client like any other (U2, package doors). Writes are calls of a function, transactions or plain puts.
//     They take effect once for each command that was read, and atomically, except for FLUSHDB and a very large DEL.
//   - The commands of a connection take effect and are answered in their order (rule U40). Those of a pipeline run in
//     batches, so that they share their round trips.
//   - The bytes of commands and answers are bounded, for each connection and in sum, and so are connections, values
//     that are read at a time, and the time in which a client takes or sends nothing in the middle of a command.
//   - No reply, and no orderly stop, makes a client repeat a write (rule U16, pipeline.go).
//   - A command that is too long is read over and refused, and the connection goes on.
//   - A write whose client has gone before it begins is refused: the client may have made a newer one (package doors).
//
// What it never does: it repeats nothing, which the client library does, and knows nothing of what commands mean, which
// internal/structures/redis does.
//
// Start reading at Door, then conn.
package redisdoor
