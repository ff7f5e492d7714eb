package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/importcmd"
	"github.com/locuskv/locus/cmd/locus/internal/files/exporter"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestExportIsOfOneTimestamp: the file has what a scan finds at the timestamp that the command reports, though the
// keyspace is written to meanwhile.
func TestExportIsOfOneTimestamp(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "keyspace", "create", "busy", "--split-at", "m")
		writing, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{env["LOCUS_ADDR"]}})
		require.NoError(t, err)
		defer db.Close()
		write := func(i int) (err error) {
			for _, key := range []string{"a", "z", fmt.Sprint("b", i%100), fmt.Sprint("y", i%100)} {
				_, failed := db.Keyspace("busy").Put(t.Context(), []byte(key), fmt.Append(nil, i))
				err = errors.Join(err, failed)
			}
			return err
		}
		require.NoError(t, write(0))
		go func() {
			var err error
			for i := 1; writing.Err() == nil && err == nil; i++ {
				err = write(i)
			}
			ended <- err
		}()
		for i := range 10 {
			file := filepath.Join(t.TempDir(), "f")
			var sum importcmd.ExportedJSON
			got := locus(t, env, "export", file, "-k", "busy", "-o", "json")
			require.NoError(t, json.Unmarshal([]byte(got.out), &sum), got.err)
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Equal(t, int(sum.Records), strings.Count(string(text), "\n"))
			locus(t, env, "scan", "-k", "busy", "-o", "json", "--consistency", "snapshot="+sum.Timestamp).is(t, string(text))
			require.Positive(t, sum.Records, i)
		}
		stop()
		require.NoError(t, <-ended)
	})
}

// TestExportToStandardOutput: the records are alone there, and the summary is on the error stream.
func TestExportToStandardOutput(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for _, key := range []string{"a/1", "a/2", "b"} {
			locus(t, env, "put", key, "value of "+key).is(t, "")
		}
		got := locus(t, env, "export", "-", "--prefix", "a/")
		require.Equal(t, locus(t, env, "scan", "--prefix", "a/", "-o", "json").out, got.out)
		require.Regexp(t, `^exported 2 records \(30 B\) of default at timestamp \d+\.\d{5} in [\d.]+ .?s: [\d,]+/s\n$`, got.err)
		got = locus(t, env, "export", "-", "--start", "b", "-o", "json")
		require.Equal(t, locus(t, env, "get", "b", "-o", "json").out, got.out)
		var sum importcmd.ExportedJSON
		require.NoError(t, json.Unmarshal([]byte(got.err), &sum))
		require.EqualValues(t, 1, sum.Records)
	})
}

// TestInterruptedExport: no file is left that could be taken for an export, and the user is told.
func TestInterruptedExport(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "put", "a", "1").is(t, "")
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{env["LOCUS_ADDR"]}})
		require.NoError(t, err)
		defer db.Close()
		ks, dir := db.Keyspace("default"), t.TempDir()
		name := filepath.Join(dir, "f")

		ctx, interrupt := context.WithCancel(t.Context())
		_, err = exporter.Run(ctx, ks, ks.All(), 0, new(cli.SpanFlags).Selects(), exporter.JSONLines, func() (*exporter.File, error) {
			defer interrupt()
			return exporter.Create(name, false)
		}, nil)
		incomplete := (*exporter.IncompleteError)(nil)
		require.ErrorAs(t, err, &incomplete)
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, name+" was not written", incomplete.What())
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, left)

		ctx, interrupt = context.WithCancel(t.Context())
		var out strings.Builder
		_, err = exporter.Run(ctx, ks, ks.All(), 0, new(cli.SpanFlags).Selects(), exporter.JSONLines, func() (*exporter.File, error) {
			defer interrupt()
			return exporter.Stream(&out), nil
		}, nil)
		require.ErrorContains(t, err, "the export is incomplete")
		require.Equal(t, "{\"incomplete\":\"it was interrupted\"}\n", out.String())

		locus(t, env, "export", name, "-k", "none").fails(t, `keyspace "none" does not exist`)
		left, err = os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}

// An export that fails before its first record fails the import behind it. That succeeded without records, and the script
// went on to replace the real keyspace by the empty one.
func TestExportThatFailsAtOnce(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		failed := locus(t, env, "export", "-", "-k", "misspelt")
		require.NotZero(t, failed.code)
		require.NotZero(t, locusWith(t, failed.out, env, "import", "-").code)
	})
}
