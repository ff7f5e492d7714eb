package placement

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
)

// Rule U24: a user who creates keyspaces in a loop is stopped before the nodes run out of memory.
func TestU24CreatedRangesAreBounded(t *testing.T) {
	b := newDropBench(t)
	create := func(name, user string, ranges uint32) (err error) {
		b.step(func(c *core) {
			c.cat.version.at = version.Sharing
			req := &locuspb.CreateKeyspaceRequest{Name: name, Creator: user, Partition: uint32(keys.PartitionHash), SplitInto: ranges}
			var ks *locuspb.Keyspace
			if ks, _, err = c.prepareCreate(req); err == nil {
				c.cat.nextKeyspace++
				c.cat.putSpace(ks)
				c.cat.putSpace(ks) // a changed record counts once
			}
		})
		return err
	}
	require.NoError(t, create("a1", "a", maxSplits))
	require.NoError(t, create("a2", "a", maxSplits))
	require.ErrorAs(t, create("a3", "a", 1), new(*api.LimitError))
	require.NoError(t, create("b1", "b", 1000))
	require.NoError(t, create("root", "", maxSplits))
	b.step(func(c *core) { c.cat.drop(c.cat.spaces["a1"]) })
	require.NoError(t, create("a3", "a", 1))
}
