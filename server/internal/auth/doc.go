// Package auth knows who a caller is, and keeps every node's copy of the cluster's users up to date.
//
//	Change ─▶ Keeper ─▶ secret/auth/policy        on the placement driver's node
//	            │ heartbeat responses
//	            ▼
//	        Authority ─▶ file AUTH                on every node
//	            │ Authenticate
//	            ▼
//	         Caller ─▶ package authorize          for each request
//
// The policy is the set of all users, with their grants, limits and token hashes. It is stored in the system
// keyspace, which only the placement driver's node changes, on the condition that its term still lasts. Heartbeat
// responses carry the policy to the nodes that lack its revision, and each node decides from its own copy.
//
// Package policy has the model, package authorize says what each request needs, and package audit writes the log. Rules
// U5 to U15, U21 and U22 stand in this package and in those below it. Rule U1 (package rpc) tells nodes from clients, and
// rules U2 to U4 (package doors) are about the frontends. docs/operations/security.md describes the behaviour for users.
//
// Whatever else depends on who the caller is also belongs below this package, such as certificates and shares of calls.
//
// Lock order: Keeper.lock, then Authority.applying, then Authority.mu.
package auth
