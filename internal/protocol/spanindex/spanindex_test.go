package spanindex

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// The index finds what a search of all spans finds, also if they are nested, empty or unbounded.
func TestAgainstAllSpans(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	random := func() (s keys.Span) {
		start := byte(rng.IntN(100))
		if rng.IntN(20) > 0 {
			s.Start = []byte{start}
		}
		if rng.IntN(20) > 0 {
			s.End = []byte{start + byte(rng.IntN(10))}
		}
		return s
	}
	var x Index[ids.RangeID]
	all := make(map[ids.RangeID]keys.Span)
	for range 5000 {
		id := ids.RangeID(rng.IntN(60))
		if rng.IntN(3) == 0 {
			x.Delete(id)
			delete(all, id)
		} else {
			all[id] = random()
			x.Set(id, all[id])
		}
		span, limit := random(), 1+rng.IntN(12)
		var got, want []ids.RangeID
		for id, s := range all {
			if s.Overlaps(span) {
				want = append(want, id)
			}
		}
		slices.SortFunc(want, func(a, b ids.RangeID) int {
			return cmp.Or(bytes.Compare(all[a].Start, all[b].Start), cmp.Compare(a, b))
		})
		for id := range x.Overlapping(span) {
			if got = append(got, id); len(got) == limit {
				break
			}
		}
		if want = want[:min(limit, len(want))]; !slices.Equal(got, want) {
			t.Fatalf("%s overlaps %v, want %v", span, got, want)
		}
	}
}

// New keyspaces have rising IDs and rising keys, which is the worst order for a tree that is not balanced.
func TestDepthIsLogarithmic(t *testing.T) {
	var x Index[ids.RangeID]
	for i := range 10_000 {
		x.Set(ids.RangeID(i), keys.Span{Start: fmt.Appendf(nil, "%05d", i), End: fmt.Appendf(nil, "%05d", i+1)})
	}
	var depth func(*node[ids.RangeID]) int
	depth = func(n *node[ids.RangeID]) int {
		if n == nil {
			return 0
		}
		return 1 + max(depth(n.left), depth(n.right))
	}
	if d := depth(x.root); d > 40 {
		t.Fatalf("10,000 spans make a tree of depth %d", d)
	}
}
