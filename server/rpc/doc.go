// Package rpc has what all gRPC connections of a node share: the options of servers and clients, with the reason for
// each number (options.go, size.go), the pool of connections to other nodes (pool.go), their path through a third
// member while a link is cut (detour.go), and the check that tells nodes of the cluster from clients (identity.go).
//
// It guarantees that no message above api.MaxMessage is sent in a unary call, and that calls of the Node service are
// served only if they come from a node of the same cluster; Join is open to every node. It never retries a call.
package rpc
