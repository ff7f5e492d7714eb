package placement

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/version"
)

func newNamingBench(t *testing.T) *dropBench {
	b := newRenameBench(t)
	b.core.cat.version.at = version.Merges
	b.supports = uint32(version.Merges)
	return b
}

// Each step of a rename waits for all nodes, and NamedAt covers the clock of the last node that served the old keyspace.
func TestRenameInSteps(t *testing.T) {
	b := newNamingBench(t)
	b.rename(restored, "orders", 2)
	require.EqualValues(t, uint64(NamePending), b.core.cat.spaces[restored].GetNamedAt())
	b.takeAll()
	require.EqualValues(t, uint64(NamePending), b.core.cat.spaces["orders"].GetNamedAt())
	b.takeAll()
	require.Equal(t, b.clock, b.core.cat.spaces["orders"].NamedAt)
	b.want("the nodes don't know the timestamp yet")
	b.takeAll()
	b.want("done", nil)
}

// A keyspace would refuse scans forever if nobody finished its rename.
func TestInterruptedRenameIsSettled(t *testing.T) {
	for steps, name := range []string{restored, "orders"} {
		b := newNamingBench(t)
		b.rename(restored, "orders", 2)
		for range steps {
			b.takeAll()
		}
		b = b.successor()
		b.takeAll() // the first heartbeats of a term change the map
		require.EqualValues(t, uint64(NamePending), b.core.cat.spaces[name].NamedAt)
		for range 2 {
			b.Driver.step(func(c *core) { c.sweepNames(c.names.swept + 2*c.o.SuspectAfter) })
		}
		require.Equal(t, b.clock, b.core.cat.spaces[name].NamedAt)
	}
}

func TestFreedNames(t *testing.T) {
	b := newNamingBench(t)
	b.drop("orders")
	_, err := b.core.namedAtOfNew("orders")
	require.ErrorAs(t, err, new(*api.UnavailableError), "nodes still serve the old keyspace")
	b = b.successor()
	at, err := b.core.namedAtOfNew("orders")
	require.NoError(t, err)
	require.Equal(t, b.clock, at)

	b.core.cat.version.at, b.core.clock = version.Merges, b.core.clock.Add(freedFor)
	m, commit := b.core.prepareFree("other")
	commit()
	require.True(t, m[0].Delete)
	require.NotContains(t, b.core.cat.freed, "orders")
}
