//go:build unix

package project

import (
	"os/exec"
	"syscall"
)

// runGroup runs a command in a process group of its own. When the command's context ends, the group is interrupted as by
// Ctrl-C. What is left of the group after the command has ended is killed.
func runGroup(c *exec.Cmd) error {
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGINT) }
	if err := c.Start(); err != nil {
		return err
	}
	err := c.Wait()
	_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL) // it fails if nothing is left
	return err
}
