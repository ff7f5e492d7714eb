package engine

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheTestedReleasesAreThoseOfTheModule(t *testing.T) {
	module, err := os.ReadFile("../../go.mod")
	require.NoError(t, err)
	for path, version := range testedReleases {
		require.Contains(t, string(module), "\t"+path+" "+version+"\n")
	}
}

// Without the refusal, a release that rewords a log message stops all writes, and one that renames a field panics.
func TestUntestedReleasesAreRefused(t *testing.T) {
	t.Cleanup(func() { readBuildInfo = debug.ReadBuildInfo })
	builtWith := func(modules ...*debug.Module) {
		readBuildInfo = func() (*debug.BuildInfo, bool) { return &debug.BuildInfo{Deps: modules}, true }
	}
	for path, tested := range testedReleases {
		for _, module := range []*debug.Module{
			{Path: path, Version: "v9.9.9"},
			{Path: path, Version: tested, Replace: &debug.Module{Path: path, Version: "v9.9.9"}},
			{Path: path, Version: tested, Replace: &debug.Module{Path: "example.com/fork", Version: tested}},
			{Path: path, Version: tested, Replace: &debug.Module{Path: "../patched", Version: "(devel)"}},
		} {
			builtWith(module)
			dir := filepath.Join(t.TempDir(), "engine")
			_, err := OpenBadger(BadgerOptions{Dir: dir})
			require.ErrorContains(t, err, "replace "+path+" => "+path+" "+tested)
			require.NoDirExists(t, dir)
		}

		cured := &debug.Module{Path: path, Version: "v9.9.9", Replace: &debug.Module{Path: path, Version: tested}}
		builtWith(cured, &debug.Module{Path: "example.com/other", Version: "v1.0.0"})
		require.NoError(t, CheckDependencies())
	}
}
