// Package httpdoor serves a cluster by HTTP: keys, conditions, scans and function calls with curl. The folder is named
// http; the package is not, because it uses net/http everywhere.
//
//	curl ── Listener ── Door ── client.DB ──gRPC── nodes
//	                     │ ├─ values.go     GET, PUT and DELETE of a key
//	        origin.go ───┘ ├─ lines.go      GET of many keys
//	        (who may ask)  └─ functions.go  POST
//
// docs/reference/http.md is the description for users.
//
// What it guarantees:
//
//   - A door is a client like any other, and can do only what any program can. It is given the options of a client and
//     must not import gRPC or the nodes' own calls, by which a node would take it for a node (U2).
//   - An answer that can't be completed breaks its connection, so that a part is never taken for the whole (U3).
//   - Every request has a caller, runs with its permissions, and ends when it loses one (callers.go).
//   - Pages of other websites are kept out (U4).
//   - A request that fails with the status 503 has done nothing, so it may be repeated.
//   - A write whose client has gone before it begins is refused: the client may have made a newer one (abandoned.go).
//   - Requests, the memory for their bodies, and the time in which a client takes or sends nothing are bounded. The
//     work for a client that has gone ends.
//   - What a client sends becomes a value, a key, or a text in JSON. It never becomes a header, nor markup that a
//     browser shows.
//
// What it never does: it decides nothing about the data, and repeats nothing. The client library does both.
//
// Start reading at Door.
package httpdoor
