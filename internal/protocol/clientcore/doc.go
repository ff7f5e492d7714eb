// Package clientcore decides what a client of Locus does: which store a request goes to, whether and when it is sent
// again, under which session and number, and what the caller gets as the result. It performs none of this itself.
//
// A Core is a state machine without I/O, goroutines, a clock or randomness of its own. The driver calls it with
// events and carries out the effects that it returns:
//
//	Submit Cancel                      +------+   Sends    requests to stores
//	Deliver Fail LinkDown         ---> | Core | -> Done    results and errors of operations
//	RoutesArrived RoutesFailed Tick    +------+   Routes   a span whose routes are needed
//	                                              Wake     when to call Tick at the latest
//
// Package client drives one Core with gRPC streams. The simulation (raftstore/storesim) drives many of them with a
// simulated network, so the code that is tested under faults is the code that runs in production. A Core is not safe
// for concurrent use. The same events in the same order, with the same Rand, have the same effects.
//
// What it guarantees:
//
//   - A command (a write, or a call on a key) takes effect at most once, however often it is sent. All its attempts
//     carry the same session, the same number and the same until, the last moment at which it may be evaluated (rules
//     B1 and B2). It gets others only if all attempts so far certainly did nothing. The whole
//     command goes to the range that holds its first key at that time (rule B5).
//   - The floor of a session, the lowest number that a range has to remember, is never above the number of a command
//     that a caller still waits for.
//   - Every operation ends exactly once: at its deadline at the latest, or a second after the process goes on if it was
//     suspended then. A command whose outcome is not known ends with *api.AmbiguousError or api.ErrSessionExpired (rule
//     B6). Every other error of a command means that it did nothing, except api.ErrResultNotKept, which says that it was
//     applied.
//   - The token, the timestamp that later operations have to come after, only rises, and is at or above every
//     timestamp that a response has shown to the client.
//
// What it never does: it never fails a command because the retry budget is empty (the budget only delays retries),
// never changes the until of a command that may have taken effect, and never replaces a route by an older one.
//
// Start reading at Core, then op.go for the life of an operation and deliver.go for the reaction to each error.
// balance.go chooses among stores that can serve the same request. A Feed (feed.go) stands on top of a Core, and
// reads the changes of a span.
package clientcore
