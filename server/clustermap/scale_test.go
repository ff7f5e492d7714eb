package clustermap

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

func numbered(i int) api.Route { return route(ids.RangeID(i+1), fmt.Sprintf("%06d-%06d", i, i+1), 1) }

// TestWorkDoesNotGrowWithTheMap counts the bytes that the creation of a keyspace, and lookups, allocate.
func TestWorkDoesNotGrowWithTheMap(t *testing.T) {
	allocated := func(size int) uint64 {
		var m Map
		add := func(i int) {
			name := fmt.Sprint("k", i)
			m.Apply(&locuspb.HeartbeatResponse{
				Routes: []*locuspb.Route{api.RouteToProto(numbered(i))},
				Page:   &locuspb.MapPage{Keyspaces: []*locuspb.Keyspace{{Name: name, Id: uint32(i + 1)}}},
			})
			_, ok := m.Keyspace(name)
			require.True(t, ok)
			require.Len(t, m.Routes(keys.Span{}, 1), 1)
		}
		for i := range size {
			add(i)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range 100 {
			add(size + i)
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	require.Less(t, allocated(2000), 2*allocated(200))
}

// TestAnyOrderOfRoutes: a map that hears every descriptor of a history of splits and merges, in any order, ends with the
// ranges that exist. Earlier snapshots do not change meanwhile.
func TestAnyOrderOfRoutes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		ranges := []api.Route{route(1, "-", 1)}
		history := slices.Clone(ranges)
		for id := ids.RangeID(2); id < 20; id++ {
			key := string(rune('a' + rng.IntN(12)))
			i := slices.IndexFunc(ranges, func(r api.Route) bool { return r.Descriptor.Span.Contains([]byte(key)) })
			d := ranges[i].Descriptor
			if string(d.Span.Start) == key {
				left := ranges[i-1].Descriptor
				merged := route(left.ID, fmt.Sprintf("%s-%s", left.Span.Start, d.Span.End), max(left.Epoch.Bounds, d.Epoch.Bounds)+1)
				ranges, history = slices.Replace(ranges, i-1, i+1, merged), append(history, merged)
				continue
			}
			halves := []api.Route{
				route(d.ID, fmt.Sprintf("%s-%s", d.Span.Start, key), d.Epoch.Bounds+1), route(id, fmt.Sprintf("%s-%s", key, d.Span.End), d.Epoch.Bounds+1),
			}
			ranges, history = slices.Replace(ranges, i, i+1, halves...), append(history, halves...)
		}
		var m Map
		for _, i := range rng.Perm(len(history)) {
			before := m.Pieces(keys.Span{})
			want := show(slices.Collect(before))
			m.Learn(history[i : i+1])
			require.Equal(t, want, show(slices.Collect(before)))
		}
		require.Equal(t, ranges, m.Routes(keys.Span{}, 0))
		require.Len(t, m.Tile(keys.Span{}), len(ranges))
		for _, r := range history {
			_, known := m.Range(r.Descriptor.ID)
			require.Equal(t, slices.ContainsFunc(ranges, func(o api.Route) bool { return o.Descriptor.ID == r.Descriptor.ID }), known)
		}
	}
}

func TestPageAndTail(t *testing.T) {
	var m Map
	m.Learn([]api.Route{route(1, "-c", 1), route(2, "c-f", 1), route(3, "m-p", 1), route(4, "p-", 1)})
	first, rest := m.Page(span("b-z"), 2, true)
	require.Equal(t, []keys.Span{span("b-m"), span("m-z")}, []keys.Span{first, rest})
	first, rest = m.Page(span("b-z"), 0, true)
	require.Equal(t, []keys.Span{span("b-z"), {}}, []keys.Span{first, rest})
	require.Equal(t, span("m-"), m.Tail(span("b-"), 2))
	require.Equal(t, span("c-p"), m.Tail(span("b-p"), 2))
	require.Equal(t, span("d-q"), m.Tail(span("d-q"), 3))
	require.Equal(t, span("d-q"), m.Tail(span("d-q"), 9))
}
