package clustertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Release is a release whose nodes and clients must work together with those of this tree.
type Release struct {
	Commit  string
	Version uint32 // the highest cluster version that it supports
}

// Releases returns all releases, oldest first.
func Releases() []Release { return []Release{{"7b1e193", 1}, {"8f724f84", 6}} }

// Released returns the path of the locus binary of the first release.
func Released(t testing.TB) string {
	t.Helper()
	return Releases()[0].Binary(t)
}

// Binary returns the path of the release's locus binary. It is built once from the repository's history, and kept in
// the user's cache directory. If the history is missing, as in a shallow clone, the test is skipped.
func (r Release) Binary(t testing.TB) string {
	t.Helper()
	goTool, err := exec.LookPath("go")
	if err != nil {
		t.Skip("the go tool is not in PATH, so the released binary can't be built")
	}
	base, err := os.UserCacheDir()
	if err != nil {
		t.Skipf("there is no place for the released binary: %v", err)
	}
	dir := filepath.Join(base, "locus-test-binary")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Skipf("there is no place for the released binary: %v", err)
	}
	lock, err := lockFile(filepath.Join(dir, "lock-"+r.Commit))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	path := filepath.Join(dir, "locus-"+r.Commit)
	if _, err := os.Stat(path); err == nil {
		return path
	}
	sources := t.TempDir()
	archive := filepath.Join(sources, "sources.tar")
	git := exec.Command("git", "archive", "-o", archive, r.Commit)
	git.Dir = moduleRoot(t)
	if out, err := git.CombinedOutput(); err != nil {
		t.Skipf("the released commit %s is not in this clone: %v\n%s", r.Commit, err, out)
	}
	if out, err := exec.Command("tar", "-xf", archive, "-C", sources).CombinedOutput(); err != nil {
		t.Fatalf("unpacking the released sources: %v\n%s", err, out)
	}
	build := exec.Command(goTool, "build", "-buildvcs=false", "-o", path+".new", "./cmd/locus")
	build.Dir = sources
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building the released binary: %v\n%s", err, out)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
	return path
}
