package placement

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/version"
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

// Keyspaces that are renamed together go through each step in one write, and one that can't be renamed stops all.
func TestRenameTogether(t *testing.T) {
	b := newNamingBench(t)
	const other = restored + "-indexes"
	m := putMessage(spaceKey(other), &locuspb.Keyspace{Name: other, Id: 4})
	b.rec.records[string(m.Key)] = m.Value
	m = putNumber(keyNextKeyspace, 5)
	b.rec.records[string(m.Key)] = m.Value
	b = b.successor()
	b.core.cat.version.at, b.supports = version.Merges, uint32(version.Merges)
	var outcome error
	rename := func(to string, replace uint32) {
		outcome = errors.New("unanswered")
		b.RenameKeyspace(&locuspb.RenameKeyspaceRequest{
			From: restored, To: "orders", Replace: 2, Together: []*locuspb.RenameKeyspaceRequest{{From: other, To: to, Replace: replace}},
		}, func(err error) { outcome = err })
	}
	rename("default", 0)
	require.ErrorAs(t, outcome, new(*api.KeyspaceExistsError))
	rename("orders", 2)
	require.ErrorAs(t, outcome, new(*api.InvalidArgumentError))
	require.Zero(t, b.core.cat.spaces[restored].NamedAt)

	rename("default", 1)
	b.wantNames("default=1", "orders=2", restored+"-indexes=4", restored+"=3")
	b.takeAll()
	b.wantNames("-1", "-2", "default=4", "orders=3")
	require.EqualValues(t, uint64(NamePending), b.core.cat.spaces["default"].NamedAt)
	b.takeAll()
	require.Equal(t, []uint64{b.clock, b.clock}, []uint64{b.core.cat.spaces["orders"].NamedAt, b.core.cat.spaces["default"].NamedAt})
	b.takeAll()
	require.NoError(t, outcome)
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
