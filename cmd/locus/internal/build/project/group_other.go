//go:build !unix

package project

import "os/exec"

// runGroup runs a command. This system has no process groups, so the end of its context ends only the command itself.
func runGroup(c *exec.Cmd) error { return c.Run() }
