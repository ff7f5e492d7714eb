package client

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// TestRangeSpans: the spans of all ranges together have every record once, and still do after the ranges were split.
func TestRangeSpans(t *testing.T) {
	for name, k := range map[string]*locuspb.Keyspace{
		"range":          {Group: &locuspb.GroupRule{}},
		"hash":           {Partition: 1, Group: &locuspb.GroupRule{}},
		"hash of groups": {Partition: 1, Group: &locuspb.GroupRule{Length: 2}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, 2)
				k.Name = "k"
				f.createKeyspace(k)
				ks := f.open().Keyspace("k")
				for i := range 200 {
					_, err := ks.Put(ctx, fmt.Appendf(nil, "%03d", i), nil)
					require.NoError(t, err)
				}
				l := ks.mustLayout(t)
				all := collectKeys(t, ks, ks.All())
				require.Len(t, all, 200)
				read := func(ranges []RangeInfo, opts ...ReadOption) (keys []string) {
					for _, r := range ranges {
						keys = append(keys, collectKeys(t, ks, ks.RangeSpan(r), opts...)...)
					}
					return keys
				}
				split := func(key string) { f.split(l.SplitKey(l.Encode([]byte(key)))) }
				for _, key := range []string{"040", "100", "101", "160"} {
					split(key)
				}
				before, err := ks.Ranges(ctx)
				require.NoError(t, err)
				require.GreaterOrEqual(t, len(before), 4)
				require.Equal(t, all, read(before))
				for _, key := range []string{"020", "120", "180"} {
					split(key)
				}
				require.Equal(t, all, read(before), "the ranges of an older list were split")
				after, err := ks.Ranges(ctx)
				require.NoError(t, err)
				require.Greater(t, len(after), len(before))
				require.Equal(t, all, read(after))
				slices.Reverse(after)
				back := read(after, Reverse())
				slices.Reverse(back)
				require.Equal(t, all, back)

				// A part of a range's span.
				first := collectKeys(t, ks, ks.RangeSpan(before[1]))
				require.Equal(t, first[1:], collectKeys(t, ks, ks.RangeSpan(before[1]).After([]byte(first[0]))))
				require.Equal(t, first[:1], collectKeys(t, ks, ks.RangeSpan(before[1]).Before([]byte(first[1]))))
			})
		})
	}
}

// TestRangesAreAPartition: whatever a node knows of the ranges in a span, the parts that they get are the whole span,
// without gaps and overlaps. A node can know the new left side of a split without the right one, or the right one
// beside the undivided range.
func TestRangesAreAPartition(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	key := func(i int) []byte { return []byte{byte(i)} }
	for range 5000 {
		whole := keys.Span{Start: key(random.IntN(10))}
		end := int(whole.Start[0]) + 1 + random.IntN(10)
		whole.End = key(end)
		if random.IntN(4) == 0 {
			whole.End = nil
		}
		var known []api.Route
		for range 1 + random.IntN(5) {
			start := random.IntN(end)
			span := keys.Span{Start: key(start), End: key(start + 1 + random.IntN(10))}
			if span.Overlaps(whole) {
				known = append(known, api.Route{Descriptor: &topology.Descriptor{ID: ids.RangeID(len(known) + 1), Span: span}})
			}
		}
		if len(known) == 0 {
			continue
		}
		routes, parts := partition(whole, known)
		require.Len(t, routes, len(parts))
		at := whole.Start
		for _, p := range parts {
			require.False(t, p.Empty())
			require.Equal(t, at, p.Start)
			at = p.End
		}
		require.Equal(t, whole.End, at)
	}
}

// TestRangesOfANewKeyspace: a handle that has looked up a keyspace which was dropped since lists the ranges of the one
// that has the name.
func TestRangesOfANewKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		db, other := f.open(), f.open()
		require.NoError(t, db.CreateKeyspace(ctx, "k", KeyspaceOptions{}))
		old, err := db.Keyspace("k").Ranges(ctx)
		require.NoError(t, err)
		require.NoError(t, other.DropKeyspace(ctx, "k"))
		require.NoError(t, other.CreateKeyspace(ctx, "k", KeyspaceOptions{}))
		ranges, err := db.Keyspace("k").Ranges(ctx)
		require.NoError(t, err)
		require.Len(t, ranges, 1)
		require.Equal(t, "k", ranges[0].Keyspace)
		require.NotEqual(t, old[0].ID, ranges[0].ID)
		require.NoError(t, other.DropKeyspace(ctx, "k"))
		_, err = db.Keyspace("k").Ranges(ctx)
		var missing *KeyspaceNotFoundError
		require.ErrorAs(t, err, &missing)
	})
}

// TestRangeSpanBounds: bounds from elsewhere than Ranges are errors, or span nothing.
func TestRangeSpanBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		ks := f.open().Keyspace("default")
		_, err := ks.Put(ctx, []byte("b"), nil)
		require.NoError(t, err)
		require.Empty(t, collectKeys(t, ks, ks.RangeSpan(RangeInfo{Keyspace: "default", Start: []byte("c"), End: []byte("a")})))
		require.Len(t, collectKeys(t, ks, ks.RangeSpan(RangeInfo{Keyspace: "default", Start: []byte{}, End: []byte{}})), 1)
		for _, err := range ks.Scan(ctx, ks.RangeSpan(RangeInfo{Keyspace: "default", End: make([]byte, 2*keys.MaxKeyLen)})) {
			var limit *LimitError
			require.ErrorAs(t, err, &limit)
		}
	})
}
