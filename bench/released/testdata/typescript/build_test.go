// Package jsbuild is completed by TestReleasedTypeScript with the tests of a release's package of that name. This file
// gives them a Build that calls the release's binary, which contains its SDK.
package jsbuild

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

var builder = flag.String("builder", "", "the locus binary of the release")

type Options struct {
	CacheDir string
	Log      io.Writer
}

type Built struct {
	Module []byte
	Inputs []string
}

func Build(ctx context.Context, entry string, _ Options) (Built, error) {
	file := filepath.Join(filepath.Dir(entry), "module.wasm")
	if out, err := exec.CommandContext(ctx, *builder, "fn", "build", entry, "--to", file).CombinedOutput(); err != nil {
		return Built{}, fmt.Errorf("%w: %s", err, out)
	}
	module, err := os.ReadFile(file)
	sources, _ := filepath.Glob("testdata/*.ts") // the command does not tell its inputs
	return Built{module, append(sources, "testdata/settings.json")}, err
}

// This replaces the release's own run of the test, whose view can exceed its time limit on a busy machine.
func TestLargeRecordsInFakeTime(t *testing.T) { synctest.Test(t, TestScansOfLargeRecords) }

// The release's tests use the sandbox without a node.
func TestOnANode(t *testing.T) {
	module := testModule(t)
	synctest.Test(t, func(t *testing.T) {
		db := locustest.New(t).DB
		_, err := db.RegisterFunction(t.Context(), "bump", module)
		require.NoError(t, err)
		for _, want := range []int{2, 4} {
			n, err := client.NewFunc[int, int]("bump").Call(t.Context(), db.Keyspace("default").Key([]byte("k")), 2)
			require.NoError(t, err)
			require.Equal(t, want, n)
		}
	})
}
