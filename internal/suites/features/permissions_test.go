package features

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// TestPermissions checks that a user can do only what its current grants allow, and that the audit log records a
// refusal. The suite permissions tests every kind of request.
func TestPermissions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, auditLog := t.Context(), filepath.Join(t.TempDir(), "audit")
		c := locustest.New(t, locustest.Permissions(), locustest.Configure(func(_ int, o *server.Options) { o.AuditLog = auditLog }))
		read := client.Grant{Permission: client.PermissionRead, Keyspace: "default", Prefix: []byte("ann/")}
		write := client.Grant{Permission: client.PermissionWrite, Keyspace: "default", Prefix: []byte("ann/")}
		ann := c.User(t, "ann", read, write)
		ks, key := ann.Keyspace("default"), []byte("ann/note")

		_, err := ks.Put(ctx, key, []byte("first"))
		require.NoError(t, err)
		_, err = ks.Get(ctx, []byte("bob/note"))
		require.ErrorIs(t, err, client.ErrPermission)
		require.ErrorIs(t, ann.CreateKeyspace(ctx, "mine", client.KeyspaceOptions{}), client.ErrPermission)

		_, err = c.DB.Auth().Revoke(ctx, "ann", write)
		require.NoError(t, err)
		_, err = ks.Put(ctx, key, []byte("second"))
		require.ErrorIs(t, err, client.ErrPermission)
		item, err := ks.Get(ctx, key)
		require.NoError(t, err)
		require.Equal(t, "first", string(item.Value))

		_, err = c.DB.Auth().RemoveUser(ctx, "ann")
		require.NoError(t, err)
		_, err = ks.Get(ctx, key)
		require.ErrorIs(t, err, client.ErrPermission)

		require.NoError(t, c.Nodes[0].Stop(ctx))
		events, err := os.ReadFile(auditLog)
		require.NoError(t, err)
		require.Regexp(t, `"user":"ann".*"action":"write".*"outcome":"refused"`, string(events))
	})
}
