package dispatch

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/rpc"
)

// batchServer serves Batch alone, over real gRPC.
type batchServer struct {
	locuspb.UnimplementedLocusServer
	d     *Dispatcher
	ended chan error
}

func (b *batchServer) Batch(s grpc.BidiStreamingServer[locuspb.BatchRequest, locuspb.BatchResponse]) error {
	err := b.d.Serve(s, FromClient, func(_ context.Context, next authorize.Executor) authorize.Executor { return next })
	b.ended <- err
	return err
}

func serveBatch(t *testing.T, d *Dispatcher) (locuspb.LocusClient, chan error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer(rpc.ServerOptions(insecure.NewCredentials())...)
	b := &batchServer{d: d, ended: make(chan error, 1)}
	locuspb.RegisterLocusServer(server, b)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(), rpc.DialOptions(insecure.NewCredentials())...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return locuspb.NewLocusClient(conn), b.ended
}

func get(id uint64) *locuspb.Request {
	return &locuspb.Request{Id: id, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: defaultLayout.Encode([]byte("k"))}}}
}

// Answers are sent as soon as they are ready, in any order and each once. The end of the stream waits for all of
// them.
func TestBatchAnswersOutOfOrder(t *testing.T) {
	var mu sync.Mutex
	var held []func()
	s := &fakeStore{}
	s.do = func(req *locuspb.Request, done func(*locuspb.Response)) {
		mu.Lock()
		defer mu.Unlock()
		held = append(held, func() { done(&locuspb.Response{Timestamp: req.Id}) })
	}
	client, ended := serveBatch(t, newTestDispatcher(t, s))
	stream, err := client.Batch(context.Background())
	require.NoError(t, err)
	const count = 100
	var all []*locuspb.Request
	for i := range uint64(count) {
		all = append(all, get(i+1))
	}
	require.NoError(t, stream.Send(&locuspb.BatchRequest{Requests: all}))
	require.NoError(t, stream.CloseSend())
	eventually(t, "all are dispatched", func() bool { mu.Lock(); defer mu.Unlock(); return len(held) == count })
	for i := count - 1; i >= 0; i-- {
		held[i]()
	}
	var got []uint64
	for len(got) < count {
		frame, err := stream.Recv()
		require.NoError(t, err)
		require.NotZero(t, frame.Clock)
		for _, r := range frame.Responses {
			require.Equal(t, r.Id, r.Timestamp)
			got = append(got, r.Id)
		}
	}
	require.Equal(t, uint64(count), got[0])
	require.Equal(t, uint64(1), got[count-1])
	require.NoError(t, <-ended)
}

// A stream whose requests are not answered is not read beyond its bound. Once they are answered, reading goes on.
func TestBatchBackPressure(t *testing.T) {
	release := make(chan struct{})
	s := &fakeStore{}
	s.do = func(_ *locuspb.Request, done func(*locuspb.Response)) {
		go func() { <-release; done(&locuspb.Response{}) }()
	}
	client, ended := serveBatch(t, newTestDispatcher(t, s))
	stream, err := client.Batch(context.Background())
	require.NoError(t, err)
	const total = 3 * StreamRequests
	go func() {
		for i := range uint64(total) {
			if stream.Send(&locuspb.BatchRequest{Requests: []*locuspb.Request{get(i + 1)}}) != nil {
				return
			}
		}
		_ = stream.CloseSend()
	}()
	eventually(t, "the stream is full", func() bool { return s.asked.Load() == StreamRequests })
	time.Sleep(20 * time.Millisecond) // there is no condition to wait for: the test checks that nothing happens
	require.Equal(t, int64(StreamRequests), s.asked.Load())
	close(release)
	got := 0
	for got < total {
		frame, err := stream.Recv()
		require.NoError(t, err)
		got += len(frame.Responses)
	}
	require.NoError(t, <-ended)
}

