package watchdog

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/locuskv/locus/internal/boottime"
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
	surviveSignals()
	orders := receive(os.NewFile(uintptr(fd), "orders"))
	first := <-orders
	if first.RunFor <= 0 {
		return 0, errors.New("the command was not started, because its time had run out")
	}
	s := supervisor{deadline: boottime.Now() + first.RunFor, killAfter: killAfter}
	if s.command, err = start(args); err != nil {
		return 0, err
	}
	return s.run(orders), nil
}

// surviveSignals discards the signals that are sent to a whole process group. Ignoring them would be inherited by the
// command.
func surviveSignals() {
	for _, s := range []os.Signal{
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU,
	} {
		if !signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}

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
	interrupted bool          // a signal has asked the command to end
}

// run returns the command's status once the watchdog has nothing left to do.
func (s *supervisor) run(orders <-chan order) (status int) {
	exited, allGone := reap(s.command)
	for tick := time.Tick(clockInterval); ; {
		select {
		case o := <-orders:
			s.obey(o)
		case w := <-exited:
			if status = shellStatus(w); !s.interrupted && !w.Signaled() && s.killAt == 0 {
				return status
			}
			s.terminate()
		case <-allGone:
			return status
		case <-tick:
		}
		if now := boottime.Now(); s.killAt != 0 && now >= s.killAt {
			signalDescendants(syscall.SIGKILL) // repeatedly, because they may be forking
		} else if now >= s.deadline {
			s.terminate()
		}
	}
}

func (s *supervisor) obey(o order) {
	switch o.Signal {
	case 0:
		s.deadline = boottime.Now() + o.RunFor
	case syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM:
		s.interrupted = true
		signalDescendants(o.Signal)
	default:
		if s.killAt == 0 { // otherwise the command may be gone, and its ID reused
			_ = syscall.Kill(s.command, o.Signal)
		}
	}
}

func (s *supervisor) terminate() {
	if s.killAt == 0 {
		s.killAt = boottime.Now() + s.killAfter
		signalDescendants(syscall.SIGTERM)
	}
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
