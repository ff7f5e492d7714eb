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
// A node decides from its own copy, so requests for data never wait for the driver. Package policy has the model,
// package authorize says what each request needs, and package audit writes the log. The rules are in
// docs/internals/invariants/users.md.
//
// Lock order: Keeper.lock, then Authority.applying, then Authority.mu.
package auth
