// Package doors has what all doors of a node share. A door, or frontend, serves a cluster to programs that speak
// another protocol than Locus's own: doors/http and doors/redis.
//
//	programs ── Listener ── door ── Client ─┬─ gRPC ─────────── other nodes
//	                                        └─ local streams ── its own node
//
// A door checks no permissions. It identifies its Caller, and sends the request with a client that acts for that user.
// That client's Batch streams to its own node bypass gRPC, but none of the node's checks (server/door_local.go).
//
// Rule U2: A frontend is a client, never a node.
// The HTTP and Redis frontends and the dashboard reach the cluster through the Go client, without the header of a node,
// and can do only what any program can. internal/suites/importrules keeps them from importing gRPC or the nodes' own calls.
// The only exception is the data of the dashboard's graphs, which the node fetches itself and which holds no keys or
// values.
//
// Without it: anyone with curl can write the system keyspace.
//
// Tests: in server, TestDoorIsAClient, TestRedisIsAClient.
//
// Start reading at Client.
package doors
