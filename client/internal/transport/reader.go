package transport

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/turn"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/frames"
)

// reader reads the responses of a link. A caller that is alone on a side connection reads its response by itself, which
// saves waking a thread. So the link's own goroutine rests while no response is due, and whoever takes the connection out
// of free is its reader.
//
// Invariant: while a response is due, somebody reads, or the alarm is set. The alarm also interrupts a caller that reads,
// so the caller notices the end of its context or of its operation at most turn.Limit late.
type reader struct {
	d     *Driver
	due   atomic.Int64                // requests without a response; a node answers each exactly once
	moved atomic.Bool                 // the link has a side connection
	free  atomic.Pointer[frames.Conn] // the side connection, while nobody reads it
	lent  atomic.Pointer[frames.Conn] // the side connection, while a caller reads it
	alarm turn.Alarm
	// summons makes the link's goroutine the reader again, and may bring it a frame to deliver. Only the holder of the
	// connection sends, so there is always room.
	summons chan *locuspb.BatchResponse
	// quietSince is the last time that the link delivered a response, or was found to owe none. The driver's lock guards it.
	quietSince clientcore.Instant
}

func (r *reader) init(d *Driver) {
	r.d, r.summons = d, make(chan *locuspb.BatchResponse, 1)
	r.alarm.Ring = func() {
		if side := r.lent.Load(); side != nil {
			side.Interrupt()
		}
		r.summon()
	}
}

// rests reports whether nobody reads the side connection.
func (r *reader) rests() bool { return r.free.Load() != nil }

// summon makes the link's goroutine the reader, if a response is due and nobody reads.
func (r *reader) summon() {
	if r.rests() && r.due.Load() > 0 && r.free.Swap(nil) != nil {
		r.summons <- nil
	}
}

// count records the responses of a frame, and returns how many are still due.
func (r *reader) count(m *locuspb.BatchResponse) int64 {
	return r.due.Add(-int64(len(m.Responses)))
}

// deliver passes a frame to the core.
func (r *reader) deliver(m *locuspb.BatchResponse) {
	r.d.event(func(core *clientcore.Core, now clientcore.Instant) {
		r.quietSince = now
		core.Deliver(now, m)
	})
}

// release gives up reading.
func (r *reader) release(side *frames.Conn) {
	r.free.Store(side)
	r.summon()
}

// receive is the link's goroutine for the gRPC stream, or that for the side connection. Only the latter rests.
func (r *reader) receive(ctx context.Context, from frames.Source) error {
	side, _ := from.(*frames.Conn)
	if side != nil {
		r.moved.Store(true)
	}
	for {
		m := new(locuspb.BatchResponse)
		err := from.Recv(m)
		if errors.Is(err, frames.ErrInterrupted) { // it was meant for a caller
			continue
		}
		if err != nil {
			return err
		}

		due := r.count(m)
		if due > 0 || side == nil || !side.Direct() {
			r.deliver(m)
			continue
		}
		r.release(side) // before the caller wakes and sends its next request
		r.deliver(m)
		select {
		case left := <-r.summons:
			if left != nil {
				r.deliver(left)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// readUntil reads on a caller's goroutine, if nobody else does, until ready has a value or the alarm rings.
// It leaves other completers than waiters to the link's goroutine. They may call a user's function, which could wait
// for a lock that the caller holds.
func (r *reader) readUntil(ready <-chan struct{}) {
	side := r.free.Swap(nil)
	if side == nil {
		return
	}
	r.lent.Store(side)
	r.alarm.Set()
	side.Expect()
	for len(ready) == 0 && r.due.Load() > 0 {
		m := new(locuspb.BatchResponse)
		if side.Recv(m) != nil {
			break // the link's goroutine goes on, or gets the same error
		}
		r.count(m)
		if !r.d.forWaiters(m) {
			r.lent.Store(nil)
			r.summons <- m
			return
		}
		r.deliver(m)
	}
	r.lent.Store(nil)
	r.release(side)
}
