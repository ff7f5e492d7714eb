package clientcore

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/frontier"
)

// feedModel is a cluster with 200 keys of one byte, each of which has a record at timestamp 1.
type feedModel struct {
	*rand.Rand
	width   int // the number of keys in a range
	now     uint64
	changes []*locuspb.Change
}

// answer returns a page, which may end early in its keys or in time.
func (m *feedModel) answer(r *locuspb.ChangesRequest) Done {
	id := int(r.Span.Start[0]) / m.width
	covered := api.SpanFromProto(r.Span).Intersect(keys.Span{End: []byte{byte((id + 1) * m.width)}})
	span, page := covered, &locuspb.ChangesResponse{To: r.From, Existing: r.Kind == locuspb.ChangesRequest_EXISTING}
	if r.Kind == locuspb.ChangesRequest_CHANGES {
		page.To = max(r.From, cmp.Or(r.UpTo, m.now)-m.Uint64N(8)/7)
	}
	if r.Kind != locuspb.ChangesRequest_BEGIN && m.IntN(4) == 0 {
		span = span.Intersect(keys.Span{End: []byte{span.Start[0] + 1}})
	}
	for _, c := range m.changes {
		if span.Contains(c.Key) && (page.Existing || c.Timestamp > r.From) && c.Timestamp <= page.To {
			page.Changes = append(page.Changes, c)
		}
	}
	page.Span = api.SpanToProto(span)
	return Done{Range: ids.RangeID(id + 1), Covered: covered, Response: &locuspb.Response{Result: &locuspb.Response_Changes{Changes: page}}}
}

// Every position is short, and separates exactly the changes that were handed out from the others. Meanwhile answers come
// in any order, ranges split and merge, and the reader restarts. With odd seeds, a range is lost and does not stop the others.
func TestRoundsKeepPositionsShortAndExact(t *testing.T) {
	const lostBelow = 4
	all, o := keys.Span{Start: []byte{0}, End: []byte{200}}, FeedOptions{PositionBytes: 60}
	for seed := range uint64(4) {
		m, loses := &feedModel{Rand: rand.New(rand.NewPCG(seed, 0)), width: 4, now: 1}, seed%2 == 1
		for key := range byte(200) {
			m.changes = append(m.changes, &locuspb.Change{Key: []byte{key}, Timestamp: 1})
		}
		f := NewFeed(frontier.Frontier{{Span: all, Done: 1, Existing: true}}, []keys.Span{all}, o)
		got, rounds := map[*locuspb.Change]bool{}, 0
		var asks []*FeedPart
		for step := range 8000 {
			if step < 5000 && m.IntN(12) == 0 {
				m.now++
				m.changes = append(m.changes, &locuspb.Change{Key: []byte{byte(m.IntN(200))}, Timestamp: m.now})
			}
			if m.IntN(500) == 0 {
				m.width = 2 << m.IntN(2)
			}
			if asks = append(asks, f.Asks()...); len(asks) > 0 {
				i := m.IntN(len(asks))
				if p := asks[i]; loses && f.Begun() && p.request.Span.Start[0] < lostBelow {
					f.Failed(p)
				} else {
					require.NoError(t, f.Answered(p, m.answer(p.request)))
				}
				asks = slices.Delete(asks, i, i+1)
			}
			c := f.Next()
			if f.Stalled() {
				f.BeginRound(0)
				rounds++
			}
			if c == nil {
				continue
			}
			require.False(t, got[c], "seed %d repeats %v", seed, c)
			got[c] = true
			position := f.Position()
			require.LessOrEqual(t, position.ExtraBytes(), 3*o.PositionBytes, "seed %d", seed)
			for _, c := range m.changes {
				piece := position[slices.IndexFunc(position, func(p frontier.Piece) bool { return p.Span.Contains(c.Key) })]
				if got[c] != (!piece.Existing && c.Timestamp <= uint64(piece.Done)) {
					t.Fatalf("seed %d: the position %v is wrong about %v", seed, position, c)
				}
			}
			if m.IntN(150) == 0 {
				f, asks = NewFeed(position, []keys.Span{all}, o), nil
			}
		}
		require.Greater(t, rounds, 3)
		for _, c := range m.changes {
			require.True(t, got[c] || loses && c.Key[0] < lostBelow, "seed %d misses %v", seed, c)
		}
	}
}
