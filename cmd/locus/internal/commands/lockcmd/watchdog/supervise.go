package watchdog

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/locuskv/locus/internal/base/boottime"
)

// statusCannotRun is the exit status of shells for a command that could not be started.
const statusCannotRun = 126

// clockInterval is how often the watchdog reads the clock, because Go's timers stop while the machine is suspended.
const clockInterval = 20 * time.Millisecond

// The program becomes the watchdog before its main function runs, so test binaries can be watchdogs too.
func init() {
	if len(os.Args) < 4 || os.Args[0] != processName {
		return
	}
	status, err := supervise(os.Args[1], os.Args[2], os.Args[3:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "locus:", err)
		status = statusCannotRun
	}
	os.Exit(status)
}

// supervise is the main function of the watchdog.
func supervise(descriptor, grace string, args []string) (status int, err error) {
	fd, err1 := strconv.Atoi(descriptor)
	killAfter, err2 := time.ParseDuration(grace)
	if err := errors.Join(err1, err2); err != nil {
		return 0, err
	}
	syscall.CloseOnExec(fd)
	// Ignoring these signals would be inherited by the command, so they are caught and discarded.
	catch(make(chan os.Signal, 1), append(endingSignals(), syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU))
	orders := receive(os.NewFile(uintptr(fd), "orders"))
	first := <-orders
	if first.RunFor <= 0 {
		return 0, errors.New("the command was not started, because its time had run out")
	}
	s := supervisor{deadline: boottime.Now() + first.RunFor, killAfter: killAfter}
	if s.command, err = start(args); err != nil {
		return 0, err
	}
	signals := make(chan os.Signal, 16) // earlier ones did not reach the command
	catch(signals, append(endingSignals(), syscall.SIGUSR1, syscall.SIGUSR2))
	return s.run(orders, signals), nil
}

// endingSignals returns the signals that ask a process to end.
func endingSignals() []os.Signal {
	return []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM}
}

// catch sends signals to a channel, except those that the process was started to ignore.
func catch(c chan<- os.Signal, signals []os.Signal) {
	for _, s := range signals {
		if !signal.Ignored(s) {
			signal.Notify(c, s)
		}
	}
}

func isEnding(s os.Signal) bool { return slices.Contains(endingSignals(), s) }

// receive returns the caller's orders. When the caller has gone, the last one stops the command.
func receive(pipe *os.File) <-chan order {
	orders := make(chan order)
	go func() {
		for d := json.NewDecoder(pipe); ; {
			var o order
			if d.Decode(&o) != nil {
				orders <- order{}
				return
			}
			orders <- o
		}
	}()
	return orders
}

// start starts the command. Like a shell, it takes an executable file of an unknown format for a script.
func start(args []string) (pid int, err error) {
	path, err := exec.LookPath(args[0])
	if err != nil {
		return 0, err
	}
	attributes := &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: adoptDescendants()}
	if pid, err = syscall.ForkExec(path, args, attributes); err == syscall.ENOEXEC {
		pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh", path}, args[1:]...), attributes)
	}
	if err != nil {
		return 0, fmt.Errorf("starting %s: %w", path, err)
	}
	return pid, nil
}

// supervisor is the state of a watchdog whose command has started. Its times are those of boottime.
type supervisor struct {
	command     int
	deadline    time.Duration
	killAfter   time.Duration
	killAt      time.Duration // 0 until the processes were asked to end
	endedAt     time.Duration // 0 while the command runs
	graceUntil  time.Duration // the descendants are acting on a signal to the group until then
	interrupted bool          // a signal has ended the command, or has asked it to end
	relay       relay
}

// run returns the command's status once the watchdog has nothing left to do.
func (s *supervisor) run(orders <-chan order, signals <-chan os.Signal) (status int) {
	exited, allGone := reap(s.command)
	for tick := time.Tick(clockInterval); ; {
		select {
		case o := <-orders:
			s.obey(o)
		case own := <-signals:
			s.note(own.(syscall.Signal), boottime.Now())
		case w := <-exited:
			status = shellStatus(w)
			s.endedAt = boottime.Now()
			s.interrupted = s.interrupted || w.Signaled()
		case <-allGone:
			return status
		case <-tick:
		}
		now := boottime.Now()
		s.forward(now)
		switch ended := s.endedAt != 0 && now >= s.descendantsDue(); {
		case s.killAt != 0:
			if now >= s.killAt {
				signalDescendants(syscall.SIGKILL) // repeatedly, because they may be forking
			}
		case ended && !s.interrupted:
			return status
		case ended, now >= s.deadline:
			s.terminate()
		}
	}
}

func (s *supervisor) obey(o order) {
	if o.Signal == 0 {
		s.deadline = boottime.Now() + o.RunFor
		return
	}
	s.interrupted = s.interrupted || isEnding(o.Signal)
	s.relay.ordered(o.Signal, boottime.Now())
}

// note takes a signal that was sent to the whole process group.
func (s *supervisor) note(own syscall.Signal, now time.Duration) {
	s.relay.received(own, now)
	if isEnding(own) {
		s.interrupted, s.graceUntil = true, now+s.killAfter
	}
}

// forward sends the command the caller's signals that have not reached it. Once it has ended, its ID may be reused.
func (s *supervisor) forward(now time.Duration) {
	if sig, toGroup := s.relay.next(now); sig != 0 && s.endedAt == 0 {
		if group, _ := syscall.Getpgid(s.command); !toGroup || group != syscall.Getpgrp() { // it may have left the group
			_ = syscall.Kill(s.command, sig) // it may have exited
		}
	}
}

// descendantsDue returns when the descendants of a command that has ended are stopped, or left alone. The command may
// end of a signal before the watchdog has received its own copy.
func (s *supervisor) descendantsDue() time.Duration {
	return max(s.endedAt+ownSignalDelay, s.graceUntil)
}

func (s *supervisor) terminate() {
	s.killAt = boottime.Now() + s.killAfter
	signalDescendants(syscall.SIGTERM)
}

// reap waits for all children, including adopted ones. It reports the end of the command, and then that of the last one.
func reap(command int) (exited <-chan syscall.WaitStatus, allGone <-chan struct{}) {
	statuses, done := make(chan syscall.WaitStatus), make(chan struct{})
	go func() {
		defer close(done)
		for {
			var status syscall.WaitStatus
			if pid, err := syscall.Wait4(-1, &status, 0, nil); pid == command {
				statuses <- status
			} else if err == syscall.ECHILD {
				return
			}
		}
	}()
	return statuses, done
}

// signalDescendants signals parents before their children, so that a script does not go on to its next command.
func signalDescendants(s syscall.Signal) {
	children := childrenByParent()
	for next := children[os.Getpid()]; len(next) > 0; next = next[1:] {
		pid := next[0]
		_ = syscall.Kill(pid, s) // it may have exited
		next = append(next, children[pid]...)
		delete(children, pid)
	}
}
