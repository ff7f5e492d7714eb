// Package httpdoor serves a cluster by HTTP, for curl and for languages without a client. The folder is named http; the
// package is not, because it uses net/http everywhere.
//
//	curl ── Listener ── Door ── client.DB ── nodes
//	                     │ ├─ values.go, lines.go                 one key, and scans
//	        origin.go ───┘ ├─ multiget.go, transactions.go        several keys
//	        (who may ask)  ├─ watch.go, events.go, streams.go     changes as server-sent events
//	                       ├─ queries.go, functions.go            queries and calls
//	                       ├─ sockets.go, hints.go                many requests on a WebSocket, and where to send them
//	                       ├─ queues.go, locks.go, polls.go       work queues and locks
//	                       └─ keyspaces.go, registry.go           administration
//
// docs/reference/http.md explains the conventions. Every route, parameter, field and error code belongs in openapi.json.
//
// What it guarantees:
//
//   - A door is a client like any other, and can do only what any program can. It is given the options of a client and
//     must not import gRPC or the nodes' own calls, by which a node would take it for a node (U2).
//   - An answer that can't be completed breaks its connection, so that a part is never taken for the whole (U3).
//     On a socket, its status says so instead. A watch has no whole, so it ends with an event that says why.
//   - Every request has a caller, runs with its permissions, and ends when it loses one (callers.go).
//   - Pages of other websites are kept out (U4).
//   - A request may be repeated if it fails with a status that clients retry, such as 503 or 504 (rule U16).
//   - Every write takes an Idempotency-Key, which reaches the client in the request's context (idempotency.go).
//   - A write whose client has gone before it begins is refused: the client may have made a newer one (abandoned.go).
//   - Requests, watches, the memory for bodies, and the time in which a client takes or sends nothing are bounded. The
//     work for a client that has gone ends.
//   - What a client sends becomes a value, a key, or a text in JSON. It never becomes a header, nor markup that a
//     browser shows.
//
// What it never does: it decides nothing about the data, and repeats nothing. The client library does both.
//
// Start reading at Door.
package httpdoor
