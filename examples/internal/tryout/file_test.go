//go:build integration

package tryout

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestReadText(t *testing.T) {
	for name, content := range map[string]string{
		"plain":           "a\né\n",
		"CRLF":            "a\r\né\r\n",
		"CR":              "a\ré\r",
		"byte order mark": "\xef\xbb\xbfa\né\n",
		"UTF-16":          "\xff\xfea\x00\n\x00\xe9\x00\n\x00",
	} {
		require.Equal(t, "a\né\n", readText(write(t, content)), name)
	}
}

func TestFailuresNameTheirCause(t *testing.T) {
	Run(func(ctx context.Context, db *client.DB) {
		lines := func(keyspace, file string) { Lines(ctx, db, keyspace, file) }
		table := func(keyspace, file string) { CSV(ctx, db, keyspace, file, "delay:number") }
		for _, c := range []struct {
			name    string
			load    func(keyspace, file string)
			content string
			want    string
		}{
			{"empty", lines, "\r\n", "is empty"},
			{"latin", lines, "a\ncaf\xe9\n", "line 2: this is not text in UTF-8"},
			{"long", lines, "\n" + strings.Repeat("a", client.MaxValueLen+1), "line 2: the line has"},
			{"gzip", lines, "\x1f\x8b\x08", "unexpected EOF"},
			{"semicolons", table, "origin;delay\nLAS;3\n", `has no column "delay"`},
			{"text", table, "delay\n3\nNA\n", `line 3: delay "NA" is not a number`},
		} {
			require.ErrorContains(t, failureOf(func() { c.load(c.name, write(t, c.content)) }), c.want, c.name)
		}
	})
}

func write(t *testing.T, content string) string {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
	return file
}

func failureOf(f func()) (err error) {
	defer func() { err, _ = recover().(error) }()
	f()
	return nil
}
