package server

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/boottime"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/message"
)

// Bounds of one Batch stream. When they are reached, the node stops reading from the stream, and HTTP/2's flow
// control stops the client.
const (
	streamRequests = 1024
	// streamWaits bounds the requests that may be parked. They have slots of their own, so that they don't hold up others.
	// Further ones are ordinary requests, which are answered at once.
	streamWaits = 4096
	// maxParkedBytes bounds a request that is parked: it outlives its stream, and so streamBytes. The longest key fits twice.
	maxParkedBytes = 8 << 10
	// streamBytes bounds the bytes of requests, and for scans also the bytes that their answers may hold.
	streamBytes = 64 << 20
	// frameBytes bounds a frame of answers. Only a single answer may be larger.
	frameBytes = 4 << 20

	requestOverhead  = 512
	responseOverhead = 64 // the most that an answer without an error takes besides its value
	defaultScan      = 1 << 20
)

// batchStream is one client's stream: frames of requests in, frames of answers out. Answers are sent in the order in
// which they are ready. A frame holds the answers that became ready while the previous frame was being sent.
type batchStream struct {
	d      *dispatcher
	clock  *hlc.Clock
	stream grpc.BidiStreamingServer[locuspb.BatchRequest, locuspb.BatchResponse]
	from   origin

	requests *semaphore.Weighted // in flight
	waits    *semaphore.Weighted // in flight, and perhaps parked
	bytes    *semaphore.Weighted
	wake     chan struct{}

	mu struct {
		sync.Mutex
		done []answered
		// corked is set while the requests of a frame are being dispatched, so that answers that are ready at once
		// share a frame too.
		corked bool
	}
}

// answered is an answer that waits to be sent, and the weight that its request occupies until then.
type answered struct {
	response *locuspb.Response
	weight   int64
	waited   bool // its slot is one of waits
}

func newBatchStream(d *dispatcher, stream grpc.BidiStreamingServer[locuspb.BatchRequest, locuspb.BatchResponse], from origin) *batchStream {
	return &batchStream{
		d: d, clock: d.clock, stream: stream, from: from,
		requests: semaphore.NewWeighted(streamRequests), bytes: semaphore.NewWeighted(streamBytes),
		waits: semaphore.NewWeighted(streamWaits), wake: make(chan struct{}, 1),
	}
}

// serve runs until the client has ended the stream and all requests but the parked ones are answered, or until the stream
// breaks.
func (b *batchStream) serve() error {
	ctx, cancel := context.WithCancel(b.stream.Context())
	defer cancel()
	sent := make(chan error, 1)
	go func() {
		err := b.send(ctx)
		cancel() // if no answer can be sent, reading stops too
		sent <- err
	}()
	err := b.receive(ctx)
	if err == nil {
		// All slots are free once everything is answered that is not parked.
		err = b.requests.Acquire(ctx, streamRequests)
	}
	cancel()
	if serr := <-sent; serr != nil {
		return serr
	}
	return err
}

// receive dispatches requests. It returns nil when the client has ended its side of the stream.
func (b *batchStream) receive(ctx context.Context) error {
	for {
		frame, err := b.stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		clockErr, arrived := b.clock.Update(hlc.Timestamp(frame.Clock)), time.Duration(0)
		b.cork(true)
		for _, req := range frame.Requests {
			weight := weightOf(req)
			waits := b.mayWait(req)
			if !waits {
				if err := b.admit(ctx, b.requests, 1); err != nil {
					return err
				}
			}
			if err := b.admit(ctx, b.bytes, weight); err != nil {
				return err
			}
			done := func(resp *locuspb.Response) { b.answer(answered{resp, weight, waits}) }
			if err := checkSize(req, weight); err != nil {
				resp := errorResponse(err)
				resp.Id = req.Id
				done(resp)
				continue
			}
			if clockErr != nil {
				resp := errorResponse(clockErr)
				resp.Id = req.Id
				done(resp)
				continue
			}
			if arrived == 0 && req.GetGet() != nil {
				arrived = boottime.Now() // for all gets of the frame
			}
			b.d.dispatch(ctx, req, b.from, arrived, done)
		}
		b.cork(false)
	}
}

// mayWait acquires a slot of waits for a request that asks to be parked. If there is none, or the request is too large, it
// loses its time to wait.
func (b *batchStream) mayWait(req *locuspb.Request) bool {
	if message.Wait(req) == 0 {
		return false
	}
	if requestSize(req) > maxParkedBytes || !b.waits.TryAcquire(1) {
		req.GetTask().WaitMs = 0
		return false
	}
	return true
}

