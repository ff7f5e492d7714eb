package functions

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/clustermap"
)

func TestAppsHaveAShareOfTheCatalog(t *testing.T) {
	g, err := readRegistry(nil)
	require.NoError(t, err)
	add := func(g *registry, name string) error {
		_, _, err := g.add(&locuspb.FunctionInfo{Name: name, Hash: name, Size: maxStoredBytes / 8}, false)
		require.NoError(t, err)
		return g.checkLimits(name)
	}
	for i := range 7 {
		require.NoError(t, add(g, fmt.Sprint(i, ":f")))
	}
	require.ErrorContains(t, add(g.clone(), "0:g"), "of the app 0")
	require.ErrorContains(t, add(g.clone(), "7:f"), "of all apps")
	require.NoError(t, add(g, "plain"))
}

func TestAnAppTakesOnePlaceInTheCache(t *testing.T) {
	f := NewManager(Config{Limit: 2})
	for _, name := range []string{"a:f", "a:g", "a:h", "b:f", "b:g"} {
		f.keep(&locuspb.FunctionInfo{Name: name, Hash: "1"}, nil, f.nextUse())
	}
	require.Len(t, f.mu.compiled, 5)
	f.keep(&locuspb.FunctionInfo{Name: "plain", Hash: "2"}, nil, f.nextUse())
	require.Len(t, f.mu.compiled, 3)
}

func TestU27AStoredCallRunsTheFunctionOfItsKeysApp(t *testing.T) {
	f := NewManager(Config{Map: &clustermap.Map{}})
	f.Map.Apply(&locuspb.HeartbeatResponse{MapVersion: 1, Keyspaces: []*locuspb.Keyspace{{Name: "copy", Id: 2}}})
	call := &locuspb.CallRequest{Function: "shop:f", Version: 7, Key: keys.Layout{ID: 2}.Encode([]byte{1})}
	_, err := f.ResolvePinned(t.Context(), call.Function, call.Version, call.Key)
	require.ErrorContains(t, err, "only on the keys of its app")
	f.Localize(call)
	require.Equal(t, "copy:f", call.Function)
	require.Zero(t, call.Version)
}
