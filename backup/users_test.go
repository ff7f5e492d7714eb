//go:build integration

package backup

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

func TestUsers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := locustest.New(t, locustest.Permissions())
		repo := openDir(t)
		require.NoError(t, c.DB.CreateKeyspace(ctx, "orders", client.KeyspaceOptions{}))
		fill(t, c.DB.Keyspace("orders"), 20)
		module, err := os.ReadFile("../examples/guests/c/square.wasm")
		require.NoError(t, err)
		_, err = c.DB.RegisterFunction(ctx, "square", module)
		require.NoError(t, err)
		grants := []client.Grant{
			{Permission: client.PermissionRead, Keyspace: "orders"},
			{Permission: client.PermissionExecute, Keyspace: "*", Function: "any", Prefix: []byte{0xff}},
			{Permission: client.PermissionExecute, Keyspace: "orders", Function: "empty", Exact: true, Argument: []byte{}},
		}
		reader, limits := c.User(t, "reader", grants...), client.UserLimits{RequestsPerSecond: 5000, FuelPerSecond: 7}
		_, err = c.DB.Auth().SetLimits(ctx, "reader", limits)
		require.NoError(t, err)

		_, err = Create(ctx, reader, repo, CreateOptions{Keyspaces: []string{"orders"}, Users: true})
		require.ErrorIs(t, err, client.ErrPermission)
		partial, err := Create(ctx, reader, repo, CreateOptions{Keyspaces: []string{"orders"}})
		require.NoError(t, err)
		require.EqualValues(t, 20, partial.Records)
		require.Len(t, partial.Omitted, 3)
		require.Contains(t, partial.Omitted[0].String(), "function square: ")
		require.Equal(t, "jobs", partial.Omitted[1].Kind)
		full, err := Create(ctx, c.DB, repo, CreateOptions{Users: true})
		require.NoError(t, err)
		require.True(t, full.Users)
		require.Empty(t, full.Omitted)

		other := startCluster(t, 1)
		_, err = Restore(ctx, other, repo, partial.ID, RestoreOptions{Users: true})
		require.ErrorContains(t, err, "has no users")
		done, err := Restore(ctx, other, repo, full.ID, RestoreOptions{})
		require.NoError(t, err, "the refused restore has written nothing")
		require.Equal(t, "users", done.Omitted[0].Kind)
		p, err := other.Auth().Policy(ctx)
		require.NoError(t, err)
		require.Empty(t, p.Users)

		done, err = Restore(ctx, other, repo, full.ID, RestoreOptions{Users: true, Replace: true})
		require.NoError(t, err)
		require.Equal(t, []string{"reader", locustest.Admin}, done.Users)
		p, err = other.Auth().Policy(ctx)
		require.NoError(t, err)
		require.False(t, p.Enabled)
		require.Equal(t, client.User{Name: "reader", Grants: grants, Limits: limits}, p.Users[0], "without its token")
	})
}