// admit acquires n units of bound. Before it waits, it releases the answers that are held back, since sending them may
// free what it waits for.
func (b *batchStream) admit(ctx context.Context, bound *semaphore.Weighted, n int64) error {
	if bound.TryAcquire(n) {
		return nil
	}
	b.cork(false)
	return bound.Acquire(ctx, n)
}

// cork holds answers back, or releases them.
func (b *batchStream) cork(corked bool) {
	b.mu.Lock()
	b.mu.corked = corked
	waiting := !corked && len(b.mu.done) > 0
	b.mu.Unlock()
	if waiting {
		b.wakeSender()
	}
}

func (b *batchStream) wakeSender() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// weightOf estimates the memory that a request occupies until it is answered.
func weightOf(req *locuspb.Request) int64 {
	n := int64(requestSize(req)) + requestOverhead
	if s := req.GetScan(); s != nil {
		if n += int64(min(s.MaxBytes, streamBytes)); s.MaxBytes == 0 {
			n += defaultScan
		}
	}
	return min(n, streamBytes)
}

// requestSize estimates the size of a request in bytes. The kinds that arrive by the hundred thousand a second are
// added up by hand, which costs a tenth of what proto.Size costs.
func requestSize(req *locuspb.Request) int {
	switch op := req.Op.(type) {
	case *locuspb.Request_Get:
		return len(op.Get.GetKey())
	case *locuspb.Request_Call:
		return len(op.Call.GetKey()) + len(op.Call.GetArgument())
	case *locuspb.Request_Write:
		n := 0
		for _, m := range op.Write.GetMutations() {
			n += len(m.GetKey()) + len(m.GetValue())
		}
		if len(op.Write.GetConditions()) == 0 {
			return n
		}
	}
	return proto.Size(req)
}

// checkSize refuses a request that is too large to be sent on to another node.
func checkSize(req *locuspb.Request, weight int64) error {
	if weight <= api.MaxRequest/2 {
		return nil // the weight is about the size; only that of scans is larger, because it includes their answers
	}
	if n := proto.Size(req); n > api.MaxRequest {
		return &api.LimitError{What: "size of a request", Limit: api.MaxRequest, Got: int64(n)}
	}
	return nil
}

// maxAnswer is the largest answer that fits into a frame.
const maxAnswer = api.MaxMessage - 1<<10

// tooLarge replaces an answer that is larger than the client accepts. If it were sent, gRPC would end the stream,
// with the answers to all other requests on it. Results of functions are checked before their writes take effect
// (udf.CheckResult), so a command whose answer is too large was a dry run or a read.
func tooLarge(resp *locuspb.Response, size int) *locuspb.Response {
	small := errorResponse(&api.LimitError{What: "size of an answer", Limit: maxAnswer, Got: int64(size)})
	small.Id = resp.Id
	return small
}

// responseSize estimates the size of an answer in bytes.
func responseSize(resp *locuspb.Response) int {
	switch r := resp.Result.(type) {
	case *locuspb.Response_Get:
		return len(r.Get.GetValue()) + responseOverhead
	case *locuspb.Response_Write, nil:
		if resp.Error == nil {
			return responseOverhead
		}
	}
	return proto.Size(resp)
}

// answer queues an answer, which occupies its slot and its weight until it is sent.
func (b *batchStream) answer(a answered) {
	b.mu.Lock()
	b.mu.done = append(b.mu.done, a)
	corked := b.mu.corked
	b.mu.Unlock()
	if !corked {
		b.wakeSender()
	}
}

// send sends frames until ctx ends.
func (b *batchStream) send(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-b.wake:
		}
		for {
			responses, weight, waited := b.take()
			if len(responses) == 0 {
				break
			}
			err := b.stream.Send(&locuspb.BatchResponse{Clock: uint64(b.clock.Hint()), Responses: responses})
			b.requests.Release(int64(len(responses)) - waited)
			if waited > 0 {
				b.waits.Release(waited)
			}
			b.bytes.Release(weight)
			if err != nil {
				return err
			}
		}
	}
}

// take removes the answers for one frame, and returns them with their weight, and how many have slots of waits.
func (b *batchStream) take() (responses []*locuspb.Response, weight, waited int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	bytes := 0
	for _, a := range b.mu.done {
		size := responseSize(a.response)
		if size > maxAnswer {
			a.response = tooLarge(a.response, size)
			size = responseSize(a.response)
		}
		if len(responses) > 0 && bytes+size > frameBytes {
			break
		}
		bytes += size
		responses = append(responses, a.response)
		weight += a.weight
		if a.waited {
			waited++
		}
	}
	if b.mu.done = b.mu.done[len(responses):]; len(b.mu.done) == 0 {
		b.mu.done = nil
	}
	return responses, weight, waited
}
