// Package transport carries Raft messages and snapshots between stores. Snapshots use gRPC, and so does a Raft
// stream until it moves to a side connection (package frames).
//
// Outgoing (Transport, which implements raftstore.Transport):
//
//	Send(to, envelopes) ─▶ peer queue (bounded in bytes) ─▶ one goroutine a peer ─▶ one Raft stream
//	SendSnapshot(to, …) ─▶ bounded waiting list ─▶ at most 2 at a time ─▶ a Snapshot stream each, rate-limited
//
// Incoming (Receiver): the handlers of the Raft and Snapshot RPCs.
//
// Guarantees: while a stream lives, messages from one store to another arrive in the order in which they were sent,
// each at most once. A frame holds the messages that were queued while the previous frame was being sent, so a
// message between two idle stores is sent at once. A snapshot arrives whole and checked (CRC32C of each chunk, and
// the total length) or not at all. Every stream names the cluster and the store that it is meant for, and any other
// receiver refuses it.
//
// The transport never blocks its caller. Its memory is bounded: messages that do not fit are dropped and counted, and
// Raft sends them again. It never retries a snapshot, and never interprets what it carries.
//
// Start reading with Transport in transport.go, then peer.go.
//
// Locks: Transport.mu before peer.mu; neither is held during I/O.
package transport
