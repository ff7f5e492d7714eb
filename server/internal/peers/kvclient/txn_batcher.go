package kvclient

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

const (
	// txnTimeout is how long a store may take to answer. After that another replica is asked, which may lead by then.
	txnTimeout = 1500 * time.Millisecond
	// maxUnsent bounds the requests that wait for one stream.
	maxUnsent = 8192
	// maxFrameBytes bounds a frame. Only a single request may be larger.
	maxFrameBytes = 4 << 20
)

// txnBatcher carries the requests of transactions to other stores. Each transaction has several, so they share streams
// that stay open, and a frame batches all requests that arrived while the previous one was being sent.
//
// Its frames have no clock. A store refuses a frame whose clock is too far ahead, but must accept the message that releases a lock.
type txnBatcher struct {
	peers *Peers
	life  context.Context

	mu      sync.Mutex
	streams map[streamID]*txnStream
	running sync.WaitGroup // the streams; none is opened once life has ended
}

// streamID identifies a stream. Lock requests use a separate one: they may block, and use up the stream's slots, until
// the requests that release locks arrive.
type streamID struct {
	store ids.StoreID
	locks bool
}

// txnStream is one stream. Its fields are guarded by the batcher's mu.
type txnStream struct {
	wake    chan struct{}
	unsent  []*locuspb.Request
	last    uint64 // id of the last request
	waiting map[uint64]*call
}

// wait returns when life has ended, and all streams with it.
func (c *txnBatcher) wait() {
	<-c.life.Done()
	c.mu.Lock() // waits for a caller that is opening a stream
	open := len(c.streams) > 0
	c.mu.Unlock()
	if open {
		c.running.Wait()
	}
}

// call is a request that waits for its answer.
type call struct {
	done     func(*locuspb.Response)
	answered atomic.Bool
	patience *time.Timer
}

// answer ends the call, unless it has ended.
func (k *call) answer(resp *locuspb.Response) {
	k.patience.Stop()
	if k.answered.CompareAndSwap(false, true) {
		k.done(resp)
	}
}

// send takes ownership of a request and sends it. It calls done once, on any goroutine, with the response, or with an
// *api.RetryError if none arrives. Neither send nor done may wait.
func (c *txnBatcher) send(to ids.StoreID, req *locuspb.Request, done func(*locuspb.Response)) {
	id, k := streamID{to, req.GetLock() != nil}, &call{done: done}
	k.patience = time.AfterFunc(txnTimeout, func() {
		if k.answered.CompareAndSwap(false, true) {
			c.forget(id, req, k)
			if address, err := c.peers.Address(to); err == nil && to != c.peers.Self {
				c.peers.Watchdog.Suspect(address)
			}
			done(ErrorResponse(&api.RetryError{Reason: fmt.Sprintf("store %s has not answered within %s", to, txnTimeout)}))
		}
	})
	if to == c.peers.Self {
		c.peers.Local.Do(c.life, req, k.answer)
	} else if c.peers.Hangs(to) {
		k.answer(ErrorResponse(&api.RetryError{Reason: fmt.Sprintf("store %s is unresponsive", to)}))
	} else if err := c.queue(id, req, k); err != nil {
		k.answer(ErrorResponse(err))
	}
}

// do is send for a caller that waits. It returns an error only if ctx ends.
func (c *txnBatcher) do(ctx context.Context, to ids.StoreID, req *locuspb.Request) (*locuspb.Response, error) {
	answer := make(chan *locuspb.Response, 1)
	c.send(to, req, func(resp *locuspb.Response) { answer <- resp })
	select {
	case resp := <-answer:
		return resp, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// queue adds a request to a stream, which it opens if necessary.
func (c *txnBatcher) queue(id streamID, req *locuspb.Request, k *call) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.streams[id]
	if l == nil {
		if c.life.Err() != nil {
			return &api.RetryError{Reason: "the node is stopping"}
		}
		l = &txnStream{wake: make(chan struct{}, 1), waiting: make(map[uint64]*call)}
		c.streams[id] = l
		c.running.Go(func() { c.run(id, l) })
	}
	if len(l.unsent) >= maxUnsent {
		return &api.OverloadedError{What: "the connection to store " + id.store.String()}
	}
	l.last++
	req.Id, l.unsent, l.waiting[l.last] = l.last, append(l.unsent, req), k
	select {
	case l.wake <- struct{}{}:
	default:
	}
	return nil
}

// forget abandons a request. If it is still queued, it is not sent.
func (c *txnBatcher) forget(id streamID, req *locuspb.Request, k *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.streams[id]; l != nil && l.waiting[req.Id] == k {
		delete(l.waiting, req.Id)
	}
}

// run runs a stream until it breaks or the node stops, and then fails what has not been answered.
func (c *txnBatcher) run(id streamID, l *txnStream) {
	err := c.stream(id.store, l)
	c.mu.Lock()
	delete(c.streams, id)
	c.mu.Unlock() // nobody else can reach the stream any more
	for _, k := range l.waiting {
		k.answer(ErrorResponse(&api.RetryError{Reason: fmt.Sprintf("the stream to store %s has ended: %v", id.store, err)}))
	}
}

type batchClient = grpc.BidiStreamingClient[locuspb.BatchRequest, locuspb.BatchResponse]

func (c *txnBatcher) stream(to ids.StoreID, l *txnStream) error {
	conn, err := c.peers.Connect(to)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(c.life)
	defer cancel()
	stream, err := locuspb.NewLocusClient(conn).Batch(ctx)
	if err != nil {
		return err
	}
	received := make(chan error, 1)
	go func() { received <- c.receive(stream, l) }()
	for {
		select {
		case err := <-received:
			return err
		case <-l.wake:
		}
		for frame := c.take(l); len(frame) > 0; frame = c.take(l) {
			if err := stream.Send(&locuspb.BatchRequest{Requests: frame}); err != nil {
				cancel()
				return errors.Join(err, <-received)
			}
		}
	}
}

// take removes the requests of the next frame from a stream, except for abandoned ones.
func (c *txnBatcher) take(l *txnStream) (frame []*locuspb.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := 0
	for size := 0; n < len(l.unsent); n++ {
		if req := l.unsent[n]; l.waiting[req.Id] != nil {
			if size += req.SizeVT(); size > maxFrameBytes && len(frame) > 0 {
				break
			}
			frame = append(frame, req)
		}
	}
	clear(l.unsent[:n])
	l.unsent = l.unsent[n:]
	return frame
}

func (c *txnBatcher) receive(stream batchClient, l *txnStream) error {
	for {
		frame, err := stream.Recv()
		if err != nil {
			return err
		}
		_ = c.peers.Clock.Update(hlc.Timestamp(frame.Clock)) // one that is too far ahead is ignored, and the answers are still used
		for _, resp := range frame.Responses {
			c.mu.Lock()
			k := l.waiting[resp.Id]
			delete(l.waiting, resp.Id)
			c.mu.Unlock()
			if k != nil {
				k.answer(resp)
			}
		}
	}
}
