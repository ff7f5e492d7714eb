package clustertest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// Disk is a file system that can lose everything that was not synced, and that can be full (bench/power). A separate
// process serves it.
type Disk struct {
	dir   string
	in    io.WriteCloser
	lines *bufio.Reader
}

// NewDisk mounts a disk for the duration of the test. It skips the test if FUSE does not work.
func NewDisk(t testing.TB, args ...string) *Disk {
	t.Helper()
	if f, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0); err != nil {
		t.Skipf("power loss needs FUSE: %v", err)
	} else {
		_ = f.Close()
	}
	if os.Geteuid() != 0 {
		t.Skip("power loss needs root: it mounts a file system")
	}
	d := &Disk{dir: t.TempDir()}
	cmd := exec.Command(buildPower(t), append(args, d.dir)...)
	cmd.Stderr = os.Stderr
	// NB: the process is not killed with the test, because the mount would stay. It ends when its input is closed.
	var err error
	d.in, err = cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	d.lines = bufio.NewReader(out)
	check(t, cmd.Start())
	t.Cleanup(func() {
		_ = d.in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("the disk: %v", err)
		}
	})
	switch _, err := d.answer(); {
	case err != nil && strings.Contains(err.Error(), syscall.EPERM.Error()):
		t.Skipf("power loss needs the right to mount: %v", err)
	case err != nil:
		t.Fatal(err)
	}
	return d
}

// buildPower builds the command bench/power. It is a separate module, which "go build ./..." does not include.
func buildPower(t testing.TB) string {
	t.Helper()
	download := exec.Command("go", "-C", filepath.Join(moduleRoot(t), "bench", "power"), "mod", "download")
	if out, err := download.CombinedOutput(); err != nil {
		testflag.Missing(t, fmt.Sprintf("the disk's FUSE library (%v: %s)", err, out))
	}
	return Program(t, "bench/power")
}

// Dir returns the directory that the disk is mounted at.
func (d *Disk) Dir() string { return d.dir }

// Cut simulates a loss of power that keeps only what was synced. No process may have files open on the disk.
func (d *Disk) Cut() (lost string, err error) { return d.command("cut") }

// CutByChance is Cut, but also keeps a random part of what was not synced.
func (d *Disk) CutByChance(seed uint64) (lost string, err error) {
	return d.command(fmt.Sprintf("cut %d", seed))
}

// SetCapacity sets the capacity of the disk in bytes. Writes beyond it fail with ENOSPC.
func (d *Disk) SetCapacity(bytes int64) error {
	_, err := d.command(fmt.Sprintf("capacity %d", bytes))
	return err
}

// FailSyncs makes all syncs fail with EIO, until it is called with false.
func (d *Disk) FailSyncs(fail bool) error {
	word := "heal-syncs"
	if fail {
		word = "fail-syncs"
	}
	_, err := d.command(word)
	return err
}

func (d *Disk) command(line string) (string, error) {
	if _, err := io.WriteString(d.in, line+"\n"); err != nil {
		return "", fmt.Errorf("clustertest: disk: %w", err)
	}
	return d.answer()
}

func (d *Disk) answer() (string, error) {
	line, err := d.lines.ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("clustertest: disk: %w", err)
	}
	said, ok := strings.CutPrefix(strings.TrimSpace(line), "ok")
	if !ok {
		return "", errors.New("clustertest: disk: " + strings.TrimSpace(line))
	}
	return strings.TrimPrefix(said, ": "), nil
}
