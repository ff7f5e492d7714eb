package child

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/mailbox"
)

// Spec says what to run.
type Spec struct {
	Name string // for errors
	Path string
	Args []string
	Dir  string   // working directory; empty: this process's own
	Log  string   // file to which its standard error is added
	Env  []string // its environment; nil: this process's own
	// Outlives lets the process go on when this one has ended.
	Outlives bool
	// User, if not nil, is the user that the process runs as. Only root can set it, and only on Unix.
	User *User
}

// User identifies a user and its group.
type User struct{ UID, GID uint32 }

// Nobody returns the conventional IDs of the user without privileges.
func Nobody() *User { return &User{65534, 65534} }

// Process is a child process. Its methods are safe for concurrent use. A nil Process is one that does not run.
type Process struct {
	spec   Spec
	cmd    *exec.Cmd
	out    *os.File // standard output of a server, until Ready
	exited chan struct{}
	status error // the result of cmd.Wait; valid once exited is closed
}

// Server starts a server. Ready must follow: it waits until the server serves.
func (s Spec) Server() (*Process, error) {
	out, in, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("pipe of %s: %w", s.Name, err)
	}
	defer in.Close() // the child has its own end
	p, err := s.start(in)
	if err != nil {
		return nil, errors.Join(err, out.Close())
	}
	p.out = out
	return p, nil
}

// Silent starts a server that does not report when it serves. Its standard output goes to its log too.
func (s Spec) Silent() (*Process, error) { return s.start(nil) }

func (s Spec) start(stdout *os.File) (*Process, error) {
	log, err := os.OpenFile(s.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("log of %s: %w", s.Name, err)
	}
	defer log.Close()
	cmd := exec.Command(s.Path, s.Args...)
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.Dir = s.Dir
	cmd.Env = s.Env
	if stdout != nil {
		cmd.Stdout = stdout
	}
	return s.Start(cmd)
}

// Start starts a command that the caller has made; of the Spec it uses Name, Log, Outlives and User.
func (s Spec) Start(cmd *exec.Cmd) (*Process, error) {
	cmd.SysProcAttr = attributes(s)
	if err := fromLastingThread(cmd.Start); err != nil {
		return nil, fmt.Errorf("starting %s: %w", s.Name, err)
	}
	p := &Process{spec: s, cmd: cmd, exited: make(chan struct{})}
	go func() {
		p.status = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// lastingThread runs the functions from work on one thread, which never ends.
var lastingThread struct {
	once sync.Once
	work chan func()
}

// fromLastingThread calls start on lastingThread. On Linux the parent-death signal is sent when the thread that started
// the child ends, even if the process goes on, and Go may end any other thread.
func fromLastingThread(start func() error) error {
	lastingThread.once.Do(func() {
		lastingThread.work = make(chan func())
		go func() {
			runtime.LockOSThread()
			for f := range lastingThread.work {
				f()
			}
		}()
	})
	result := make(chan error)
	lastingThread.work <- func() { result <- start() }
	return <-result
}

// Ready waits until a server serves, and decodes what it reports into v. It must be called only once. If ctx ends
// first, the server goes on running.
func (p *Process) Ready(ctx context.Context, v any) error {
	began, said := time.Now(), make(chan error, 1)
	go func() { said <- json.NewDecoder(p.out).Decode(v) }()
	select {
	case err := <-said:
		_ = p.out.Close()
		switch {
		case err == nil:
			return nil
		case ctx.Err() == nil:
			return fmt.Errorf("%s did not start: %s", p.spec.Name, p.LastLogLine())
		}
	case <-ctx.Done():
		_ = p.out.Close() // ends the reading
		<-said            // so that nobody writes to v any more
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &lateError{fmt.Sprintf("%s is not ready after %s: %s", p.spec.Name, time.Since(began).Round(time.Millisecond), p.LastLogLine())}
	}
	return ctx.Err()
}

// lateError is a context.DeadlineExceeded with a text of its own.
type lateError struct{ text string }

func (e *lateError) Error() string { return e.text }
func (e *lateError) Unwrap() error { return context.DeadlineExceeded }

// Name returns Spec.Name.
func (p *Process) Name() string { return p.spec.Name }

// PID returns the process id; 0 for a nil Process.
func (p *Process) PID() int {
	if p == nil {
		return 0
	}
	return p.cmd.Process.Pid
}

// Exited is closed when the process has ended.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Running says whether the process lives.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	return !mailbox.Closed(p.exited)
}

// Status waits for the end. Its error is nil if the process ended with status 0, an *exec.ExitError otherwise.
func (p *Process) Status() error {
	<-p.exited
	return p.status
}

// ExitCode waits for the end, and returns the exit status; -1 if a signal ended the process.
func (p *Process) ExitCode() int {
	<-p.exited
	return p.cmd.ProcessState.ExitCode()
}

// Signal sends a signal. It is no error if the process has ended.
func (p *Process) Signal(s os.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signalling %s: %w", p.spec.Name, err)
	}
	return nil
}

// Kill ends the process at once, as a power cut would (SIGKILL), and waits until it is gone. It does nothing if the
// process is nil or has ended.
func (p *Process) Kill() {
	if p == nil {
		return
	}
	_ = p.cmd.Process.Kill() // an error means that it has ended already
	<-p.exited
}

// LastLogLine is the last line of the log.
func (p *Process) LastLogLine() string { return LastLines(p.spec.Log, 1) }

// LastLines returns the last n lines of a log file, or says why there are none.
func LastLines(log string, n int) string {
	text, err := os.ReadFile(log)
	if err != nil {
		return "it left no log"
	}
	return Tail(string(text), n)
}

// Tail returns the last n lines of a text, or says that there are none.
func Tail(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	if last := strings.Join(lines[max(0, len(lines)-n):], "\n"); last != "" {
		return last
	}
	return "its log is empty"
}
