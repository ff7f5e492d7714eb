package readahead

import "sync/atomic"

// Pool bounds what all windows of a client request ahead, so that many concurrent reads neither fill its queue nor
// multiply its memory. While it is exhausted, a window requests only its head. The zero value allows nothing.
type Pool struct {
	MaxRequests int64 // in flight
	MaxBytes    int64 // requested or buffered; no request begins above it

	requests, bytes atomic.Int64
}

// begin counts a request, unless the pool is exhausted. If it returns true, the caller must call end.
func (p *Pool) begin() bool {
	if p.requests.Add(1) > p.MaxRequests || p.bytes.Load() >= p.MaxBytes {
		p.end()
		return false
	}
	return true
}

func (p *Pool) end() { p.requests.Add(-1) }

// Borrow counts up to n requests that are no pages, and returns how many the pool allows. The caller must call Return.
func (p *Pool) Borrow(n int) (allowed int) {
	for allowed < n && p.begin() {
		allowed++
	}
	return allowed
}

// Return ends n borrowed requests.
func (p *Pool) Return(n int) { p.requests.Add(-int64(n)) }
