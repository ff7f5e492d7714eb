package clientcore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
)

// answerFeed answers the only request of a feed with an empty page, from a range that has the given span. It returns the request.
func answerFeed(t *testing.T, f *Feed, of keys.Span) *locuspb.ChangesRequest {
	t.Helper()
	asks := f.Asks()
	require.Len(t, asks, 1)
	r := asks[0].Request().GetChanges()
	covered := api.SpanFromProto(r.Span).Intersect(of)
	page := &locuspb.ChangesResponse{Span: api.SpanToProto(covered), To: r.From, Existing: r.Kind == locuspb.ChangesRequest_EXISTING}
	require.NoError(t, f.Answered(asks[0], Done{Covered: covered, Response: &locuspb.Response{Result: &locuspb.Response_Changes{Changes: page}}}))
	require.Nil(t, f.Next())
	return r
}

// A client with old routes takes a busy range and an idle one for one range. If it asked the busy one for the old timestamp of
// the idle one, a valid position would be refused as too old.
func TestEachRangeBeginsAtItsOwnTimestamp(t *testing.T) {
	all := keys.KeyspaceSpan(1)
	busy, idle := keys.Span{Start: all.Start, End: modelKey(1)}, keys.Span{Start: modelKey(1), End: all.End}
	f := NewFeed(frontier.Frontier{{Span: busy, Done: 900}, {Span: idle, Done: 5}}, []keys.Span{all}, FeedOptions{})
	require.EqualValues(t, 900, answerFeed(t, f, busy).From)
	require.False(t, f.Begun())
	rest := f.Asks()[0].Request().GetChanges()
	require.Equal(t, idle, api.SpanFromProto(rest.Span))
	require.EqualValues(t, 5, rest.From)
}

// The timestamp of the existing records is held until the position is above it. If an idle range stayed there, every store
// would keep all versions for as long as a hold can last.
func TestAnIdleRangeMovesPastTheExistingRecords(t *testing.T) {
	all := keys.KeyspaceSpan(1)
	for _, existing := range []bool{true, false} {
		f := NewFeed(frontier.Frontier{{Span: all, Done: 5, Existing: existing}}, []keys.Span{all}, FeedOptions{})
		r := answerFeed(t, f, all)
		for r.Kind != locuspb.ChangesRequest_CHANGES {
			r = answerFeed(t, f, all)
		}
		require.Equal(t, existing, r.MaxAgeMs > 0)
	}
}

// Each watched range has a request under way at all times. If these counted against MaxOps, writes would be refused.
func TestFeedsLeaveRoomForOtherOperations(t *testing.T) {
	b := newBench(t)
	b.core.o.MaxOps = 1
	changes := &locuspb.Request{Op: &locuspb.Request_Changes{Changes: &locuspb.ChangesRequest{Span: api.SpanToProto(keys.KeyspaceSpan(1))}}}
	submit := func(req *locuspb.Request) (OpID, error) {
		return b.core.Submit(b.now, Op{Request: req, Deadline: b.now + time.Minute})
	}
	var last OpID
	for range maxBackgroundOps {
		var err error
		if last, err = submit(changes); err != nil {
			t.Fatal(err)
		}
	}
	b.put(time.Second)
	for _, req := range []*locuspb.Request{changes, put(modelKey(1))} {
		_, err := submit(req)
		require.ErrorAs(t, err, new(*api.OverloadedError))
	}
	b.core.Cancel(b.now, last, api.ErrPermission)
	_, err := submit(changes)
	require.NoError(t, err)
}

