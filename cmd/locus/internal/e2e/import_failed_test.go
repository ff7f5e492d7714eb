//go:build integration

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestFailedImportReportsReplacedRecords: an import that fails at its last record still reports which records it has
// replaced. With --text a table is read once, so its last record is refused when the others are written.
func TestFailedImportReportsReplacedRecords(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		file := filepath.Join(t.TempDir(), "f.csv")
		for _, c := range []struct {
			text string
			flag string
			want string
		}{
			{text: "id,n\na,1\nb,2\n"},
			{"id,n\na,3\nb,4\n,5\n", "--replace", "2 records replaced earlier ones, first a\n"},
			{"id,n\na,6\nc,7\n,8\n", "", "1 record left out whose key a different record had before, first record 1, key a"},
		} {
			require.NoError(t, os.WriteFile(file, []byte(c.text), 0o600))
			args := []string{"import", file, "--key", "id", "--text"}
			if c.flag != "" {
				args = append(args, c.flag)
			}
			a := locus(t, env, args...)
			require.Equal(t, c.want == "", a.code == 0, a.err)
			require.Contains(t, a.err, c.want)
		}
	})
}

// TestImportIntoNoKeyspace: the error names the command that creates the keyspace, unless none can have that name.
func TestImportIntoNoKeyspace(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		file := filepath.Join(t.TempDir(), "a.csv")
		require.NoError(t, os.WriteFile(file, []byte("k,v\na,1\n"), 0o600))
		locus(t, env, "import", file, "--key", "k", "-k", "sales").fails(t, `keyspace "sales" does not exist; "locus keyspace create sales" creates it`)
		require.NotContains(t, locus(t, env, "import", file, "--key", "k", "-k", "a b").err, "creates it")
	})
}
