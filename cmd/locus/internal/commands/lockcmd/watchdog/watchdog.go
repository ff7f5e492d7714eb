// Package watchdog runs a command for as long as its caller keeps extending a deadline.
//
//	caller ──orders──▶ watchdog ──▶ command ──▶ its descendants
//
// The watchdog is another process of the same program, so it stops the command and its descendants even if the caller
// has been killed or suspended. All of them stay in the caller's process group, so the terminal, job control and
// pipelines work as they do for any command.
package watchdog

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// processName is the argument 0 that makes the program act as a watchdog. It must not match "pkill -f locus", because
// the watchdog takes a signal that it receives for one that the command has received too.
const processName = "lock-watchdog"

// order is a message to the watchdog. One without a signal replaces the deadline.
type order struct {
	Signal syscall.Signal
	RunFor time.Duration
}

// Process is a command under a watchdog.
type Process struct {
	watchdog *exec.Cmd
	pipe     *os.File
}

// Start runs a command, of which it uses the arguments, the environment and the streams. After runFor, unless Extend is
// called, the command and its descendants get SIGTERM, and after killAfter SIGKILL. The caller must call Wait.
func Start(command *exec.Cmd, runFor, killAfter time.Duration) (*Process, error) {
	self, err := executable()
	if err != nil {
		return nil, err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	p := &Process{pipe: w, watchdog: &exec.Cmd{
		Path: self, Args: append([]string{processName, strconv.Itoa(int(r.Fd())), killAfter.String()}, command.Args...),
		Env: command.Env, Stdin: command.Stdin, Stdout: command.Stdout, Stderr: command.Stderr, WaitDelay: time.Second,
	}}
	p.Extend(runFor)
	// Cmd.ExtraFiles would replace descriptor 3, which the user may have opened for the command.
	if _, err = unix.FcntlInt(r.Fd(), unix.F_SETFD, 0); err == nil {
		err = p.watchdog.Start()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("starting the watchdog of the command: %w", err), w.Close())
	}
	return p, nil
}

// Extend lets the command run for d from now. If d is not positive, the command is stopped.
func (p *Process) Extend(d time.Duration) { p.send(order{RunFor: d}) }

// Signal passes on a signal that the caller has received. The command alone gets it, unless it was sent to the process
// group and has reached the command that way.
func (p *Process) Signal(s syscall.Signal) { p.send(order{Signal: s}) }

func (p *Process) send(o order) { _ = json.NewEncoder(p.pipe).Encode(o) } // the watchdog may have exited

// Wait returns the command's exit status, as a shell would report it. If the command was interrupted or stopped, its
// descendants have ended too. Otherwise they are left alone.
func (p *Process) Wait() (status int, err error) {
	defer p.pipe.Close()
	err = p.watchdog.Wait()
	if p.watchdog.ProcessState == nil {
		return 0, err
	}
	return shellStatus(p.watchdog.ProcessState.Sys().(syscall.WaitStatus)), nil
}

func shellStatus(s syscall.WaitStatus) int {
	if s.Signaled() {
		return 128 + int(s.Signal())
	}
	return s.ExitStatus()
}