// A transaction commits at 700. If one range began at 500 and the other at 900, half of it would be handed out.
func TestAllRangesBeginAtOneTimestamp(t *testing.T) {
	all := keys.KeyspaceSpan(1)
	tiles := []keys.Span{{Start: all.Start, End: modelKey(1)}, {Start: modelKey(1), End: all.End}}
	f := NewFeed(frontier.Frontier{{Span: all}}, tiles, FeedOptions{})
	answer := func(p *FeedPart, to uint64) {
		page := &locuspb.ChangesResponse{Span: p.request.Span, To: to}
		response := &locuspb.Response{Result: &locuspb.Response_Changes{Changes: page}}
		require.NoError(t, f.Answered(p, Done{Covered: api.SpanFromProto(page.Span), Response: response}))
	}
	parts := f.Asks()
	answer(parts[0], 500)
	require.Empty(t, f.Asks())
	answer(parts[1], 900)
	require.False(t, f.Begun(), "the first range could still commit below 900")
	require.Equal(t, locuspb.ChangesRequest_BEGIN, f.Asks()[0].request.Kind)
	answer(parts[0], 900)
	require.True(t, f.Begun())
	require.Equal(t, frontier.Frontier{{Span: all, Done: 900}}, f.Position())
}

// After a merge one request covers both parts. The abandoned request must not deliver its changes a second time.
func TestPartsJoinAfterAMerge(t *testing.T) {
	all := keys.KeyspaceSpan(1)
	left, right := keys.Span{Start: all.Start, End: modelKey(1)}, keys.Span{Start: modelKey(1), End: all.End}
	f := NewFeed(frontier.Frontier{{Span: all, Done: 5}}, []keys.Span{left, right}, FeedOptions{})
	answer := func(p *FeedPart, by ids.RangeID, to uint64, changes ...*locuspb.Change) {
		page := &locuspb.ChangesResponse{Span: p.request.Span, To: to, Changes: changes}
		response := &locuspb.Response{Result: &locuspb.Response_Changes{Changes: page}}
		require.NoError(t, f.Answered(p, Done{Range: by, Covered: api.SpanFromProto(page.Span), Response: response}))
	}
	for i, p := range f.Asks() {
		answer(p, ids.RangeID(7+i), 5)
	}
	waiting := f.Asks()
	answer(waiting[1], 7, 9)
	require.Nil(t, f.Next())
	change := &locuspb.Change{Key: modelKey(0), Timestamp: 8}
	answer(waiting[0], 7, 9, change)
	require.Nil(t, f.Next())

	behind := f.Asks()[0]
	require.Equal(t, left, api.SpanFromProto(behind.request.Span))
	require.EqualValues(t, 5, behind.request.From)
	answer(behind, 7, 9, change)
	require.Same(t, change, f.Next())
	require.Nil(t, f.Next())
	require.Equal(t, all, api.SpanFromProto(answerFeed(t, f, all).Span))
	require.Equal(t, frontier.Frontier{{Span: all, Done: 9}}, f.Position())
}

// A node of an earlier release ignores the option. Its pages would lack the expiries without saying so.
func TestExpiriesMustBeConfirmed(t *testing.T) {
	all := keys.KeyspaceSpan(1)
	f := NewFeed(frontier.Frontier{{Span: all, Done: 5}}, []keys.Span{all}, FeedOptions{Expiries: true})
	p := f.Asks()[0]
	page := &locuspb.ChangesResponse{Span: p.request.Span, To: 5}
	answer := Done{Covered: all, Response: &locuspb.Response{Result: &locuspb.Response_Changes{Changes: page}}}
	require.ErrorContains(t, f.Answered(p, answer), "upgrade all nodes")
	page.Expiries = true
	require.NoError(t, f.Answered(p, answer))
}

func TestFeedDividesItsBytes(t *testing.T) {
	all := keys.Span{Start: []byte("a"), End: []byte("z")}
	tiles := []keys.Span{{Start: all.Start, End: []byte("m")}, {Start: []byte("m"), End: all.End}}
	for bytes, want := range map[int]uint64{0: feedBytes / 2, 1 << 20: 512 << 10, 1: leastPage} {
		asks := NewFeed(frontier.Frontier{{Span: all, Done: 5}}, tiles, FeedOptions{Bytes: bytes}).Asks()
		require.Len(t, asks, 2)
		for _, p := range asks {
			require.Equal(t, want, p.Request().GetChanges().MaxBytes)
		}
	}
}
