//go:build !linux

package watchdog

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

func executable() (string, error) { return os.Executable() }

// adoptDescendants does nothing, because only Linux lets a process adopt its orphaned descendants.
func adoptDescendants() *syscall.SysProcAttr { return nil }

// childrenByParent lists the processes of the system.
func childrenByParent() map[int][]int {
	children := make(map[int][]int)
	out, _ := exec.Command("ps", "-A", "-o", "pid=", "-o", "ppid=").Output() // reap may take its status first
	for line := range strings.Lines(string(out)) {
		var pid, parent int
		if _, err := fmt.Sscan(line, &pid, &parent); err == nil {
			children[parent] = append(children[parent], pid)
		}
	}
	return children
}
