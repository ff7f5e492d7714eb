//go:build integration

package engine_test

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/engine/enginetest"
)

var powerNames = flag.Bool("engine.names-by-directory", false, "TestBadgerPowerLoss: the sync of a file does not make its name durable")

// mountedDisk is a disk of bench/power. Unlike cutPower it relies on no assumption about Badger: it observes what
// Badger synced, and when.
type mountedDisk struct {
	t     *testing.T
	rng   *rand.Rand
	dir   string
	open  opener
	in    io.Writer
	lines *bufio.Reader
}

// buildPower returns the executable of bench/power. It skips the test if this process can't use FUSE.
func buildPower(t *testing.T) string {
	fuse, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("power loss needs FUSE: %v", err)
	}
	require.NoError(t, fuse.Close())
	if os.Geteuid() != 0 {
		t.Skip("power loss needs root: it mounts a file system")
	}
	const source = "../../bench/power"
	if out, err := exec.Command("go", "-C", source, "mod", "download").CombinedOutput(); err != nil {
		testflag.Missing(t, fmt.Sprintf("the disk's FUSE library (%v: %s)", err, out))
	}
	power := filepath.Join(t.TempDir(), "power")
	out, err := exec.Command("go", "-C", source, "build", "-ldflags=-w", "-o", power).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return power
}

func mountDisk(t *testing.T, power string, seed int64) *mountedDisk {
	t.Helper()
	d := &mountedDisk{t: t, rng: rand.New(rand.NewSource(seed)), dir: t.TempDir()}
	var args []string
	if *powerNames {
		args = append(args, "-names-by-directory")
	}
	cmd := exec.Command(power, append(args, d.dir)...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	d.in, d.lines = in, bufio.NewReader(out)
	t.Cleanup(func() {
		require.NoError(t, in.Close())
		err := cmd.Wait()
		if !t.Skipped() {
			require.NoError(t, err)
		}
	})
	line, err := d.lines.ReadString('\n')
	require.NoError(t, err)
	if strings.Contains(line, unix.EPERM.Error()) {
		t.Skipf("power loss needs the right to mount: %s", line)
	}
	require.Equal(t, "ok\n", line)
	return d
}

func (d *mountedDisk) command(line string) {
	d.t.Helper()
	_, err := io.WriteString(d.in, line+"\n")
	require.NoError(d.t, err)
	said, err := d.lines.ReadString('\n')
	require.NoError(d.t, err)
	require.True(d.t, strings.HasPrefix(said, "ok"), said)
}

func (d *mountedDisk) Synced(engine.Engine) {}

// Crash freezes the disk at some moment. The engine can't be killed without the test process, so it is closed
// afterwards; the disk discards what it writes meanwhile.
func (d *mountedDisk) Crash(e engine.Engine, during func()) engine.Engine {
	done := make(chan struct{})
	go func() {
		defer close(done)
		during()
	}()
	d.writeBack()
	d.command("freeze")
	<-done
	require.NoError(d.t, e.Close())
	if d.rng.Intn(3) == 0 {
		d.command("cut")
	} else {
		d.command(fmt.Sprintf("cut %d", d.rng.Uint32()))
	}
	return d.open(d.t, filepath.Join(d.dir, "engine"))
}

// writeBack lets the kernel write some mapped pages, without a sync: it may do that at any time.
func (d *mountedDisk) writeBack() {
	logs, err := filepath.Glob(filepath.Join(d.dir, "engine", "*.mem"))
	require.NoError(d.t, err)
	for _, name := range logs {
		if d.rng.Intn(3) == 0 {
			continue
		}
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			continue // flushed meanwhile
		}
		from := d.rng.Int63n(4<<20) &^ 4095 * d.rng.Int63n(2)
		const write = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
		_ = unix.SyncFileRange(int(f.Fd()), from, 0, write)
		require.NoError(d.t, f.Close())
	}
}

// TestBadgerPowerLoss is TestBadgerCrashModel on a disk that observes each write and each sync.
func TestBadgerPowerLoss(t *testing.T) {
	power := buildPower(t)
	withAndWithoutBuffer(t, func(t *testing.T, open opener, buffered bool) {
		testPowerLoss(t, mountDisk(t, power, 3), open, buffered)
	})
}

func testPowerLoss(t *testing.T, d *mountedDisk, open opener, buffered bool) {
	d.open = open
	dir := filepath.Join(d.dir, "engine")
	require.NoError(t, os.Mkdir(dir, 0o700))
	e := open(t, dir)
	require.NoError(t, e.Sync())
	root, err := os.Open(d.dir)
	require.NoError(t, err)
	require.NoError(t, root.Sync()) // the engine does not sync the name of its own directory
	require.NoError(t, root.Close())
	last := enginetest.Model(t, e, func(t *testing.T, e engine.Engine) engine.Engine {
		require.NoError(t, e.Close())
		return open(t, dir)
	}, enginetest.ModelOptions{Steps: testflag.Size(500, 2000), LargeValues: true, Crasher: d, TornBatches: buffered})
	require.NoError(t, last.Close())
}

// TestErasePowerLoss: no record is lost or returns, and a finished erasure stays finished.
func TestErasePowerLoss(t *testing.T) {
	d := mountDisk(t, buildPower(t), 1)
	engine.EraseWithPowerLosses(t, d.dir, func() { d.command("freeze") }, func() {
		if d.rng.Intn(2) == 0 {
			d.command("cut")
		} else {
			d.command(fmt.Sprintf("cut %d", d.rng.Uint32()))
		}
	})
}
