package kvclient

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/frames"
	"github.com/locuskv/locus/internal/protocol/witness"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/rpc"
)

const (
	// txnTimeout is how long a store may take to answer. After that another replica is asked, which may lead by then.
	txnTimeout = 1500 * time.Millisecond
	// maxUnsent bounds the requests that wait for one stream.
	maxUnsent = 8192
	// maxFrameBytes bounds a frame. Only a single request may be larger.
	maxFrameBytes = 4 << 20
)

// stream is a Batch stream to another store that stays open for the requests of transactions. A frame batches all that
// arrived while the previous one was being sent.
//
// Its frames have no clock, and it uses answers whose clock is too far ahead. A store refuses a frame with such a clock,
// but must accept the message that releases a lock.
type stream struct {
	peers  *Peers
	to     ids.StoreID
	sender *frames.Sender

	mu      sync.Mutex
	unsent  []*locuspb.Request
	waiting map[uint64]func(*locuspb.Response) // by the id of the request
}

func newStream(peers *Peers, to ids.StoreID) *stream {
	s := &stream{peers: peers, to: to, waiting: make(map[uint64]func(*locuspb.Response))}
	s.sender = frames.NewSender(s.nextFrame, peers.Turns)
	return s
}

// add queues a request, whose id must be unique on the stream. It returns false if the stream is full.
func (s *stream) add(req *locuspb.Request, done func(*locuspb.Response)) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.unsent) >= maxUnsent {
		return false
	}
	s.unsent = append(s.unsent, req)
	s.waiting[req.Id] = done
	s.sender.Signal()
	return true
}

// remove ends the wait for a request, and returns its callback or nil. If it is still queued, it is not sent.
func (s *stream) remove(id uint64) func(*locuspb.Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	done := s.waiting[id]
	delete(s.waiting, id)
	return done
}

// run opens the stream, sends the requests and delivers their answers. After it has failed, some may still be waiting.
func (s *stream) run(ctx context.Context) error {
	conn, err := s.peers.Connect(s.to)
	if err != nil {
		return err
	}
	count := func(frame *locuspb.BatchResponse) int { return len(frame.Responses) }
	return frames.Call{
		Open:   func(ctx context.Context) (grpc.ClientStream, error) { return locuspb.NewLocusClient(conn).Batch(ctx) },
		Dialer: s.peers.Frames(s.to, rpc.Control),
		Sender: s.sender,
		Receive: func(_ context.Context, from frames.Source) error {
			return frames.Receive(from, s.peers.Turns, count, s.deliver)
		},
	}.Run(ctx)
}

func (s *stream) deliver(frame *locuspb.BatchResponse) error {
	_ = s.peers.Clock.Update(hlc.Timestamp(frame.Clock)) // the answers count even if the clock is too far ahead
	for _, resp := range frame.Responses {
		if done := s.remove(resp.Id); done != nil {
			done(resp)
		}
	}
	return nil
}

func (s *stream) nextFrame() frames.Message {
	if requests := s.take(); len(requests) > 0 {
		return &locuspb.BatchRequest{Requests: requests, CallerClock: witness.Clock(cmp.Or(s.peers.Machine, machine.Real))}
	}
	return nil
}

// take removes the requests of the next frame from the queue, except for abandoned ones.
func (s *stream) take() (frame []*locuspb.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for size := 0; n < len(s.unsent); n++ {
		if req := s.unsent[n]; s.waiting[req.Id] != nil {
			if size += req.SizeVT(); size > maxFrameBytes && len(frame) > 0 {
				break
			}
			frame = append(frame, req)
		}
	}
	clear(s.unsent[:n])
	s.unsent = s.unsent[n:]
	return frame
}

// txnBatcher carries the requests of transactions to other stores. Each transaction has several, so they share streams
// that stay open until life ends. Closing the pool waits for them.
type txnBatcher struct {
	peers *Peers
	life  context.Context
	last  atomic.Uint64 // id of the last request

	mu      sync.Mutex // is locked before that of a stream
	streams map[streamID]*stream
}

// streamID identifies a stream. Lock requests use a separate one: they may block, and use up the stream's slots, until
// the requests that release locks arrive.
type streamID struct {
	store ids.StoreID
	locks bool
}

// send takes ownership of a request and sends it. It calls done once, on any goroutine, with the response, or with an
// *api.RetryError if none arrives. Neither send nor done may wait.
func (c *txnBatcher) send(to ids.StoreID, req *locuspb.Request, done func(*locuspb.Response)) {
	id := streamID{to, req.GetLock() != nil}
	req.Id = c.last.Add(1)
	patience := time.AfterFunc(txnTimeout, func() {
		c.forget(id, req)
		if address, err := c.peers.Address(to); err == nil && to != c.peers.Self {
			c.peers.Watchdog.Suspect(address)
		}
		done(ErrorResponse(&api.RetryError{Reason: fmt.Sprintf("store %s has not answered within %s", to, txnTimeout)}))
	})
	answer := func(resp *locuspb.Response) {
		if patience.Stop() { // succeeds only once, and only if the timer has not fired
			done(resp)
		}
	}
	if to == c.peers.Self {
		c.peers.Local(c.life, req, answer)
	} else if c.peers.Hangs(to) {
		answer(ErrorResponse(&api.RetryError{Reason: fmt.Sprintf("store %s is unresponsive", to)}))
	} else if err := c.queue(id, req, answer); err != nil {
		answer(ErrorResponse(err))
	}
}

// do is send for a caller that waits. It returns an error only if ctx ends.
func (c *txnBatcher) do(ctx context.Context, to ids.StoreID, req *locuspb.Request) (*locuspb.Response, error) {
	return placement.Await(ctx, func(done func(*locuspb.Response, error)) {
		c.send(to, req, func(resp *locuspb.Response) { done(resp, nil) })
	})
}

// queue adds a request to a stream, which it opens if necessary.
func (c *txnBatcher) queue(id streamID, req *locuspb.Request, done func(*locuspb.Response)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.streams[id]
	if l == nil {
		opened := newStream(c.peers, id.store)
		if c.life.Err() != nil || !c.peers.Watchdog.Go(func(context.Context) { c.run(id, opened) }) {
			return &api.RetryError{Reason: "the node is stopping"}
		}
		l = opened
		c.streams[id] = opened
	}
	if !l.add(req, done) {
		return &api.OverloadedError{What: "the connection to store " + id.store.String()}
	}
	return nil
}

// forget abandons a request. If it is still queued, it is not sent.
func (c *txnBatcher) forget(id streamID, req *locuspb.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.streams[id]; l != nil {
		l.remove(req.Id)
	}
}

// run runs a stream until it breaks or the node stops, and then fails what has not been answered.
func (c *txnBatcher) run(id streamID, l *stream) {
	err := l.run(c.life)
	c.mu.Lock()
	delete(c.streams, id)
	c.mu.Unlock() // nobody else can reach the stream any more
	for _, done := range l.waiting {
		done(ErrorResponse(&api.RetryError{Reason: fmt.Sprintf("the stream to store %s has ended: %v", id.store, err)}))
	}
}