func TestWeightOfScansIncludesAnswers(t *testing.T) {
	scan := func(max uint64) *locuspb.Request {
		return &locuspb.Request{Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{MaxBytes: max}}}
	}
	require.Less(t, weightOf(get(1)), int64(1024))
	require.GreaterOrEqual(t, weightOf(scan(0)), int64(defaultScan))
	require.GreaterOrEqual(t, weightOf(scan(4<<20)), int64(4<<20))
	require.Equal(t, int64(streamBytes), weightOf(scan(1<<63)))
}

// A clock that is too far ahead fails the requests of its frame, and does not advance the node's clock.
func TestBatchRefusesFastClock(t *testing.T) {
	s := &fakeStore{}
	s.answerAll(&locuspb.Response{})
	d := newTestDispatcher(t, s)
	client, _ := serveBatch(t, d)
	stream, err := client.Batch(context.Background())
	require.NoError(t, err)
	future := hlc.FromTime(time.Now().Add(time.Hour))
	require.NoError(t, stream.Send(&locuspb.BatchRequest{Clock: uint64(future), Requests: []*locuspb.Request{get(1), get(2)}}))
	got := 0
	for got < 2 {
		frame, err := stream.Recv()
		require.NoError(t, err)
		for _, r := range frame.Responses {
			require.Equal(t, uint32(api.CodeClockOffset), r.Error.GetCode())
			got++
		}
	}
	require.Zero(t, s.asked.Load())
	require.Less(t, d.c.Clock.Now(), future)
}

// reservingStore never answers the gets of transactions, and passes on the channels that end their reservations.
type reservingStore struct {
	fakeStore
	gone chan (<-chan struct{})
}

func (s *reservingStore) DoWith(req *locuspb.Request, o raftstore.RequestOptions, done func(*locuspb.Response)) {
	if req.GetGet().GetReserve() == nil {
		s.fakeStore.DoWith(req, o, done)
		return
	}
	s.gone <- o.Gone
}

// Gets that wait for a key do not hold up the other requests of their stream, and their reservations end with it.
func TestT21ReservationsAndTheirStream(t *testing.T) {
	s := &reservingStore{gone: make(chan (<-chan struct{}), streamWaits)}
	s.answerAll(&locuspb.Response{})
	client, _ := serveBatch(t, newTestDispatcher(t, s))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	stream, err := client.Batch(ctx)
	require.NoError(t, err)
	var all []*locuspb.Request
	for i := range uint64(streamWaits + 1) {
		all = append(all, get(i))
		all[i].GetGet().Reserve = &locuspb.Reserve{WaitMs: 1000}
	}
	require.NoError(t, stream.Send(&locuspb.BatchRequest{Requests: all}))
	frame, err := stream.Recv()
	require.NoError(t, err)
	require.EqualValues(t, streamWaits, frame.Responses[0].Id)
	gone := <-s.gone
	require.NotNil(t, gone)
	select {
	case <-gone:
		t.Fatal("the reservation ended before its stream")
	default:
	}
	cancel()
	<-gone
}

// TestBatchRefusesWhatIsTooLarge: a single request or answer that is too large for a message fails alone. If gRPC
// refused it, the stream would end, and all requests on it would be sent again and again.
func TestBatchRefusesWhatIsTooLarge(t *testing.T) {
	s := &fakeStore{}
	s.do = func(req *locuspb.Request, done func(*locuspb.Response)) {
		if req.Id == 3 {
			done(&locuspb.Response{Id: 3, Result: &locuspb.Response_Get{Get: &locuspb.GetResponse{Value: make([]byte, 17<<20)}}})
			return
		}
		done(&locuspb.Response{Id: req.Id})
	}
	c, _ := serveBatch(t, newTestDispatcher(t, s))
	// Clients of the first release send up to 32 MiB.
	stream, err := c.Batch(context.Background(), grpc.MaxCallSendMsgSize(32<<20))
	require.NoError(t, err)
	large := &locuspb.Request{Id: 2, Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: "square", Argument: make([]byte, 17<<20)}}}
	require.NoError(t, stream.Send(&locuspb.BatchRequest{Requests: []*locuspb.Request{get(1), large, get(3), get(4)}}))
	got := map[uint64]*locuspb.Response{}
	for len(got) < 4 {
		frame, err := stream.Recv()
		require.NoError(t, err)
		for _, r := range frame.Responses {
			got[r.Id] = r
		}
	}
	require.Nil(t, got[1].Error)
	require.Nil(t, got[4].Error)
	var limit *api.LimitError
	require.ErrorAs(t, api.FromProto(got[2].Error), &limit)
	require.Equal(t, "size of a request", limit.What)
	require.ErrorAs(t, api.FromProto(got[3].Error), &limit)
	require.Equal(t, "size of an answer", limit.What)
}

