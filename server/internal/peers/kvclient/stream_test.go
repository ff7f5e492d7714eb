package kvclient

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/rpc"
)

// courierPeer is store 2 as a courier sees it. A test gets each request with its stream, and answers it or not.
type courierPeer struct {
	locuspb.UnimplementedLocusServer
	arrivals chan courierArrival
}

type courierArrival struct {
	*locuspb.Request
	stream grpc.BidiStreamingServer[locuspb.BatchRequest, locuspb.BatchResponse]
	clock  uint64             // of its frame
	end    context.CancelFunc // breaks the stream
}

func (p *courierPeer) Batch(stream grpc.BidiStreamingServer[locuspb.BatchRequest, locuspb.BatchResponse]) error {
	ctx, end := context.WithCancel(stream.Context())
	defer end()
	go func() {
		for frame, err := stream.Recv(); err == nil; frame, err = stream.Recv() {
			for _, req := range frame.Requests {
				p.arrivals <- courierArrival{req, stream, frame.Clock, end}
			}
		}
	}()
	<-ctx.Done()
	return errors.New("broken by the test")
}

// answer answers with the id of the request's range as the timestamp.
func (a courierArrival) answer(t *testing.T, clock hlc.Timestamp) {
	require.NoError(t, a.stream.Send(&locuspb.BatchResponse{Clock: uint64(clock), Responses: []*locuspb.Response{{Id: a.Id, Timestamp: a.RangeId}}}))
}

type courierTest struct {
	*txnBatcher
	t    *testing.T
	peer *courierPeer
	stop context.CancelFunc // ends the courier's life
}

func startCourier(t *testing.T) *courierTest {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	peer, s := &courierPeer{arrivals: make(chan courierArrival, 8)}, grpc.NewServer()
	locuspb.RegisterLocusServer(s, peer)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	p := &Peers{
		Self: 1, Clock: hlc.NewClock(time.Now, time.Second), Map: &clustermap.Map{}, Pool: rpc.NewPool(rpc.DialOptions(insecure.NewCredentials())...),
		Hint: func(id ids.StoreID) (string, bool) { return l.Addr().String(), id == 2 },
	}
	t.Cleanup(p.Pool.Close)
	p.Watchdog = p.Pool.Watchdog()
	life, stop := context.WithCancel(t.Context())
	return &courierTest{&txnBatcher{peers: p, life: life, streams: make(map[streamID]*stream)}, t, peer, stop}
}

// send sends a request for a range to store 2, and returns it as it has arrived there. result waits for the outcome.
func (c *courierTest) send(req *locuspb.Request) (arrived courierArrival, result func() error) {
	outcome := make(chan error, 1)
	go func() {
		resp, err := c.do(context.Background(), 2, req)
		if err == nil {
			err = api.FromProto(resp.Error)
		}
		if err == nil && resp.Timestamp != req.RangeId {
			err = errors.New("the answer to another request")
		}
		outcome <- err
	}()
	select {
	case arrived = <-c.peer.arrivals:
	case <-time.After(testTimeout):
		c.t.Fatal("the request has not arrived")
	}
	return arrived, func() error { return <-outcome }
}

func TestCourierSharesStreams(t *testing.T) {
	c := startCourier(t)
	first, firstResult := c.send(&locuspb.Request{RangeId: 1})
	second, secondResult := c.send(&locuspb.Request{RangeId: 2})
	lock, lockResult := c.send(&locuspb.Request{RangeId: 3, Op: &locuspb.Request_Lock{Lock: &locuspb.LockRequest{}}})
	require.Same(t, first.stream, second.stream)
	require.NotSame(t, first.stream, lock.stream, "requests for locks have their own")
	require.Zero(t, first.clock)

	second.answer(t, hlc.FromTime(time.Now().Add(time.Hour)))
	require.NoError(t, secondResult(), "an answer counts even if its clock is too far ahead")
	require.Less(t, c.peers.Clock.Now(), hlc.FromTime(time.Now().Add(time.Minute)))
	lock.answer(t, 0)
	first.answer(t, 0)
	require.NoError(t, errors.Join(firstResult(), lockResult()))
}

