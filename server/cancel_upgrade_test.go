package server

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf/wasm"
)

// A node before cluster version 21 stores the task of a later call under an ID of its own. A cancellation would then
// succeed, and the call would run all the same. A restore must not bring a cancellation to such a node either.
func TestALaterCallFromBeforeTheUpgradeCannotBeCanceled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		o := testOptions(t, t.TempDir())
		o.supports = version.Cancels - 1
		stopNode(t, startNode(t, o))
		o.supports = version.Cancels
		n := startNode(t, o)
		db := openClient(t, []*node{n})

		code := appguest.Module(`{"tables": [{"name": "notes", "key": ["id:integer"], "partition": "id"}],
			"functions": [{"name": "plan"}, {"name": "cancel"}]}`,
			`plan=[{"op": "call.later", "function": ":plan", "delay": "1h"}]`,
			`cancel=[{"op": "call.cancel", "id": $}, {"op": "table.insert", "table": ":notes", "record": {"id": 1}}]`)
		definition, err := wasm.Definition(ctx, code)
		require.NoError(t, err)
		_, err = appclient.Deploy(ctx, db, "shop", appclient.Module{Code: code, Definition: definition}, appclient.Options{})
		require.NoError(t, err)
		plan := func() string {
			planned, err := client.NewFunc[int, []struct{ ID string }]("plan").Call(ctx, db.App("shop"), 0)
			require.NoError(t, err)
			return planned[0].ID
		}
		cancel := client.NewFunc[string, any]("cancel")

		before := plan()
		eventually(t, "the upgrade begins", func() bool { return db.FinishUpgrade(ctx) == nil })
		eventually(t, "the gate opens", func() bool { return n.gate.Refuse(version.Cancels) == nil })
		_, err = cancel.Call(ctx, db.App("shop"), before)
		require.ErrorContains(t, err, "it was made before the cluster's upgrade had finished")
		_, err = cancel.Call(ctx, db.App("shop"), plan())
		require.NoError(t, err)

		// At the moment of its commit, the message of the cancellation has not been delivered.
		note, err := db.Keyspace("shop").Get(ctx, tuple.MustPack(1, "notes"))
		require.NoError(t, err)
		repository, err := backup.Open(t.TempDir(), backup.Options{})
		require.NoError(t, err)
		then := backup.CreateOptions{Keyspaces: []string{"shop"}, Init: true, At: note.Timestamp}
		saved, err := backup.Create(ctx, db, repository, then)
		require.NoError(t, err)
		early := openClient(t, startCluster(t, 1, func(o *Options) { o.supports = version.Cancels - 1 }).nodes())
		_, err = backup.Restore(ctx, early, repository, saved.ID, backup.RestoreOptions{})
		require.ErrorContains(t, err, "the later calls of an app need cluster version 21")
	})
}
