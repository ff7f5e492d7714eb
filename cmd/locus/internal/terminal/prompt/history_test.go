package prompt

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHistoryIsForItsUserOnly(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state", "locus")
	h := NewHistory(dir)
	require.Empty(t, h.Lines())
	for _, line := range []string{"get a", " put password x", "", "put b 'Zürich'", "two\nlines"} {
		require.NoError(t, h.Add(line))
	}
	require.Equal(t, []string{"get a", "put b 'Zürich'"}, NewHistory(dir).Lines())
	for name, want := range map[string]os.FileMode{dir: 0o700, filepath.Join(dir, "history.1"): 0o600} {
		info, err := os.Stat(name)
		require.NoError(t, err)
		require.Equal(t, want, info.Mode().Perm(), name)
	}
}

// TestHistoryOfSeveralShells: shells that write at the same time lose no line, even when they begin new files, and the
// size of the history is bounded.
func TestHistoryOfSeveralShells(t *testing.T) {
	const shells, lines = 4, 100
	dir := t.TempDir()
	long := strings.Repeat("x", segmentSize/(shells*lines)) // together they fill one file and begin the next
	var running sync.WaitGroup
	for shell := range shells {
		running.Go(func() {
			for i := range lines {
				if err := NewHistory(dir).Add(fmt.Sprintf("%d %d %s", shell, i, long)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	running.Wait()
	got := NewHistory(dir).Lines()
	require.Len(t, got, shells*lines)
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(got))), shells*lines)
	require.FileExists(t, filepath.Join(dir, "history.2"))

	for range 4 * segmentSize / 1000 {
		require.NoError(t, NewHistory(dir).Add(strings.Repeat("y", 1000)))
	}
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, files, 2)
	require.Greater(t, len(NewHistory(dir).Lines()), segmentSize/1001)
}

func TestStateDir(t *testing.T) {
	env := map[string]string{"XDG_STATE_HOME": "/state", "HOME": "/home/a"}
	getenv := func(k string) string { return env[k] }
	require.Equal(t, "/state/locus", StateDir(getenv, "locus"))
	env["XDG_STATE_HOME"] = "relative" // the specification says to ignore relative paths
	require.Contains(t, StateDir(getenv, "locus"), "/home/a/")
	clear(env)
	require.Empty(t, StateDir(getenv, "locus"))
	require.NoError(t, NewHistory("").Add("get a"))
	require.Empty(t, NewHistory("").Lines())
}
