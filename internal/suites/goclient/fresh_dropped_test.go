//go:build integration

package goclient

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// The clocks of a dropped keyspace's ranges say nothing about the writes to a new keyspace with its name.
func TestFreshNoticesADrop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), locustest.New(t, locustest.Permissions())
		require.NoError(t, c.DB.CreateKeyspace(ctx, "shop", client.KeyspaceOptions{}))
		ks := c.User(t, "ann", client.Grant{Permission: client.PermissionAdmin, Keyspace: client.AllKeyspaces}).Keyspace("shop")
		_, err := ks.Fresh(ctx, ks.All())
		require.NoError(t, err)
		require.NoError(t, c.DB.DropKeyspace(ctx, "shop"))
		_, err = ks.Fresh(ctx, ks.All())
		require.ErrorAs(t, err, new(*client.KeyspaceNotFoundError))
	})
}
