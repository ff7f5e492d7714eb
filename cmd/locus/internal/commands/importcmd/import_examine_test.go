package importcmd

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// TestInterruptionWhileAFileIsClosed: an interruption that comes while an import closes its file does not look for the
// file any more.
func TestInterruptionWhileAFileIsClosed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.csv")
	require.NoError(t, os.WriteFile(file, []byte("k,v\na,1\n"), 0o600))
	s := &cli.Env{Streams: cli.Streams{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard, Getenv: os.Getenv}}
	for range 2000 {
		l, err := newLoad(s, []string{file}, importOptions{key: "k"})
		require.NoError(t, err)
		l.progress = s.Progress()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		f := &examined{name: file, watch: watch{reporter: l.progress}}
		require.NoError(t, f.examine(ctx, s, l))
		f.close()
	}
}
