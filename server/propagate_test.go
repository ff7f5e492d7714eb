package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
)

// Otherwise a request for a new feature is refused just after "locus upgrade finish" has returned.
func TestAFinishedUpgradeHoldsOnEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.supports = version.Placement
		reserveAddress(t, &o)
		stopNode(t, startNode(t, o))
		o.supports, o.regularHeartbeats = version.Supported, time.Second
		first := startNode(t, o)
		nodes := []*node{first, startNode(t, testOptions(t, t.TempDir(), first.address))}
		db, ctx := openClient(t, nodes), t.Context()
		require.NoError(t, db.CreateKeyspace(ctx, "old", client.KeyspaceOptions{}))
		require.ErrorContains(t, db.MergeRange(ctx, 2), "upgrade finish")
		require.ErrorContains(t, db.AlterKeyspace(ctx, "old", client.KeyspaceChange{Merge: client.MergeOn}), "upgrade finish")

		require.NoError(t, db.FinishUpgrade(ctx))
		eventually(t, "the upgrade is finished", func() bool {
			s, err := db.Status(ctx)
			return err == nil && s.LocalView == nil && !s.Upgrade.Preparing
		})
		for _, n := range nodes {
			require.Equal(t, version.Supported, n.gate.Version())
		}
		require.NoError(t, db.CreateKeyspace(ctx, "new", client.KeyspaceOptions{}))
		for name, want := range map[string]client.MergePolicy{"default": client.MergeOff, "old": client.MergeOff, "new": client.MergeOn} {
			info, err := db.Keyspace(name).Info(ctx)
			require.NoError(t, err)
			require.Equal(t, want, info.Merge, name)
		}
	})
}

func TestAdministrativeChangesHoldOnEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := startCluster(t, 3, func(o *Options) { o.regularHeartbeats = time.Second }).nodes()
		db, ctx := openClient(t, nodes), t.Context()
		everywhere := func(what string, err error, holds func(*node) bool) {
			t.Helper()
			require.NoError(t, err, what)
			for _, n := range nodes {
				require.True(t, holds(n), "%s on store %d", what, n.ident.StoreID)
			}
		}
		everywhere("create", db.CreateKeyspace(ctx, "k", client.KeyspaceOptions{}), func(n *node) bool {
			k, ok := n.cmap.Keyspace("k")
			return ok && !k.Creating
		})
		split, err := db.Keyspace("k").Split(ctx, []byte("m"))
		everywhere("split", err, func(n *node) bool {
			_, ok := n.cmap.Range(ids.RangeID(split.Right))
			return ok
		})
		route, _ := nodes[0].cmap.Range(ids.RangeID(split.Right))
		everywhere("transfer", db.TransferRange(ctx, split.Right, client.StoreID(route.Leaseholder%3+1)), func(n *node) bool {
			r, _ := n.cmap.Range(ids.RangeID(split.Right))
			return r.Term > route.Term
		})
	})
}
