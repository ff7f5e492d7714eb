// Package server assembles one node from the other packages, and is the only one that knows them all. Start opens a
// node and Stop ends it; cmd/locus and tests do nothing else.
//
//	curl ──HTTP──▶ doors/http ──┐ (a client like any other)
//	                            ▼
//	clients ──gRPC──▶ locusService ─▶ dispatch ─▶ raftstore.Store ◀─ functions
//	                       ├─▶ gateway ─▶ kvclient ─▶ rangerun (range functions)
//	                       ├─▶ jobhost (jobs and pipelines)
//	                       ├─▶ fnservice, inspect, drain, checks (administration)
//	                       └─▶ heartbeat.CallDriver ─▶ placement driver
//	nodes ────gRPC──▶ nodeService ─▶ transport.Receiver ─▶ raftstore.Store
//
// The components are in the packages under internal/. The private struct node holds them, and Node is a handle that hides
// them from importers (handle.go). None of them knows the node: each is given its dependencies in assemble.go. Start
// reading at node.go (start-up), then assemble.go and internal/dispatch (the path of a request).
//
// # Start
//
// Each step needs the ones before it. If one fails, those before it are undone, and nothing on disk is damaged.
//
//  1. listen: bind the gRPC and HTTP ports, and check that the gossip port is free, before any data is touched.
//  2. open the directory: lock, format, Raft log, engine (datadir). A node that is about to begin a cluster then
//     listens for an old one (begin.go).
//  3. identify: take the identity from the log; without one, join a cluster; without Options.Join, begin one.
//  4. assemble: clock, connections, transport, WebAssembly runtime.
//  5. open the store: recovery (undo, replay). From here on Raft could send messages, but none comes in.
//  6. gossip.
//  7. serve gRPC.
//  8. loops: ticks, the placement driver, heartbeats, checks of replicas, and the compilation of functions that were
//     ready before the restart (functions.Preparer).
//  9. serve HTTP: health checks and metrics and, to those who may read it, data (doors/http) and the page (web). An open
//     HTTP port means that the node has started; /readyz says whether it is ready.
//
// # Stop
//
//  1. /readyz reports that the node is not ready. It drains (package drain): its leases go to other voters, for at most 5 s.
//  2. The placement driver stops, heartbeats end, and gossip announces that the node leaves.
//  3. Requests by HTTP are refused, and then gRPC accepts no new connections. Requests under way have 1 s to end. Then
//     all streams are ended, and with them the contexts of range functions, which are waited for.
//  4. The transport closes, ticks end, and the store takes its last checkpoint.
//  5. HTTP ends this late so that a stop can be observed.
//  6. Workers, runtime, connections, engine, log and the directory's lock are closed, in this order.
//
// # What it guarantees
//
//   - A failed write or sync, or damage found on disk, ends the node (Wait): what it would acknowledge after that could
//     be lost.
//   - Every queue is bounded: a Batch stream by requests and bytes (dispatch), the transport by bytes, range functions
//     and pure calls by slots, their streams by pages (gateway/stream.go). Beyond its bound a stream is not read, a
//     message is dropped, a request is refused. The disk is bounded too: ranges with a replica on a store that is
//     nearly full accept no puts (datadir).
//   - Calls between nodes name their cluster, and nodes of another cluster refuse them. Clients can't write the system
//     keyspace.
//
// What it never does: it decides nothing about placement (package placement does) and nothing about consistency
// (raftstore does), and it treats what gossip says as a hint only.
//
// # Locks
//
// There is no lock order for the whole node. Packages that nest locks, such as activity, auth, functions and rangerun,
// state their own, in the package comment or at the fields. A lock that is held across a request or another wait must be
// a machine.Mutex, so that tests can run in fake time.
package server
