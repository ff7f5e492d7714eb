package watchdog

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// executable returns a path that names this program even if its file has been replaced.
func executable() (string, error) { return "/proc/self/exe", nil }

// adoptDescendants makes this process the parent of its orphaned descendants, so that none escapes. It returns the
// attributes of the command, which is killed if the watchdog is.
func adoptDescendants() *syscall.SysProcAttr {
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) // if a sandbox refuses it, only orphans escape
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// childrenByParent lists the processes of the system.
func childrenByParent() map[int][]int {
	children := make(map[int][]int)
	entries, _ := os.ReadDir("/proc") // this program was started through it
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat") // empty if the process has gone
		var state string
		var parent int
		if _, err := fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &state, &parent); err == nil {
			children[parent] = append(children[parent], pid)
		}
	}
	return children
}