// A stream that has no slot for another parked request passes it on as an ordinary one.
func TestAStreamBoundsItsWaits(t *testing.T) {
	b := newBatchStream(&Dispatcher{}, FromClient)
	for i := range streamWaits + 1 {
		task := &locuspb.TaskRequest{Action: locuspb.TaskRequest_GET, WaitMs: 1000}
		require.Equal(t, i < streamWaits, b.slotOf(&locuspb.Request{Op: &locuspb.Request_Task{Task: task}}) == slotWait)
		require.Equal(t, i < streamWaits, task.WaitMs > 0)
	}
}

// A parked request outlives its stream, and then counts toward no bound of bytes. So a large one is not parked: a client
// that opened stream after stream made a node keep up to 16,384 requests of 16 MiB.
func TestLargeRequestsAreNotParked(t *testing.T) {
	b := newBatchStream(&Dispatcher{}, FromClient)
	for argument, want := range map[int]bool{0: true, 1 << 20: false} {
		task := &locuspb.TaskRequest{
			Action: locuspb.TaskRequest_GET, WaitMs: 1000, Key: make([]byte, keys.MaxKeyLen), Task: &locuspb.Task{Argument: make([]byte, argument)},
		}
		require.Equal(t, want, b.slotOf(&locuspb.Request{Op: &locuspb.Request_Task{Task: task}}) == slotWait)
		require.Equal(t, want, task.WaitMs > 0)
	}
}

// A command with an idempotency key is refused before cluster version 14, because a follower could not read its outcome.
func TestIdempotencyKeysNeedTheirVersion(t *testing.T) {
	s := &fakeStore{}
	s.answerAll(&locuspb.Response{})
	d := newTestDispatcher(t, s)
	d.c.Gate = &version.Gate{}
	client, _ := serveBatch(t, d)
	stream, err := client.Batch(t.Context())
	require.NoError(t, err)
	send := func(id []byte) error {
		put := &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: []byte("\x00\x00\x00\x01k")}}}}
		require.NoError(t, stream.Send(&locuspb.BatchRequest{Requests: []*locuspb.Request{{
			Session: &locuspb.Session{}, Idempotency: &locuspb.Idempotency{Id: id, Request: id},
			Op: &locuspb.Request_Keyed{Keyed: &locuspb.Request{Op: put}},
		}}}))
		frame, err := stream.Recv()
		require.NoError(t, err)
		return api.FromProto(frame.Responses[0].Error)
	}
	require.ErrorContains(t, send(make([]byte, 16)), "has an idempotency key, and this needs cluster version 14")
	d.c.Gate.Raise(version.Applications)
	require.ErrorContains(t, send(nil), "malformed")
	require.Zero(t, s.asked.Load())
	require.NoError(t, send(make([]byte, 16)))
}

// With frames of 4 MiB, a client on a slow link took none for seconds, and counted as stalled.
func TestU36FramesShowProgress(t *testing.T) {
	b := newBatchStream(nil, FromClient)
	for range 100 {
		b.mu.done = append(b.mu.done, answered{response: &locuspb.Response{}, size: 64 << 10})
	}
	responses, _ := b.take()
	require.Len(t, responses, 4)
}
