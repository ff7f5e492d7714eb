package dispatch

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/boottime"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/frames"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// Bounds of one Batch stream. When they are reached, the node stops reading from the stream, and the flow control of
// HTTP/2 or TCP stops the client.
const (
	// StreamRequests bounds the ordinary requests that are in flight.
	StreamRequests = 1024
	// streamWaits bounds the requests that wait for tasks or keys. They have slots of their own, so that they don't hold up others.
	// Further ones are ordinary requests, which are answered at once.
	streamWaits = 4096
	// maxParkedBytes bounds a request that is parked: it outlives its stream, and so streamBytes. The longest key fits twice.
	maxParkedBytes = 8 << 10
	// streamBytes bounds the bytes of requests, and for scans also the bytes that their answers may hold.
	streamBytes = 64 << 20
	// frameBytes bounds a frame of answers. Only a single answer may be larger.
	frameBytes = 4 << 20

	requestOverhead  = 512
	mutationOverhead = 128 // the memory of a decoded mutation besides its key and value
	responseOverhead = 64  // the most that an answer without an error takes besides its value
	defaultScan      = 1 << 20
)

// batchStream is one client's stream: frames of requests in, frames of answers out. Answers are sent in the order in
// which they are ready. A frame holds the answers that became ready while the previous frame was being sent.
type batchStream struct {
	d      *Dispatcher
	sender *frames.Sender // nil for a local stream, which does not use mu.done either
	from   Origin
	// execute is dispatch, behind the check of the caller's permissions.
	execute authorize.Executor
	// received is when the latest frame came, by the tracker's clock. Its requests share this reading.
	received atomic.Int64

	requests *semaphore.Weighted // in flight
	waits    *semaphore.Weighted // in flight, and perhaps parked
	bytes    *semaphore.Weighted
	pages    pagePacer
	watches  *share.Account // of shares.watchBytes; a request whose stream ends may never be answered

	mu struct {
		sync.Mutex
		done []answered
		// corked is set while the requests of a frame are being dispatched, so that answers that are ready at once
		// share a frame too.
		corked bool
	}
}

// answered is an answer that waits to be sent, and what it occupies until then.
type answered struct {
	response *locuspb.Response
	occupied
}

// slot says what bounds the number of requests of a kind.
type slot uint8

const (
	slotRequest slot = iota // batchStream.requests
	slotWait                // batchStream.waits
	slotNone                // a request for changes: only its weight does
	slots
)

func newBatchStream(d *Dispatcher, from Origin) *batchStream {
	return &batchStream{
		d: d, from: from,
		requests: semaphore.NewWeighted(StreamRequests), bytes: semaphore.NewWeighted(streamBytes),
		waits: semaphore.NewWeighted(streamWaits),
	}
}

// Guard wraps the executor of the stream with the context ctx in the check of its caller's permissions.
type Guard func(ctx context.Context, next authorize.Executor) authorize.Executor

// Serve serves a Batch stream. It runs until the client has ended the stream and all requests but the parked ones are
// answered, or until the stream breaks.
func (d *Dispatcher) Serve(call locuspb.Locus_BatchServer, from Origin, guard Guard) error {
	b, stream := newBatchStream(d, from), d.c.Frames.Accept(call)
	ctx, cancel := context.WithCancel(call.Context())
	ctx = b.open(ctx, guard)
	defer b.watches.Close()
	defer cancel()
	b.sender = frames.NewSender(func() frames.Message { return b.nextFrame(ctx) }, d.c.Turns)
	sent := make(chan error, 1)
	go func() {
		err := b.sender.Serve(ctx, stream)
		cancel() // if no answer can be sent, reading stops too
		sent <- err
	}()

	count := func(frame *locuspb.BatchRequest) int { return len(frame.Requests) }
	err := frames.Receive(stream, d.c.Turns, count, func(frame *locuspb.BatchRequest) error {
		return b.receive(ctx, frame, stream.Idle())
	})
	if errors.Is(err, io.EOF) {
		// All slots are free once everything is answered that is not parked.
		err = b.requests.Acquire(ctx, StreamRequests)
	}
	cancel()
	if serr := <-sent; serr != nil {
		return serr
	}
	return err
}

