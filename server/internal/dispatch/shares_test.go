package dispatch

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/frames"
	"github.com/locuskv/locus/internal/protocol/share"
)

// Rule U24: the writes of one user that the store does not answer, as in a range without a majority, leave room for the
// writes of another. Without shares they take all of the store's memory for commands.
func TestU24WritesUnderWay(t *testing.T) {
	for _, size := range []int{100, 256 << 10} {
		var waiting []func(*locuspb.Response)
		d := newTestDispatcher(t, &fakeStore{do: func(_ *locuspb.Request, done func(*locuspb.Response)) { waiting = append(waiting, done) }})
		const limit = 1 << 20
		d.c.CommandBytes = limit
		d.shares = newShares(d.c)
		put := func(user string) (err error) {
			d.shares.claimant = func(context.Context) share.Claimant { return share.Claimant{Owner: user} }
			w := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: defaultLayout.Encode([]byte("k")), Value: make([]byte, size)}}}
			d.Do(t.Context(), &locuspb.Request{Session: &locuspb.Session{}, Op: &locuspb.Request_Write{Write: w}}, FromClient,
				func(r *locuspb.Response) { err = api.FromProto(r.Error) })
			return err
		}
		for put("greedy") == nil {
			require.Less(t, len(waiting)*size, limit)
		}
		require.ErrorAs(t, put("greedy"), new(*api.OverloadedError))
		require.NoError(t, put("other"))
		for _, done := range waiting {
			done(&locuspb.Response{})
		}
		require.Zero(t, d.shares.writeBytes.Total())
		require.NoError(t, put("greedy"))
	}
}

// The gets of 200 clients waited for the workers in 400 MB. A client with few of them must not be shut out.
func TestReadsUnderWayAreBounded(t *testing.T) {
	s := &fakeStore{do: func(*locuspb.Request, func(*locuspb.Response)) {}}
	d := newTestDispatcher(t, s)
	d.shares.claimant = func(context.Context) share.Claimant { return share.Claimant{Owner: "ann"} }
	stream := func(gets int) *batchStream {
		b, frame := newBatchStream(d, FromClient), new(locuspb.BatchRequest)
		b.unsent, b.execute = d.c.Unsent.Open(nil), b.dispatch
		b.sender = frames.NewSender(nil, nil)
		for id := range uint64(gets) {
			frame.Requests = append(frame.Requests, get(id))
		}
		require.NoError(t, b.receive(t.Context(), frame, false))
		return b
	}

	const streams = 30
	for range streams {
		stream(StreamRequests)
	}
	require.LessOrEqual(t, s.asked.Load(), int64(fewRequests+userReads+streams*fewReads))
	refused, _ := stream(fewReads + 1).take()
	require.Len(t, refused, 1)
	require.ErrorContains(t, api.FromProto(refused[0].Error), "reads under way")
}
