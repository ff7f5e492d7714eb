// Package doors has what all doors of a node share. A door serves a cluster to programs that speak another protocol than
// Locus's own: doors/http and doors/redis.
//
//	programs ── Listener ── door ── Client ──gRPC── nodes
//
// A door is a client like any other, and can do only what any program can. It must not import gRPC or the nodes' own
// calls, by which a node would take it for a node (U2).
//
// A door checks no permissions. It identifies its Caller, and sends the request with a client that acts for that user.
//
// Start reading at Client.
package doors