// open prepares a stream that ends with ctx, and returns the context of its requests. The caller must close b.watches.
func (b *batchStream) open(ctx context.Context, guard Guard) context.Context {
	b.watches = b.d.shares.watchBytes.Open(b.d.shares.claimant(ctx))
	b.execute = guard(ctx, b.dispatch)
	return context.WithValue(ctx, streamEndKey{}, ctx.Done())
}

type streamEndKey struct{}

// streamEnd returns a channel that is closed when the stream of a request has ended; nil if it came in another way.
func streamEnd(ctx context.Context) <-chan struct{} {
	end, _ := ctx.Value(streamEndKey{}).(<-chan struct{})
	return end
}

// receive dispatches the requests of a frame. If no further frame has arrived, it also sends the answers that are ready.
func (b *batchStream) receive(ctx context.Context, frame *locuspb.BatchRequest, idle bool) error {
	clockErr, arrived := b.d.c.Clock.Update(hlc.Timestamp(frame.Clock)), time.Duration(0)
	b.received.Store(int64(b.d.c.Tracker.Now()))
	b.cork(true)
	for _, req := range frame.Requests {
		used, err := b.enter(ctx, req)
		if err != nil {
			return err
		}
		if arrived == 0 && req.GetGet() != nil {
			arrived = boottime.Now() // for all gets of the frame
		}
		b.start(ctx, req, used, clockErr, arrived, func(resp *locuspb.Response) { b.answer(resp, used) })
	}

	switch {
	case !b.cork(false):
	case idle:
		b.sender.Run()
	default:
		b.sender.Wake()
	}
	return nil
}

// enter unwraps a request with an idempotency key, and waits until the stream has room for it or ctx ends.
func (b *batchStream) enter(ctx context.Context, req *locuspb.Request) (used occupied, err error) {
	if inner := req.GetKeyed(); message.TakesIdempotency(inner) {
		req.Op = inner.Op
	}
	weight, slot := weightOf(req), b.slotOf(req)
	if slot == slotRequest {
		if err := b.admit(ctx, b.requests, 1); err != nil {
			return used, err
		}
	}
	used.slots[slot] = 1
	if err = b.admit(ctx, b.bytes, weight); err != nil {
		b.release(used)
	}
	used.weight = weight
	return used, err
}

// start checks a request that has entered the stream, and executes it. refusal is the fault of its frame, or nil.
func (b *batchStream) start(
	ctx context.Context, req *locuspb.Request, used occupied, refusal error, arrived time.Duration,
	done func(*locuspb.Response),
) {
	if err := cmp.Or(checkSize(req, used.weight), b.d.checkIdempotency(req), refusal); err != nil {
		resp := kvclient.ErrorResponse(err)
		resp.Id = req.Id
		done(resp)
		return
	}
	b.execute(ctx, req, arrived, done)
}

func (b *batchStream) dispatch(ctx context.Context, req *locuspb.Request, arrived time.Duration, done func(*locuspb.Response)) {
	if req.GetChanges() != nil {
		b.changes(ctx, req, done)
		return
	}
	b.d.dispatch(ctx, req, b.from, arrived, time.Duration(b.received.Load()), done)
}

// slotOf returns the kind of slot that a request needs. It acquires one of waits for a request that waits for a task. If
// there is none, or the request is too large, it loses its time to wait. So does the get of a transaction, which must
// not keep the commit that it waits for out of the stream. It then reads without a reservation.
func (b *batchStream) slotOf(req *locuspb.Request) slot {
	switch {
	case req.GetChanges() != nil:
		return slotNone
	case req.GetGet().GetReserve().GetWaitMs() > 0:
		if !b.waits.TryAcquire(1) {
			req.GetGet().Reserve = nil
			return slotRequest
		}
	case message.Wait(req) == 0:
		return slotRequest
	case requestSize(req) > maxParkedBytes || !b.waits.TryAcquire(1):
		req.GetTask().WaitMs = 0
		return slotRequest
	}
	return slotWait
}

// admit acquires n units of bound. Before it waits, it releases the answers that are held back, since sending them may
// free what it waits for.
func (b *batchStream) admit(ctx context.Context, bound *semaphore.Weighted, n int64) error {
	if bound.TryAcquire(n) {
		return nil
	}
	if b.cork(false) {
		b.sender.Wake()
	}
	return bound.Acquire(ctx, n)
}

