//go:build unix

package lockcmd

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

var forwarded = []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2}

// process is a running command. It has its own process group, so that signals also reach its children, unless it reads
// from the terminal, which only the foreground group may do.
type process struct {
	target   int // for kill(2): the process, or its negated group
	watchdog *exec.Cmd
	lifeline io.WriteCloser
}

// watchdogScript reads a target, and kills it if the input ends without a second line, as it does when locus is killed.
const watchdogScript = `read target && { read done || kill -s KILL -- "$target"; }`

func start(command *exec.Cmd) (_ *process, err error) {
	p := &process{watchdog: exec.Command("/bin/sh", "-c", watchdogScript)}
	p.watchdog.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if p.lifeline, err = p.watchdog.StdinPipe(); err == nil {
		err = p.watchdog.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("starting the watchdog of the command: %w", err)
	}
	grouped := !isTerminal(command.Stdin)
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: grouped}
	if err := command.Start(); err != nil {
		_ = p.lifeline.Close()
		_ = p.watchdog.Wait() // it fails because it has no target
		return nil, err
	}
	if p.target = command.Process.Pid; grouped {
		p.target = -p.target
	}
	fmt.Fprintln(p.lifeline, p.target)
	return p, nil
}

func isTerminal(in io.Reader) bool {
	f, ok := in.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
	return err == nil
}

func (p *process) forward(s os.Signal) {
	if p.target > 0 && (s == syscall.SIGINT || s == syscall.SIGQUIT) {
		return // the terminal has sent it to the command too
	}
	p.signal(s.(syscall.Signal))
}

func (p *process) terminate() { p.signal(syscall.SIGTERM) }
func (p *process) kill()      { p.signal(syscall.SIGKILL) }

func (p *process) signal(s syscall.Signal) { _ = syscall.Kill(p.target, s) } // it may have exited

// close kills what is left of the command's group, which must not run without the lock, and dismisses the watchdog.
func (p *process) close() {
	if p.target < 0 {
		p.kill()
	}
	fmt.Fprintln(p.lifeline)
	_ = p.watchdog.Wait() // its status says nothing about the command
}

// exitStatus returns the status that a shell would report.
func exitStatus(exit *exec.ExitError) int {
	if s, ok := exit.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		return 128 + int(s.Signal())
	}
	return exit.ExitCode()
}