// Unlike the requests of transactions, those of Do carry a clock, and their stream ends with the call.
func TestDoHasAStreamOfItsOwn(t *testing.T) {
	c := startCourier(t)
	now := c.peers.Clock.Now()
	do := func(serve func(first, second courierArrival)) (responses []*locuspb.Response, err error) {
		var call sync.WaitGroup
		call.Go(func() { responses, err = c.peers.Do(t.Context(), 2, []*locuspb.Request{{RangeId: 7}, {RangeId: 8}}) })
		first, second := <-c.peer.arrivals, <-c.peer.arrivals
		require.GreaterOrEqual(t, first.clock, uint64(now))
		serve(first, second)
		call.Wait()
		<-first.stream.Context().Done()
		return responses, err
	}
	responses, err := do(func(first, second courierArrival) {
		second.answer(t, 0)
		first.answer(t, 0)
	})
	require.NoError(t, err)
	require.Equal(t, []uint64{7, 8}, []uint64{responses[0].Timestamp, responses[1].Timestamp})
	_, err = do(func(first, _ courierArrival) { first.answer(t, now.Add(time.Hour)) })
	require.Equal(t, api.CodeClockOffset, api.CodeOf(err))
	_, err = do(func(first, _ courierArrival) { first.end() })
	require.ErrorContains(t, err, "broken by the test")
}

func TestCourierAfterBrokenStream(t *testing.T) {
	c := startCourier(t)
	first, firstResult := c.send(&locuspb.Request{RangeId: 1})
	_, secondResult := c.send(&locuspb.Request{RangeId: 2})
	first.end()
	for _, err := range []error{firstResult(), secondResult()} {
		require.ErrorAs(t, err, new(*api.RetryError))
		require.ErrorContains(t, err, "broken by the test", "it has not waited for its patience to end")
	}
	again, result := c.send(&locuspb.Request{RangeId: 3})
	again.answer(t, 0)
	require.NoError(t, result())

	resp, err := c.do(t.Context(), 3, &locuspb.Request{})
	require.NoError(t, err)
	require.ErrorAs(t, api.FromProto(resp.Error), new(*api.RetryError), "a store without an address")

	_, result = c.send(&locuspb.Request{RangeId: 4})
	c.stop()
	require.ErrorContains(t, result(), "has ended")
	c.mu.Lock()
	defer c.mu.Unlock()
	require.Empty(t, c.streams)
}

func TestCourierWithSilentStore(t *testing.T) {
	c := startCourier(t)
	late, result := c.send(&locuspb.Request{RangeId: 1})
	err := result()
	require.ErrorAs(t, err, new(*api.RetryError))
	require.ErrorContains(t, err, "has not answered")
	c.mu.Lock()
	require.Empty(t, c.streams[streamID{store: 2}].waiting)
	c.mu.Unlock()

	next, result := c.send(&locuspb.Request{RangeId: 2})
	late.answer(t, 0)
	next.answer(t, 0)
	require.NoError(t, result(), "the late answer is dropped")
}

// A stream that takes no more frames has a bounded queue, and what its senders have given up is never sent.
func TestCourierQueueIsBounded(t *testing.T) {
	id, l := streamID{store: 2}, newStream(&Peers{}, 2)
	c := &txnBatcher{streams: map[streamID]*stream{id: l}}
	large := &locuspb.Request_Lock{Lock: &locuspb.LockRequest{Key: make([]byte, maxFrameBytes)}}
	for i := range maxUnsent {
		req := &locuspb.Request{Id: uint64(i), Op: large}
		require.NoError(t, c.queue(id, req, func(*locuspb.Response) {}))
		if i != 5 && i != 7 {
			c.forget(id, req)
		}
	}
	require.ErrorAs(t, c.queue(id, &locuspb.Request{}, nil), new(*api.OverloadedError))
	require.Len(t, l.take(), 1)
	require.Len(t, l.take(), 1)
	require.Empty(t, l.take())
	require.Empty(t, l.unsent)
}

// Without rule L32, each request of a transaction waits for txnTimeout at a store that is known to hang.
func TestRequestsToAHungStoreFailAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			near, _ := net.Pipe()
			return near, nil
		})
		pool := rpc.NewPool(hang, grpc.WithTransportCredentials(insecure.NewCredentials()))
		defer pool.Close()
		p := &Peers{
			Self: 1, Pool: pool, Watchdog: pool.Watchdog(),
			Hint: func(ids.StoreID) (string, bool) { return "hung", true },
		}
		c := &txnBatcher{peers: p, life: t.Context(), streams: make(map[streamID]*stream)}
		wait := func() time.Duration {
			began := time.Now()
			resp, err := c.do(t.Context(), 2, &locuspb.Request{})
			require.NoError(t, err)
			require.Equal(t, api.CodeRetry, api.CodeOf(api.FromProto(resp.Error)))
			return time.Since(began)
		}
		require.Equal(t, txnTimeout, wait())
		time.Sleep(2 * time.Second)
		require.Zero(t, wait())
	})
}
