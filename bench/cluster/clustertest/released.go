package clustertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// The nodes, clients and functions of the newest release must work together with those of this tree. Of earlier
// releases, only the data is tested.
const (
	ReleasedCommit = "c1aa586b"
	// ReleasedVersion is the highest cluster version that the release supports.
	ReleasedVersion = 21
)

// Released returns the path of the newest release's locus binary. It is built once from the repository's history, and
// kept in the user's cache directory. If the history is missing, as in a shallow clone, the test is skipped.
func Released(t testing.TB) (path string) {
	t.Helper()
	err := withCached("locus-"+ReleasedCommit, func(cached string) {
		path = cached
		if _, err := os.Stat(path); err == nil {
			return
		}

		// Without inlining, the release's own packages compile in 60% of the time. Its dependencies keep the default
		// flags, and so share the build cache with this tree.
		dir := filepath.Join(ReleasedSources(t), "cmd", "locus")
		build(t, dir, path+".new", "-buildvcs=false", "-gcflags=github.com/locuskv/locus/...=-l -dwarf=false")
		check(t, os.Rename(path+".new", path))
	})
	if err != nil {
		t.Skipf("there is no place for the released binary: %v", err)
	}
	return path
}

// ReleasedSources returns a temporary directory with the sources of the newest release.
func ReleasedSources(t testing.TB) string {
	t.Helper()
	sources := t.TempDir()
	archive := filepath.Join(sources, "sources.tar")
	if out, err := exec.Command("git", "-C", moduleRoot(t), "archive", "-o", archive, ReleasedCommit).CombinedOutput(); err != nil {
		t.Skipf("the released commit %s is not in this clone: %v\n%s", ReleasedCommit, err, out)
	}
	if out, err := exec.Command("tar", "-xf", archive, "-C", sources).CombinedOutput(); err != nil {
		t.Fatalf("unpacking the released sources: %v\n%s", err, out)
	}
	return sources
}
