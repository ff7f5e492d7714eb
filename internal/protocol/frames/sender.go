package frames

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/turn"
)

// empty confirms the move on the gRPC stream, and is the ping on the side connection. No other message is empty.
var empty = new(locuspb.RaftFrame)

// Sender sends the messages of a queue on one stream at a time. It has a goroutine that may wait for the network, but a
// goroutine that has queued a message can also send it by itself. A Sender is a turn.Step.
type Sender struct {
	// Woken has a token while the queue may have messages. Its owner may wait for it while there is no stream.
	Woken chan struct{}

	next     func() Message
	turns    *turn.Turns
	deferred atomic.Bool // a turn has the sender among its steps

	// sending is held from taking a message until it is written, which keeps their order. Its holder may wait for the
	// network, so only the sender's goroutine waits for it.
	sending sync.Mutex
	side    *Conn // nil unless the stream has moved
}

// NewSender returns the sender of a queue. next takes a message that is not empty from the queue, or returns nil. It must
// not block, and its calls do not overlap. turns may be nil.
func NewSender(next func() Message, turns *turn.Turns) *Sender {
	return &Sender{Woken: make(chan struct{}, 1), next: next, turns: turns}
}

// Signal has the queue sent, by the node's turn if there is one. The caller may hold the queue's lock.
func (s *Sender) Signal() {
	if !s.deferred.Swap(true) {
		s.turns.Defer(s)
	}
}

// Wake has the queue sent by the sender's goroutine.
func (s *Sender) Wake() {
	s.deferred.Store(false)
	mailbox.Signal(s.Woken)
}

// Run sends up to two messages on the calling goroutine, if that needs no waiting. It leaves the rest to the
// sender's goroutine.
func (s *Sender) Run() {
	s.deferred.Store(false)
	if !s.sending.TryLock() {
		s.Wake()
		return
	}
	defer s.sending.Unlock()

	for range 2 { // the second round usually finds the queue empty
		if s.side == nil || len(s.side.socket.unsent()) > 0 {
			break
		}
		m := s.next()
		if m == nil {
			return
		}
		if s.side.write(m) != nil {
			s.side.close() // its reader ends the stream
		}
	}
	s.Wake()
}

// Serve is the sender's goroutine for a stream that a Door has accepted. It returns nil when ctx ends.
func (s *Sender) Serve(ctx context.Context, stream *Stream) error {
	return s.serve(ctx, nil, func() *Conn { return stream.confirmed.Load() }, stream.call.SendMsg)
}

// serve sends with viaGRPC until move returns a side connection. Then it also sends a ping at each tick.
func (s *Sender) serve(ctx context.Context, ticks <-chan time.Time, move func() *Conn, viaGRPC func(any) error) error {
	defer func() {
		s.sending.Lock()
		defer s.sending.Unlock()
		s.side = nil
	}()
	for {
		ping := false
		select {
		case <-ctx.Done():
			return nil
		case <-s.Woken:
		case <-ticks:
			ping = true
		}
		for more := true; more && ctx.Err() == nil; ping = false {
			runtime.Gosched() // goroutines that are about to queue something share the message

			var err error
			if more, err = s.sendNext(ping, move, viaGRPC); err != nil {
				return err
			}
		}
	}
}

// sendNext sends one message, and reports whether there was one. The next call sends what the socket has kept of it.
func (s *Sender) sendNext(ping bool, move func() *Conn, viaGRPC func(any) error) (bool, error) {
	s.sending.Lock()
	defer s.sending.Unlock()
	if s.side == nil {
		s.side = move()
	}
	if s.side == nil {
		m := s.next()
		if m == nil {
			return false, nil
		}
		return true, viaGRPC(m)
	}

	if err := s.side.socket.drain(); err != nil {
		return false, err
	}
	m := s.next()
	if m == nil && ping {
		m = empty
	}
	if m == nil {
		return false, nil
	}
	return true, s.side.write(m)
}