// cork holds answers back, or releases them. It reports whether any are waiting.
func (b *batchStream) cork(corked bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.corked = corked
	return len(b.mu.done) > 0
}

// weightOf estimates the memory that a request occupies until it is answered.
func weightOf(req *locuspb.Request) int64 {
	n := int64(requestSize(req)+req.Idempotency.SizeVT()) + requestOverhead
	if s := req.GetScan(); s != nil {
		n += int64(min(s.MaxBytes, streamBytes))
		if s.MaxBytes == 0 {
			n += defaultScan
		}
	}
	return min(n, streamBytes)
}

// requestSize estimates the size of a request in bytes. The kinds that arrive by the hundred thousand a second are
// added up by hand, which is cheaper.
func requestSize(req *locuspb.Request) int {
	switch op := req.Op.(type) {
	case *locuspb.Request_Get:
		return len(op.Get.GetKey()) + op.Get.GetReserve().SizeVT()
	case *locuspb.Request_Changes:
		return op.Changes.SizeVT()
	case *locuspb.Request_Call:
		return len(op.Call.GetKey()) + len(op.Call.GetArgument())
	case *locuspb.Request_Write:
		n := 0
		for _, m := range op.Write.GetMutations() {
			n += len(m.GetKey()) + len(m.GetValue())
		}
		for _, m := range op.Write.GetExtra() {
			n += len(m.GetKey()) + len(m.GetValue()) + mutationOverhead
		}
		if len(op.Write.GetConditions()) == 0 {
			return n
		}
	}
	return req.SizeVT()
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
	small := kvclient.ErrorResponse(&api.LimitError{What: "size of an answer", Limit: maxAnswer, Got: int64(size)})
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
			return responseOverhead + resp.GetWrite().SizeVT()
		}
	}
	return resp.SizeVT()
}

// answer queues an answer, which occupies its slot and its weight until the sender takes it.
func (b *batchStream) answer(resp *locuspb.Response, used occupied) {
	if used.slots[slotNone] > 0 {
		used.pages = int64(resp.SizeVT())
		b.pages.unsent(used.pages)
	}
	b.mu.Lock()
	b.mu.done = append(b.mu.done, answered{resp, used})
	corked := b.mu.corked
	b.mu.Unlock()
	if !corked {
		b.sender.Signal()
	}
}

// nextFrame returns the next frame of answers, or nil. A stream that has ended, for example because its user has lost a
// permission, sends nothing more (rule U10).
func (b *batchStream) nextFrame(ctx context.Context) frames.Message {
	responses, used := b.take()
	if len(responses) == 0 || ctx.Err() != nil {
		return nil
	}
	b.release(used) // the sender takes no further frame before this one is sent
	return &locuspb.BatchResponse{Clock: uint64(b.d.c.Clock.Hint()), Responses: responses}
}

// occupied is what a request, or the requests of a frame of answers, occupy until the sender takes the answers.
type occupied struct {
	slots         [slots]int64
	weight, pages int64
}

func (b *batchStream) release(used occupied) {
	b.requests.Release(used.slots[slotRequest])
	if n := used.slots[slotWait]; n > 0 {
		b.waits.Release(n)
	}
	b.bytes.Release(used.weight)
	if used.pages > 0 {
		b.pages.unsent(-used.pages)
	}
}

// take removes the answers for one frame.
func (b *batchStream) take() (responses []*locuspb.Response, used occupied) {
	b.mu.Lock()
	defer b.mu.Unlock()
	bytes := 0
	for _, a := range b.mu.done {
		size := int(a.pages)
		if size == 0 {
			size = responseSize(a.response)
		}
		if size > maxAnswer {
			a.response = tooLarge(a.response, size)
			size = responseSize(a.response)
		}
		if len(responses) > 0 && bytes+size > frameBytes {
			break
		}
		bytes += size
		responses = append(responses, a.response)
		used.weight, used.pages = used.weight+a.weight, used.pages+a.pages
		for slot, n := range a.slots {
			used.slots[slot] += n
		}
	}
	if b.mu.done = b.mu.done[len(responses):]; len(b.mu.done) == 0 {
		b.mu.done = nil
	}
	return responses, used
}
