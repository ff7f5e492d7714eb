package subscription

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

func TestWidenCoversAllSpans(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for limit := 1; limit < 120; limit++ {
		var spans []keys.Span
		for range 100 {
			l := keys.Layout{ID: ids.KeyspaceID(254 + rng.IntN(3))}
			spans = append(spans, keys.PrefixSpan(l.Encode(fmt.Append(nil, rng.IntN(2000)))))
		}
		wide := widen(slices.Clone(spans), limit)
		require.LessOrEqual(t, len(wide), max(limit, 3))
		for _, s := range spans {
			require.True(t, slices.ContainsFunc(wide, func(w keys.Span) bool { return w.ContainsSpan(s) }), s)
		}
		for i, w := range wide {
			id, _ := keys.KeyspaceOf(w.Start)
			require.True(t, keys.Layout{ID: id}.All().ContainsSpan(w), "%s leaves its keyspace", w)
			require.True(t, i == 0 || string(wide[i-1].End) <= string(w.Start), "%s is out of order", w)
			require.True(t, limit < len(spans) || slices.ContainsFunc(spans, w.Equal), "%s is needlessly wide", w)
		}
	}
}
