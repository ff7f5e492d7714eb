// Package gateway runs a range function over a span of any number of ranges, at one timestamp. Any node can be the
// gateway of a run.
//
//	span ─▶ timestamp: the caller's, or a fresh one: the highest of the token and the clocks of the span's leaseholders
//	     ─▶ segments: the span, tiled by the cluster map, in key order (segment.go)
//	     ─▶ RunRange on each segment's leaseholder, a bounded amount of work at a time; each answer covers a part of
//	        the segment. If the leaseholder's replica does not reach back to the timestamp, another replica is asked
//	     ─▶ accumulators, merged in key order as soon as neighbours are done
//	     ─▶ progress reports, with a continuation (checkpoint.go, token.go); at the end the result
//
// A map function has no accumulators: its outputs are passed on page by page (stream.go).
//
// Guarantees: every key of the span is visited exactly once at the timestamp. A part of a segment is
// done completely or not at all: its accumulator, or its page of outputs, is used only if the whole answer arrived.
// After a split, a move or a change of leader only the interrupted part is tiled again and repeated. A gateway that
// resumes a run from a continuation does not repeat the parts that the continuation lists as done. A part of the span
// that no known range covers is looked up again, and reported as *api.SpanUnavailableError if it stays unknown; it is
// never skipped.
//
// The gateway never retries an error of the function or of the caller, and never repeats a part that is done.
//
// A run has one goroutine (run.loop) that owns all its state, and one short-lived goroutine for each segment in
// flight, which reports over a channel. There are no locks.
//
// Start reading with Gateway.Run in gateway.go, then run.go.
package gateway
