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
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/frames"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/unsent"
	"github.com/locuskv/locus/internal/protocol/witness"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/rpc"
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
	// frameBytes bounds a frame of answers. Only a single answer may be larger. A client shows by each frame
	// that it is not stalled, so frames are short.
	frameBytes = 256 << 10
	// shortAnswer is the size up to which an answer is not counted as unsent. It takes about as much as its request.
	shortAnswer = 1 << 10
	// fewUnsent is how many bytes a stream may have unsent without being held up when other clients fill the node.
	fewUnsent = 64 << 10
	// mostUnsent is how many bytes a stream may have unsent before the results of its views are refused.
	mostUnsent = 32 << 20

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
	caller   witness.Stream

	inFlight atomic.Int64        // the holders of requests; always 0 for a local stream
	requests *semaphore.Weighted // in flight
	waits    *semaphore.Weighted // in flight, and perhaps parked
	bytes    *semaphore.Weighted
	pages    pagePacer
	unsent   *unsent.Account // the answers that are queued or being sent; it is closed when the stream ends
	sending  int64           // the part of it in the last frame; only nextFrame uses it
	watches  *share.Account  // of shares.watchBytes; a request whose stream ends may never be answered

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
	size     int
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
	if from == FromNode {
		b.unsent = d.c.Unsent.OpenApart()
	} else {
		// The whole connection ends, because gRPC would keep what it has of an ended stream.
		b.unsent = d.c.Unsent.Open(func() { rpc.Evict(call.Context()) })
	}
	context.AfterFunc(ctx, b.drop)
	ctx = b.open(context.WithValue(ctx, receiverKey{}, b.unsent), guard)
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

// drop frees the answers of a stream that has ended. Its parked requests may keep the stream itself for long.
func (b *batchStream) drop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unsent.Close()
	b.mu.done = nil
}

type receiverKey struct{}

// receiverOf returns the account of the stream on which a request has come; nil if it came in another way.
func receiverOf(ctx context.Context) raftstore.Receiver {
	r, _ := ctx.Value(receiverKey{}).(raftstore.Receiver)
	return r
}

type streamEndKey struct{}

// streamEnd returns a channel that is closed when the stream of a request has ended; nil if it came in another way.
func streamEnd(ctx context.Context) <-chan struct{} {
	end, _ := ctx.Value(streamEndKey{}).(<-chan struct{})
	return end
}

// receive dispatches the requests of a frame. If no further frame has arrived, it also sends the answers that are ready.
func (b *batchStream) receive(ctx context.Context, frame *locuspb.BatchRequest, idle bool) error {
	clockErr := b.d.c.Clock.Update(hlc.Timestamp(frame.Clock))
	witnessed := b.caller.Observe(frame.CallerClock, b.d.c.Machine.ID(), b.d.c.Machine.Monotonic())
	b.received.Store(int64(b.d.c.Tracker.Now()))
	b.cork(true)
	for _, req := range frame.Requests {
		if b.unsent.Held() > fewUnsent && b.unsent.Full() {
			b.uncork()
			b.unsent.Await()
		}
		used, err := b.enter(ctx, req)
		if err != nil {
			return err
		}
		b.inFlight.Add(used.slots[slotRequest])
		req.Witness = witnessed
		b.start(ctx, req, used, clockErr, func(resp *locuspb.Response) { b.answer(resp, used) })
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
	ctx context.Context, req *locuspb.Request, used occupied, refusal error, done func(*locuspb.Response),
) {
	if err := cmp.Or(checkSize(req, used.weight), b.d.checkIdempotency(req), refusal); err != nil {
		resp := kvclient.ErrorResponse(err)
		resp.Id = req.Id
		done(resp)
		return
	}
	b.execute(ctx, req, done)
}

func (b *batchStream) dispatch(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response)) {
	if req.GetChanges() != nil {
		b.changes(ctx, req, done)
		return
	}

	crowded := b.inFlight.Load() > fewReads && b.d.underWay.Load() >= fewRequests
	if crowded && (req.GetGet() != nil || req.GetScan() != nil) {
		var err error
		if done, err = b.d.shares.take(ctx, b.d.shares.reads, 1, done); err != nil {
			done(b.d.enrich(req, kvclient.ErrorResponse(err)))
			return
		}
	}
	b.d.dispatch(ctx, req, b.from, time.Duration(b.received.Load()), done)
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

// admit acquires n units of bound.
func (b *batchStream) admit(ctx context.Context, bound *semaphore.Weighted, n int64) error {
	if bound.TryAcquire(n) {
		return nil
	}
	b.uncork()
	return bound.Acquire(ctx, n)
}

// uncork releases the answers that are held back before the stream waits, since sending them may make room.
func (b *batchStream) uncork() {
	if b.cork(false) {
		b.sender.Wake()
	}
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

var errBehind = api.ToProto(&api.OverloadedError{What: "the client's queue of responses", RetryAfter: sharePause})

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
	size := responseSize(resp)
	switch {
	case size > maxAnswer:
		resp = tooLarge(resp, size)
		size = shortAnswer
	case size > shortAnswer && resp.GetCall().GetReadOnly() && b.unsent.Held() > mostUnsent:
		// Views that have entered the stream do not wait for room, but the client can repeat them.
		resp = &locuspb.Response{Id: resp.Id, Error: errBehind}
		size = shortAnswer
	case size > shortAnswer:
		used.unsent = int64(size)
		b.unsent.Add(used.unsent)
	}

	b.mu.Lock()
	if !b.unsent.Closed() {
		b.mu.done = append(b.mu.done, answered{resp, size, used})
	}
	corked := b.mu.corked
	b.mu.Unlock()
	if !corked {
		b.sender.Signal()
	}
}

// nextFrame returns the next frame of answers, or nil. A stream that has ended, for example because its user has lost a
// permission, sends nothing more (rule U10).
func (b *batchStream) nextFrame(ctx context.Context) frames.Message {
	if b.sending > 0 { // the sender takes no frame before the last one is sent
		b.unsent.Add(-b.sending)
	}
	responses, used := b.take()
	b.sending = used.unsent
	if len(responses) == 0 || ctx.Err() != nil {
		return nil
	}
	b.inFlight.Add(-used.slots[slotRequest])
	b.release(used)
	return &locuspb.BatchResponse{Clock: uint64(b.d.c.Clock.Hint()), Responses: responses}
}

// occupied is what a request, or the requests of a frame of answers, occupy until the sender takes the answers.
type occupied struct {
	slots  [slots]int64
	weight int64
	unsent int64 // the bytes in batchStream.unsent, which stay there until the answers are sent
}

func (b *batchStream) release(used occupied) {
	b.requests.Release(used.slots[slotRequest])
	if n := used.slots[slotWait]; n > 0 {
		b.waits.Release(n)
	}
	b.bytes.Release(used.weight)
}

// take removes the answers for one frame.
func (b *batchStream) take() (responses []*locuspb.Response, used occupied) {
	b.mu.Lock()
	defer b.mu.Unlock()
	bytes := 0
	for _, a := range b.mu.done {
		if len(responses) > 0 && bytes+a.size > frameBytes {
			break
		}
		bytes += a.size
		responses = append(responses, a.response)
		used.weight += a.weight
		used.unsent += a.unsent
		for slot, n := range a.slots {
			used.slots[slot] += n
		}
	}
	clear(b.mu.done[:len(responses)]) // the array must not keep the answers that have left it
	if b.mu.done = b.mu.done[len(responses):]; len(b.mu.done) == 0 {
		b.mu.done = nil
	}
	return responses, used
}
