package locustest_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

func TestPermissions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3), locustest.Permissions())
		ks := c.Keyspace(t)
		grant := client.Grant{Permission: client.PermissionWrite, Keyspace: ks.Name(), Prefix: []byte("eu/")}
		alice := c.User(t, "alice", grant).Keyspace(ks.Name())

		_, err := alice.Put(t.Context(), []byte("eu/1"), []byte("v"))
		require.NoError(t, err)
		_, err = alice.Get(t.Context(), []byte("eu/1"))
		require.EqualError(t, err, `locus: permission denied: user "alice" lacks the permission read on prefix "eu/1" of keyspace "test1"; `+
			`an administrator can grant it with: locus grant read -k test1 --prefix eu/1 --to alice`)

		_, err = client.Open(simnet.Context(t), client.Options{Addrs: c.Addrs(), TLSFiles: client.TLSFiles{CA: c.CA()}, Token: client.StaticToken("locus_0")})
		require.ErrorAs(t, err, new(*client.AuthenticationError))
	})
}
