package dispatch

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/server/internal/auth/authorize"
)

var lending = rawclient.Caller{Lends: true}

// localStream is a local stream to a store that responds only when the test tells it to.
type localStream struct {
	send      rawclient.Send
	end       context.CancelFunc
	received  []*locuspb.Request
	responds  []func(*locuspb.Response)
	delivered []*locuspb.Response
}

func openLocal(t *testing.T) *localStream {
	l := new(localStream)
	store := &fakeStore{do: func(req *locuspb.Request, done func(*locuspb.Response)) {
		l.received = append(l.received, req)
		l.responds = append(l.responds, done)
	}}
	ctx, cancel := context.WithCancel(t.Context())
	l.end = cancel
	allow := func(_ context.Context, next authorize.Executor) authorize.Executor { return next }
	l.send = newTestDispatcher(t, store).OpenLocal(ctx, allow, func(resp *locuspb.Response) {
		l.delivered = append(l.delivered, resp)
	})
	return l
}

func found(value []byte) *locuspb.Response {
	return &locuspb.Response{Result: &locuspb.Response_Get{Get: &locuspb.GetResponse{Value: value}}}
}

func TestALocalStreamSharesNoMemory(t *testing.T) {
	l, req := openLocal(t), get(7)
	require.True(t, l.send(req, lending))
	clear(l.received[0].GetGet().Key)
	require.Equal(t, get(7).GetGet().Key, req.GetGet().Key)

	cached := []byte("value")
	l.responds[0](found(cached))
	require.EqualValues(t, 7, l.delivered[0].Id)
	clear(l.delivered[0].GetGet().Value)
	require.Equal(t, "value", string(cached))
}

func TestALocalStreamBoundsItsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLocal(t)
		for id := range uint64(StreamRequests) {
			require.True(t, l.send(get(id), lending))
		}
		require.False(t, l.send(get(0), lending), "a caller does not wait for room")

		sent := make(chan bool, 1)
		wait := func() {
			go func() { sent <- l.send(get(0), rawclient.Caller{}) }()
			synctest.Wait()
			require.Empty(t, sent)
		}
		wait()
		respond := l.responds[0]
		respond(found(nil))
		require.True(t, <-sent)

		wait()
		l.end()
		require.False(t, <-sent)
		require.Len(t, l.received, StreamRequests+1)
	})
}

// A request that finds a slot, but no room for its bytes, must give the slot back.
func TestALocalStreamBoundsItsBytes(t *testing.T) {
	l := openLocal(t)
	span := api.SpanToProto(defaultLayout.All())
	scan := &locuspb.Request{Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: span, MaxBytes: streamBytes}}}
	require.True(t, l.send(scan, lending))
	for range StreamRequests {
		require.False(t, l.send(get(1), lending))
	}
	l.responds[0](&locuspb.Response{})
	for range StreamRequests {
		require.True(t, l.send(get(1), lending))
	}
}

func TestALocalStreamRefusesWhatIsTooLarge(t *testing.T) {
	l := openLocal(t)
	call := &locuspb.CallRequest{Function: "count", Argument: make([]byte, 17<<20)}
	require.True(t, l.send(&locuspb.Request{Op: &locuspb.Request_Call{Call: call}}, lending))
	require.ErrorContains(t, api.FromProto(l.delivered[0].Error), "size of a request")

	require.True(t, l.send(get(1), lending))
	l.responds[0](found(call.Argument))
	require.ErrorContains(t, api.FromProto(l.delivered[1].Error), "size of an answer")
}

func TestU10ALocalStreamThatHasEndedDoesNothing(t *testing.T) {
	l := openLocal(t)
	require.True(t, l.send(get(1), lending))
	l.end()
	l.responds[0](found([]byte("written after the revocation")))
	require.Empty(t, l.delivered)

	require.False(t, l.send(get(2), lending))
	require.Len(t, l.received, 1)
}
