//go:build integration

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

func TestProtectedKeyspace(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := locustest.New(t)
		env := map[string]string{"LOCUS_ADDR": c.Addrs()[0]}
		require.Contains(t, locus(t, env, "keyspace", "create", "box", "--group-elements", "1").out, "up to tuple element 1")
		require.NoError(t, c.DB.AlterKeyspace(t.Context(), "box", client.KeyspaceChange{Protected: new(true)}))
		require.Contains(t, locus(t, env, "keyspace", "list").out, "box (protected)")

		file := filepath.Join(t.TempDir(), "f.csv")
		require.NoError(t, os.WriteFile(file, []byte("id\n1\n"), 0o600))
		refused := locus(t, env, "import", file, "-k", "box", "--key", "id")
		require.NotZero(t, refused.code)
		require.Equal(t, `locus: keyspace "box" belongs to a protected table: use locus table import`+"\n", refused.err)
	})
}
