package inspect

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/topology"
)

// TestSizesOfARangeThatWasSplit: the size of one side is not taken for that of the range before the split.
func TestSizesOfARangeThatWasSplit(t *testing.T) {
	route := func(bounds, records uint64) []api.Route {
		return []api.Route{{Descriptor: &topology.Descriptor{ID: 7, Epoch: topology.Epoch{Bounds: bounds}}, Records: records, Requests: records}}
	}
	routes := route(1, 3000)
	takeSizes(routes, route(2, 1500))
	require.EqualValues(t, 3000, routes[0].Records)
	require.Zero(t, routes[0].Requests, "the load in a node's map is that of another time")
	takeSizes(routes, route(1, 2900))
	require.EqualValues(t, 2900, routes[0].Records)
	require.EqualValues(t, 2900, routes[0].Requests)
}
