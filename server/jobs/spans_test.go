package jobs

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// The left range answers before and after a merge. The right one never does, because it is frozen and then gone.
func TestJ3CountsSurviveMerges(t *testing.T) {
	left, merged := keys.Span{Start: []byte("a"), End: []byte("m")}, keys.Span{Start: []byte("a"), End: []byte("z")}
	before := &locuspb.JobPart{Span: api.SpanToProto(left), Visited: 3}
	after := &locuspb.JobPart{Span: api.SpanToProto(merged), Visited: 7}
	for _, parts := range [][]*locuspb.JobPart{{before, after}, {after, before}} {
		total := Sum(parts, merged)
		require.EqualValues(t, 7, total.Visited)
		require.True(t, total.Rest.Empty())
	}
}

// TestSpans compares a set of spans with a set of keys. The key 10 stands for the end of all keys.
func TestSpans(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	pick := func() (span keys.Span, bits uint) {
		from := rng.IntN(10)
		to := min(from+rng.IntN(4), 10)
		span.Start = []byte{byte(from)}
		if to < 10 {
			span.End = []byte{byte(to)}
		}
		return span, 1<<to - 1<<from
	}
	for range 500 {
		var s Spans
		var added uint
		for range 8 {
			span, bits := pick()
			s.Add(span)
			added |= bits
			span, bits = pick()
			require.Equal(t, bits&^added == 0, s.Cover(span), "%v in %v", span, s)
		}
	}
}
