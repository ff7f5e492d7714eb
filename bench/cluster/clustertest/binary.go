package clustertest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/udf/guestcache"
)

// binaries tracks the executables that this process has built.
var binaries = struct {
	sync.Mutex
	built map[string]string // paths, by command and build flags
	dirs  []string          // removed by Main
}{built: map[string]string{}}

// Binary returns the path of a locus binary. Each combination of "go build" flags is built once per test process. The
// binary without flags is shared by all test processes, and rebuilt only if the sources have changed. Without a go tool
// the test is skipped. REQUIRES: the TestMain of the test binary calls Main.
func Binary(t testing.TB, flags ...string) string {
	t.Helper()
	return Program(t, "cmd/locus", flags...)
}

// Program returns the executable of the command in a directory of the repository, and builds it on the first call.
func Program(t testing.TB, command string, flags ...string) string {
	t.Helper()
	binaries.Lock()
	defer binaries.Unlock()
	key, name := fmt.Sprint(command, flags), filepath.Base(command)
	if path := binaries.built[key]; path != "" {
		return path
	}
	source := filepath.Join(moduleRoot(t), command)
	dir, err := os.MkdirTemp("", "locus-bin-")
	check(t, err)
	binaries.dirs = append(binaries.dirs, dir)
	path := filepath.Join(dir, name)
	// The go tool does not link a cached executable again if it is up to date. Tests run a copy, because another checkout
	// may replace it.
	if len(flags) > 0 || withCached(name, func(cached string) {
		build(t, source, cached)
		content, err := os.ReadFile(cached)
		check(t, err)
		// A process that was forked during the write would keep the file open, and executing it would fail with ETXTBSY.
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
		check(t, os.WriteFile(path, content, 0o700))
	}) != nil {
		build(t, source, path, flags...)
	}
	binaries.built[key] = path
	return path
}

// build compiles the command in a directory. It omits DWARF, which is slow to link and not needed for stack traces.
func build(t testing.TB, dir, executable string, flags ...string) {
	t.Helper()
	args := append([]string{"build", "-C", dir, "-ldflags=-w", "-o", executable}, flags...)
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// withCached calls use with the path of a file in the user's cache directory, while no other process uses that file.
func withCached(name string, use func(path string)) error {
	base, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	path := filepath.Join(base, "locus-test-binary", name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	lock, err := lockFile(filepath.Join(filepath.Dir(path), "lock"+strings.TrimPrefix(name, "locus")))
	if err != nil {
		return err
	}
	defer lock.Close()
	use(path)
	return nil
}

// lockFile waits until no other process holds the lock.
func lockFile(path string) (io.Closer, error) {
	for {
		lock, err := vfs.OS().Lock(path)
		if !errors.Is(err, vfs.ErrLocked) {
			return lock, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// moduleRoot returns the directory of the module's sources.
func moduleRoot(t testing.TB) string {
	t.Helper()
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/locuskv/locus").Output()
	if err != nil {
		t.Skipf("the go tool does not find the module: %v", err)
	}
	return strings.TrimSpace(string(root))
}

// Main runs the tests of a package and returns the exit status. The nodes of the tests share a cache of compiled
// guests. Main removes the binaries that the tests have built.
func Main(m *testing.M) int {
	guestcache.Share()
	status := m.Run()
	binaries.Lock()
	defer binaries.Unlock()
	for _, dir := range binaries.dirs {
		if err := os.RemoveAll(dir); err != nil && status == 0 {
			status = 1
		}
	}
	return status
}
