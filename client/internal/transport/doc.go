// Package transport carries a client's requests to the nodes. Package internal/protocol/clientcore decides, without I/O, what to
// send where and when to repeat it. This package gives it a lock, a clock, streams and connections.
//
//	caller ─▶ Driver ─▶ clientcore.Core
//	           │  ▲
//	           ▼  │ responses
//	         peer ─▶ link ═▶ Conns ─▶ member ─┬─ direct connection ────────┬─▶ node
//	                           ▲              └─ tunnel through an entry ──┘
//	       unary calls ────────┘
//
// A Driver runs the operations on keys. No operation has a goroutine of its own: the caller submits it and waits. The
// sender of a link puts all requests that have queued up since its last frame into the next one, and never delays a
// frame to collect more. The receiver hands the responses of a frame to the core under one lock, and wakes the callers.
//
// A busy link moves its frames from gRPC to a side connection (package frames). A caller that is alone there sends its
// request and reads the response by itself (reader.go).
//
// The links of a client inside a node reach that node without a connection (local.go). A caller that awaits its
// requests passes them to the node itself, and finds the responses ready if the node had nothing to wait for.
//
// Conns has one gRPC connection for each address. If a node's advertised address can't be reached or falls silent,
// it tunnels the connection, with its TLS, through one of the configured addresses until a direct connection works.
//
// # Guarantees
//
//   - An operation that was accepted ends with exactly one result, also if it is canceled or the driver is closed.
//   - The package never repeats a request by itself, and gRPC's retries are off. When a stream ends, the core learns
//     which requests had not left this process. The outcome of the others is unknown.
//   - If Connect returns an error, nothing was sent.
//   - Once the cluster is known, every call names it. A member is used only after the node at the other end has
//     identified itself as that member, unless its release is too old to do so.
//   - The owner waits for all goroutines of streams, members and tunnels, through ConnOptions.Spawn.
//
// # Bounds
//
// A node gets four streams: two for small requests, one for scans and one for change feeds. Their queues are bounded by
// the core's limit of operations in flight. A frame has at most 512 requests and about 1 MiB, or a single larger
// request. An attempt to connect lasts at most 2 s.
//
// # Locks
//
// Driver.mu comes before link.mu, Conns.mu and any lock that Spawn takes. The lock of a link's sender also comes
// before link.mu. Completers are called without a lock.
//
// Start reading at ops.go and driver.go, then stream.go for the links, and conn.go and member.go for the connections.
package transport
