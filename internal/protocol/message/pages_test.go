package message

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

// TestAllKeyspaces: the second page comes from a node that ignores the position, and a name has passed on meanwhile.
func TestAllKeyspaces(t *testing.T) {
	b := &locuspb.Keyspace{Id: 1, Name: "b"}
	old := &locuspb.Keyspace{Id: 2, Name: "c"}
	a := &locuspb.Keyspace{Id: 3, Name: "a"}
	renewed := &locuspb.Keyspace{Id: 4, Name: "c"}
	ask := func(req *locuspb.ListKeyspacesRequest) (*locuspb.ListKeyspacesResponse, error) {
		if req.AfterId == 0 && req.Name == "" {
			return &locuspb.ListKeyspacesResponse{Keyspaces: []*locuspb.Keyspace{b, old}, ResumeAfter: 2}, nil
		}
		return &locuspb.ListKeyspacesResponse{Keyspaces: []*locuspb.Keyspace{a, b, renewed}}, nil
	}
	all, err := AllKeyspaces(&locuspb.ListKeyspacesRequest{}, ask)
	require.NoError(t, err)
	require.Equal(t, []*locuspb.Keyspace{a, b, renewed}, all.Keyspaces)
	one, err := AllKeyspaces(&locuspb.ListKeyspacesRequest{Name: "b"}, ask)
	require.NoError(t, err)
	require.Equal(t, []*locuspb.Keyspace{b}, one.Keyspaces)
}

// TestAllRoutes: a range that has absorbed its neighbour between two pages is listed once, with its later bounds.
func TestAllRoutes(t *testing.T) {
	route := func(id, bounds uint64) *locuspb.Route {
		return &locuspb.Route{Descriptor_: &locuspb.RangeDescriptor{RangeId: id, BoundsEpoch: bounds}}
	}
	first := route(1, 1)
	before := route(2, 1)
	after := route(2, 2)
	all, err := AllRoutes(&locuspb.RoutesRequest{Span: &locuspb.Span{End: []byte("z")}}, func(req *locuspb.RoutesRequest) (*locuspb.RoutesResponse, error) {
		require.Equal(t, "z", string(req.Span.End))
		if len(req.Span.Start) == 0 {
			return &locuspb.RoutesResponse{Routes: []*locuspb.Route{first, before}, Resume: []byte("m")}, nil
		}
		return &locuspb.RoutesResponse{Routes: []*locuspb.Route{after}}, nil
	})
	require.NoError(t, err)
	require.Equal(t, []*locuspb.Route{first, after}, all.Routes)
}
