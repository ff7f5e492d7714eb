package dispatch

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// pagingStore answers each request for changes with a page of 1 MiB, when the pacer has room for it.
type pagingStore struct {
	fakeStore
	page *locuspb.ChangesResponse
	made atomic.Int64
}

func (s *pagingStore) ReadChanges(req *locuspb.Request, f raftstore.Feed, done func(*locuspb.Response)) {
	f.Pacer.Enter(func() {
		s.made.Add(1)
		done(&locuspb.Response{Id: req.Id, Result: &locuspb.Response_Changes{Changes: s.page}})
		f.Pacer.Leave()
	})
}

func changesRequest(id uint64, span keys.Span) *locuspb.Request {
	return &locuspb.Request{Id: id, Op: &locuspb.Request_Changes{Changes: &locuspb.ChangesRequest{Span: api.SpanToProto(span), From: 1}}}
}

// A node makes no more pages for a client that does not read, and goes on when it does.
func TestPagesWaitForTheirReader(t *testing.T) {
	t.Parallel()
	const requests = 200
	s := &pagingStore{page: &locuspb.ChangesResponse{Changes: []*locuspb.Change{{Value: make([]byte, 1<<20)}}}}
	d := newTestDispatcher(t, s)
	locus, _ := serveBatch(t, d)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	stream, err := locus.Batch(ctx)
	require.NoError(t, err)
	frame := &locuspb.BatchRequest{}
	for id := range uint64(requests) {
		frame.Requests = append(frame.Requests, changesRequest(id, keys.KeyspaceSpan(1)))
	}
	require.NoError(t, stream.Send(frame))
	eventually(t, "the stream is full", func() bool { return d.c.Unsent.Usage()[0].Used > 12<<20 })
	for got := 0; got < requests; {
		require.Less(t, int(s.made.Load())-got, 40, "the unsent pages, and those in the buffers of gRPC")
		answers, err := stream.Recv()
		require.NoError(t, err)
		got += len(answers.Responses)
	}
}

func TestRequestsForChangesThatAreRefused(t *testing.T) {
	d := newTestDispatcher(t, &fakeStore{})
	long := changesRequest(1, keys.KeyspaceSpan(1))
	long.GetChanges().Where = strings.Repeat(" ", maxChangesRequest)
	for i, x := range []struct {
		req  *locuspb.Request
		want api.Code
	}{
		{changesRequest(1, keys.Span{}), api.CodeInvalidArgument},
		{changesRequest(1, keys.Span{Start: keys.KeyspacePrefix(1)}), api.CodeInvalidArgument},
		{changesRequest(1, keys.Span{Start: keys.KeyspacePrefix(1), End: keys.KeyspaceSpan(2).End}), api.CodeInvalidArgument},
		{changesRequest(1, keys.KeyspaceSpan(kvclient.SystemKeyspace)), api.CodePermission},
		{changesRequest(1, keys.KeyspaceSpan(4)), api.CodeKeyspaceNotFound},
		{long, api.CodeLimit},
	} {
		require.EqualValues(t, x.want, ask(t, d, FromClient, x.req).GetError().GetCode(), "request %d", i)
	}
}
