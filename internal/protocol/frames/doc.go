// Package frames moves the messages of a Batch or Raft stream from gRPC to a plain connection. gRPC passes each message
// through two goroutines at each end. On a side connection, the goroutine that has a message writes it, and the one that
// wants a message reads it. A lone caller polls briefly before it sleeps, as long as that pays (poll.go).
//
//	caller (Call)                                        node (Door)
//	  │── opens the gRPC stream, asks for frames ─────────▶│
//	  │◀─ a ticket, in the header ─────────────────────────│
//	  │── messages, in both directions ────────────────────│
//	  │══ dials the same address with the same TLS; ticket ▶│   once the stream has proved to be busy
//	  │◀═ accepted ════════════════════════════════════════│
//	  │── an empty message: the rest comes as frames ─────▶│
//	  │══ frames, in both directions ══════════════════════│
//
// A frame is a length of four bytes, big-endian, and a protobuf message. An empty frame is a ping.
//
// The stream works from the start, and simply stays on gRPC if anything prevents the move: an older node gives no ticket,
// a proxy for HTTP/2 refuses the connection, and a balancer leads it to a node that does not know the ticket.
//
// Rule U31: A side connection belongs to its stream.
// The gRPC stream stays open, and its caller's identity, permissions and limits apply to all frames. The side connection
// is closed when the stream ends, and the stream ends when the side connection fails or falls silent. A ticket is
// accepted once, and the node reads or writes no frame until the stream itself has confirmed the move.
//
// Without it: a proxy logs the ticket of an administrator's stream, and another user connects with it.
//
// Tests: TestAStolenTicketIsUseless, TestTheSideConnectionEndsWithItsStream, TestASilentSideConnectionEndsItsStream.
//
// The caller's messages arrive in order, also across the move. Those of the node may overtake each other at the move.
// Each end buffers one frame for reading and one for writing, and TCP's flow control stops a sender beyond that. A node
// may hold a client back for any time, but ends the stream of a caller that takes no bytes for 10 to 20 seconds.
//
// Start reading at call.go and door.go, then sender.go.
package frames
