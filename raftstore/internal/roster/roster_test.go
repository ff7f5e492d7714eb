package roster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

func TestSet(t *testing.T) {
	var s Set
	s.Put(1, false)
	for _, id := range []ids.RangeID{3, 1, 2, 3} {
		s.Put(id, true)
	}
	s.Put(2, false)
	require.Equal(t, []ids.RangeID{1, 3}, s.Members())
	require.Equal(t, []ids.RangeID{1, 3}, s.Take())
	require.Empty(t, s.Members())
}

func TestGroups(t *testing.T) {
	var g Groups[string]
	require.Empty(t, g.Members("a", 1))
	g.Put(3, "b", "a")
	g.Put(2, "a")
	g.Put(1, "a", "c")
	require.Equal(t, []string{"b", "a", "c"}, g.Names())
	require.Equal(t, []ids.RangeID{1, 2}, g.Members("a", 2))
	require.Empty(t, g.Members("a", 0))
	g.Put(3, "c")
	g.Put(2)
	require.Equal(t, []string{"a", "c"}, g.Names())
	require.Equal(t, []ids.RangeID{1}, g.Members("a", 9))
	require.Equal(t, []string{"c"}, g.Of(3))
	require.Empty(t, g.Of(2))
}

func TestAgenda(t *testing.T) {
	var a Agenda
	a.Put(1, 0)
	require.Empty(t, a.Due(hlc.Max, 9))
	for id, at := range map[ids.RangeID]hlc.Timestamp{1: 30, 2: 10, 3: 10, 4: 20, 5: 5} {
		a.Put(id, at)
	}
	a.Put(5, 40)
	require.Equal(t, []ids.RangeID{2, 3, 4}, a.Due(20, 9))
	a.Put(2, 0)
	require.Equal(t, []ids.RangeID{3, 4, 1}, a.Due(hlc.Max, 3))
}
