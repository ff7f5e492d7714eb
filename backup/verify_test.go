//go:build integration

package backup

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// filesOf returns the files of a repository, by their kind.
func filesOf(t *testing.T, r *Repository) map[string]string {
	t.Helper()
	files := make(map[string]string)
	require.NoError(t, filepath.WalkDir(r.name, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			kind := filepath.Base(path)
			if parent := filepath.Base(filepath.Dir(path)); parent == dataFolder || parent == partFolder || parent == functionFolder {
				kind = parent
			}
			files[kind] = path
		}
		return err
	}))
	return files
}

// TestDamageIsFound: a bit that flips in a file, a file that is cut or missing, or one in the place of another, is found by
// Verify, and the error names the file.
func TestDamageIsFound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		module, err := os.ReadFile("../examples/guests/c/square.wasm")
		require.NoError(t, err)
		_, err = db.RegisterFunction(t.Context(), "square", module)
		require.NoError(t, err)
		require.NoError(t, db.CreateKeyspace(t.Context(), "two", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("k5")}}))
		fill(t, db.Keyspace("two"), 100)
		info, err := Create(t.Context(), db, r, CreateOptions{})
		require.NoError(t, err)
		require.Equal(t, 1, info.Functions)
		files := filesOf(t, r)
		for _, kind := range []string{planName, manifestName, dataFolder, functionFolder} {
			name := files[kind]
			whole, err := os.ReadFile(name)
			require.NoError(t, err)
			verify := func(what string, change func() error) {
				require.NoError(t, change())
				_, err := r.Verify(t.Context(), info.ID, VerifyOptions{})
				wrong := (*FileError)(nil)
				require.ErrorAs(t, err, &wrong, "%s: %s", kind, what)
				require.Equal(t, name, wrong.File)
				require.NoError(t, os.WriteFile(name, whole, 0o600))
			}
			for _, at := range []int{0, 10, sumAt, headerLen, len(whole) - 1} {
				verify("a bit", func() error {
					damaged := append([]byte{}, whole...)
					damaged[at] ^= 4
					return os.WriteFile(name, damaged, 0o600)
				})
			}
			verify("cut", func() error { return os.Truncate(name, int64(len(whole)/2)) })
			verify("empty", func() error { return os.Truncate(name, 0) })
			verify("longer", func() error { return os.WriteFile(name, append(whole, 0), 0o600) })
			verify("another", func() error { return os.WriteFile(name, r.codec.encode(nil, dataFile, "a", []byte("content")), 0o600) })
			if kind == dataFolder { // a whole file, with as many records of the same size
				verify("others' records", func() error {
					inside := strings.TrimPrefix(filepath.ToSlash(name), filepath.ToSlash(r.name)+"/")
					content, err := r.codec.decode(dataFile, inside, whole, maxFileData)
					require.NoError(t, err)
					changed := bytes.Replace(content, []byte("value 9"), []byte("value 8"), 1)
					require.NotEqual(t, content, changed)
					return os.WriteFile(name, r.codec.encode(nil, dataFile, inside, changed), 0o600)
				})
			}
			if kind == dataFolder || kind == functionFolder {
				verify("missing", func() error { return os.Remove(name) })
			}
		}
		_, err = r.Verify(t.Context(), info.ID, VerifyOptions{})
		require.NoError(t, err)
		ended, end := context.WithCancel(t.Context())
		end()
		_, err = r.Verify(ended, info.ID, VerifyOptions{})
		require.ErrorIs(t, err, context.Canceled)
	})
}
