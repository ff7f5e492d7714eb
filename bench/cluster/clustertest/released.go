package clustertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// Release is a release whose nodes and clients must work together with those of this tree. Building one takes minutes,
// so its methods skip the test unless it is the newest release, or LOCUS_ALL_RELEASES is 1.
type Release struct {
	Commit  string
	Version uint32 // the highest cluster version that it supports
}

// Releases returns all releases, oldest first. Each also has a heading in the changelog.
func Releases() []Release {
	return []Release{{"7b1e193", 1}, {"8f724f84", 6}, {"4295ca58", 11}, {"dd860307", 15}, {"fd907e0f", 20}}
}

// Released returns the path of the locus binary of the first release.
func Released(t testing.TB) string {
	t.Helper()
	return Releases()[0].Binary(t)
}

// RoomyDir returns a temporary directory for the data of a cluster with nodes of the first release. The placement driver
// of that release gives no replica to a node with less than 5% of its disk free, whatever the flags say. If the disk is
// about that full, the directory is in memory; without such a place, the test is skipped.
func RoomyDir(t testing.TB) string {
	t.Helper()
	const margin = 4 << 30 // for what this test and those beside it write
	for _, parent := range []string{os.TempDir(), "/dev/shm"} {
		var fs syscall.Statfs_t
		if syscall.Statfs(parent, &fs) != nil || fs.Bavail < fs.Blocks/20+margin/uint64(fs.Bsize) {
			continue
		}
		dir, err := os.MkdirTemp(parent, "locus-data-")
		check(t, err)
		t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
		return dir
	}
	t.Skip("nodes of the first release need a disk with 5% and 4 GiB free")
	return ""
}

// Binary returns the path of the release's locus binary. It is built once from the repository's history, and kept in
// the user's cache directory. If the history is missing, as in a shallow clone, the test is skipped.
func (r Release) Binary(t testing.TB) (path string) {
	t.Helper()
	r.skipIfOld(t)
	err := withCached("locus-"+r.Commit, func(cached string) {
		path = cached
		if _, err := os.Stat(path); err == nil {
			return
		}
		buildReleased(t, filepath.Join(r.Unpack(t), "cmd", "locus"), path+".new")
		check(t, os.Rename(path+".new", path))
	})
	if err != nil {
		t.Skipf("there is no place for the released binary: %v", err)
	}
	return path
}

// Program is the function Program with the packages of the release. It builds the command on each call.
func (r Release) Program(t testing.TB, command string) string {
	t.Helper()
	dir := filepath.Join(r.Unpack(t), "program")
	check(t, os.CopyFS(dir, os.DirFS(filepath.Join(moduleRoot(t), command))))
	path := filepath.Join(dir, filepath.Base(command))
	buildReleased(t, dir, path)
	return path
}

// Unpack returns a temporary directory with the sources of the release.
func (r Release) Unpack(t testing.TB) string {
	t.Helper()
	r.skipIfOld(t)
	sources := t.TempDir()
	archive := filepath.Join(sources, "sources.tar")
	if out, err := exec.Command("git", "-C", moduleRoot(t), "archive", "-o", archive, r.Commit).CombinedOutput(); err != nil {
		t.Skipf("the released commit %s is not in this clone: %v\n%s", r.Commit, err, out)
	}
	if out, err := exec.Command("tar", "-xf", archive, "-C", sources).CombinedOutput(); err != nil {
		t.Fatalf("unpacking the released sources: %v\n%s", err, out)
	}
	return sources
}

func (r Release) skipIfOld(t testing.TB) {
	t.Helper()
	all := Releases()
	if r != all[len(all)-1] && os.Getenv("LOCUS_ALL_RELEASES") != "1" {
		t.Skipf("%s is not the newest release; set LOCUS_ALL_RELEASES=1 to test it", r.Commit)
	}
}

// buildReleased compiles a release's own packages without inlining, which takes 60% of the time. Its dependencies keep
// the default flags, and so share the build cache with this tree.
func buildReleased(t testing.TB, dir, executable string) {
	t.Helper()
	build(t, dir, executable, "-buildvcs=false", "-gcflags=github.com/locuskv/locus/...=-l -dwarf=false")
}
