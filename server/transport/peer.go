package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/frames"
)

// Pauses between attempts to reach a peer. The longest is below an election timeout, so that a node that returns hears
// from its leader at once.
const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = 500 * time.Millisecond
)

// peer sends messages to one store, in order.
type peer struct {
	t      *Transport
	to     ids.StoreID
	sender *frames.Sender
	frames atomic.Int64 // sent on the present stream

	mu struct {
		sync.Mutex
		queue []*locuspb.RaftEnvelope
		bytes int64
	}
}

func newPeer(t *Transport, to ids.StoreID) *peer {
	p := &peer{t: t, to: to}
	p.sender = frames.NewSender(p.nextFrame, t.o.Turns)
	return p
}

// envelopeBytes is about what an envelope takes in memory and on the wire.
func envelopeBytes(e *locuspb.RaftEnvelope) int64 { return int64(len(e.Message)) + 64 }

// maxEnvelope is the size of the largest Raft message that a store accepts: several times what one entry may hold.
const maxEnvelope = api.MaxRequest

// refuse drops a message that is larger than the other store accepts, and logs it. If it were sent, the receiver
// would end the stream, which carries the messages of all ranges, each time that Raft repeats the message.
func (t *Transport) refuse(to ids.StoreID, size int64) {
	t.count.dropped.Add(1)
	if now := time.Now().Unix(); t.refused.Swap(now) != now { // once a second
		t.o.Logger.Error("a Raft message is too large to be sent", "to", to, "bytes", size, "limit", maxEnvelope)
	}
}

// enqueue appends the messages that fit. If the queue is full, the newest are dropped and not the oldest: the
// receiver needs messages in the order in which Raft sent them, and Raft sends the dropped ones again.
func (p *peer) enqueue(envelopes []*locuspb.RaftEnvelope) {
	p.mu.Lock()
	for _, e := range envelopes {
		if n := envelopeBytes(e); n > maxEnvelope {
			p.t.refuse(p.to, n)
		} else if p.mu.bytes+n <= p.t.o.QueueBytes {
			p.mu.queue = append(p.mu.queue, e)
			p.mu.bytes += n
		} else {
			p.t.count.dropped.Add(1)
		}
	}
	p.mu.Unlock()
	p.sender.Signal()
}

// take removes a frame's worth from the front of the queue.
func (p *peer) take() []*locuspb.RaftEnvelope {
	p.mu.Lock()
	defer p.mu.Unlock()
	var bytes int64
	n := 0
	for n < len(p.mu.queue) {
		b := envelopeBytes(p.mu.queue[n])
		if n > 0 && bytes+b > p.t.o.FrameBytes {
			break
		}
		bytes += b
		n++
	}
	out := p.mu.queue[:n:n]
	p.mu.queue = p.mu.queue[n:]
	p.mu.bytes -= bytes
	if len(p.mu.queue) == 0 {
		p.mu.queue = nil
	}
	return out
}

// drop empties the queue of a peer that can't be reached. Raft sends again what is missing once the peer is back.
func (p *peer) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.t.count.dropped.Add(uint64(len(p.mu.queue)))
	p.mu.queue, p.mu.bytes = nil, 0
}

// run sends until the transport is closed, over one stream after another.
func (p *peer) run() {
	backoff := retry.Backoff{First: minBackoff, Longest: maxBackoff}
	for first := true; p.waitForWork(); first = false {
		if !first {
			p.t.count.reconnects.Add(1)
		}
		err := p.stream()
		sent := p.frames.Swap(0)
		if p.t.ctx.Err() != nil {
			return
		}
		p.t.o.Logger.Debug("raft stream ended", "to", p.to, "frames", sent, "error", err)
		if sent > 0 {
			backoff.Reset()
		}
		p.drop()
		if backoff.Wait(p.t.ctx) != nil {
			return
		}
	}
}

// waitForWork waits until there is something to send; it returns false once the transport is closed. It puts the
// token back for stream.
func (p *peer) waitForWork() bool {
	select {
	case <-p.t.ctx.Done():
		return false
	case <-p.sender.Woken:
		p.sender.Wake()
		return true
	}
}

// stream sends frames over one stream until it breaks.
func (p *peer) stream() error {
	conn, err := p.t.o.Dialer.Connection(p.to, false)
	if err != nil {
		return err
	}
	var side *frames.Dialer
	if d, ok := p.t.o.Dialer.(SideDialer); ok {
		side = d.Side(p.to)
	}
	return frames.Call{
		Open:   func(ctx context.Context) (grpc.ClientStream, error) { return locuspb.NewNodeClient(conn).Raft(ctx) },
		Dialer: side,
		Sender: p.sender,
		// The receiver answers only when it ends the stream. Waiting for that empty answer detects a broken stream even
		// while nothing is being sent.
		Receive: func(_ context.Context, from frames.Source) error { return from.Recv(new(locuspb.RaftFrame)) },
	}.Run(p.t.ctx)
}

// nextFrame returns the next frame, or nil.
func (p *peer) nextFrame() frames.Message {
	envelopes := p.take()
	if len(envelopes) == 0 {
		return nil
	}
	frame := &locuspb.RaftFrame{
		ClusterId: p.t.o.ClusterID, FromStore: uint64(p.t.o.Self), ToStore: uint64(p.to),
		Clock: uint64(p.t.o.Clock.Hint()), Envelopes: envelopes,
	}
	p.frames.Add(1)
	p.t.count.frames.Add(1)
	p.t.count.sent.Add(uint64(len(envelopes)))
	p.t.count.bytes.Add(uint64(frame.SizeVT()))
	return frame
}
