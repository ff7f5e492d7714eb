//go:build integration

package e2e

import (
	"bytes"
	"encoding/json"
	"io"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// TestJSONLog: with --log-format json, all that a node and its libraries print is lines of JSON, also if its directory has
// a name that no line of text could hold, and if it can't start.
func TestJSONLog(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "a \"b\"\n\xffc")
	args := []string{"start", "--insecure", "--listen", "127.0.0.1:0", "--data", data, "--log-format", "json"}
	p := spawn(t, nil, append(args, "--log-level", "debug")...)
	b := p.serves(t)
	locus(t, map[string]string{"LOCUS_ADDR": b.Address}, "put", "key", "value").is(t, "")
	refused := spawn(t, nil, args...) // the directory is in use
	require.Equal(t, cli.StatusFailed, refused.ends(t))
	require.NoError(t, p.Process.Signal(syscall.SIGTERM))
	require.Zero(t, p.ends(t))

	lines := messages(t, p.err.Bytes())
	require.Contains(t, lines, "node started")
	require.Contains(t, lines, "engine") // a line of Badger
	lines = messages(t, refused.err.Bytes())
	require.Len(t, lines, 1)
	require.Contains(t, lines[0], "in use by another process")
}

// messages returns the messages of a log that has nothing but lines of JSON.
func messages(t *testing.T, log []byte) (all []string) {
	t.Helper()
	for d := json.NewDecoder(bytes.NewReader(log)); ; {
		var line struct{ Time, Level, Msg string }
		err := d.Decode(&line)
		if err == io.EOF {
			break
		}
		require.NoError(t, err, "%s", log)
		require.NotEmpty(t, line.Time)
		require.NotEmpty(t, line.Level)
		all = append(all, line.Msg)
	}
	require.Len(t, all, bytes.Count(log, []byte("\n")), "one object a line")
	return all
}
