// Package dispatch takes the requests for keys from a node's callers to its store.
//
//	Batch stream ─▶ Serve ─┐
//	a door ─▶ OpenLocal ───┴─▶ Guard (permissions) ─┐
//	the node itself ─▶ Do ──────────────────────────┴─▶ dispatch ─▶ admit ─▶ Store, or Procedures
//
// A Dispatcher checks everything that needs no range: that the keyspace exists and the caller may use it, that the keys
// of a write are in one group and within the limits, and that a command has a session. It also resolves and compiles
// the function of a call, so that a range's sequencer never waits for that.
//
// If everything needed is known, the checks run on the caller's goroutine. If a keyspace or a module has to be fetched,
// they run on a goroutine of their own, so that the other requests of the stream go on.
//
// # Guarantees
//
//   - Every request is answered exactly once, with its id. Answers are sent in the order in which they are ready.
//   - A request that fails a check never reaches the store.
//   - Only a caller with the origin FromNode can write the system keyspace, read its secrets, or send the messages and
//     locks that ranges exchange.
//   - The function of a call stays compiled until the call is answered, even if it is removed in the meantime.
//   - A request or an answer that is too large fails alone, and its stream stays open.
//
// The dispatcher never forwards or repeats a request. If this node does not lead the range, the caller gets a routing
// error with the best route that the node knows.
//
// # Bounds
//
// A stream has at most 1,024 ordinary requests in flight, 4,096 that wait for a task or a key, and 64 MiB of requests
// and of answers to scans. At the bound of requests or bytes the stream is not read, and at the bound of waiting
// requests a further one does not wait. These bounds also limit the goroutines that fetch. Four calls without a key run
// at a time for each CPU.
//
// Unsent answers count against the stream and the node (package unsent). While a stream is full, it is not read, and
// its gets, scans, read-only calls and pages of changes wait. Once it has ended, they are dropped.
//
// Start reading at dispatch.go, which has one case for each operation, and then batch.go, which serves a stream.
package dispatch
