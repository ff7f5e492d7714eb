package cli

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/locuskv/locus/client"
)

// The exit statuses that scripts rely on. "locus help exit-status" lists them for users.
const (
	StatusFailed      = 1
	StatusUsage       = 2
	StatusNotFound    = 3
	StatusCondition   = 4
	StatusUnavailable = 5
	StatusUnknown     = 6
	StatusDenied      = 7
	statusSignal      = 128 // plus the signal's number, as in shells
)

// usageError marks an error in the command line.
type usageError struct{ error }

func (e *usageError) Unwrap() error { return e.error }

// Usage marks an error that was found before a node was asked as a usageError. Unreadable files, wrong input and
// interruptions are not errors in the command line and stay as they are.
func Usage(err error) error {
	if err == nil || errors.As(err, new(*fs.PathError)) || errors.As(err, new(*inputError)) || errors.Is(err, ErrInterrupted) {
		return err
	}
	return &usageError{err}
}

// PrintedError marks an error whose message has been printed already.
type PrintedError struct{ error }

// Printed wraps err in a PrintedError.
func Printed(err error) error { return &PrintedError{err} }

func (e *PrintedError) Unwrap() error { return e.error }

// statusError is an error with an exit status of its own.
type statusError struct {
	error
	status int
}

func (e *statusError) Is(target error) bool { return errors.Is(e.error, target) }

// WithStatus returns an error that ends the process with the given status.
func WithStatus(err error, status int) error { return &statusError{err, status} }

// ExitStatus returns the exit status that an error ends the process with.
func ExitStatus(err error) int {
	var (
		chosen      *statusError
		stopped     *interruption
		usage       *usageError
		ambiguous   *client.AmbiguousError
		condition   *client.ConditionError
		absent      *NoNodeError
		unavailable *client.UnavailableError
		span        *client.SpanUnavailableError
	)
	switch {
	case err == nil:
		return 0
	case errors.As(err, &chosen):
		return chosen.status
	case errors.As(err, &stopped):
		return statusSignal + int(stopped.signal)
	case errors.Is(err, ErrInterrupted):
		return statusSignal + int(syscall.SIGINT)
	case errors.As(err, &usage):
		return StatusUsage
	case errors.As(err, &ambiguous), errors.Is(err, client.ErrSessionExpired):
		return StatusUnknown // even if the error also wraps one of those below
	case errors.As(err, new(*client.DeniedError)), errors.As(err, new(*client.AuthenticationError)):
		return StatusDenied
	case errors.As(err, new(*client.RateLimitError)):
		return StatusUnavailable
	case errors.Is(err, ErrKeyNotFound):
		return StatusNotFound
	case errors.As(err, &condition):
		return StatusCondition
	case errors.As(err, &absent), errors.As(err, &unavailable), errors.As(err, &span), errors.Is(err, context.DeadlineExceeded):
		return StatusUnavailable
	}
	return StatusFailed
}

// ErrInterrupted reports that the user ended a command with a signal.
var ErrInterrupted = errors.New("interrupted")

// interruption is ErrInterrupted together with the signal.
type interruption struct{ signal syscall.Signal }

func (i *interruption) take(s os.Signal) {
	if s, ok := s.(syscall.Signal); ok {
		i.signal = s
	}
}

func (*interruption) Error() string        { return ErrInterrupted.Error() }
func (*interruption) Is(target error) bool { return target == ErrInterrupted }

// InterruptGrace is how long an interrupted command may take to release what it holds and to report how far it came.
const InterruptGrace = 2 * time.Second

// Interruptible runs f, and cancels its context on the first SIGINT or SIGTERM. f then has grace to return. A second
// signal, or the end of that time, makes interruptible return without waiting for f. So nothing that f may block on,
// such as standard input or a node, keeps the user waiting.
func Interruptible(ctx context.Context, grace time.Duration, f func(ctx context.Context) error) error {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()

	stopped := &interruption{signal: syscall.SIGINT}
	select {
	case err := <-done:
		select {
		case s := <-signals: // f may have been a part of the command alone
			stopped.take(s)
			return stopped
		default:
		}
		return err
	case s := <-signals:
		stopped.take(s)
		cancel()
	}
	select {
	case err := <-done:
		if err == nil {
			return nil // a signal is the normal end of some commands, such as "fn logs --follow"
		}
	case <-signals:
	case <-time.After(grace):
	}
	return stopped
}

// Exit ends the process. An interrupted process ends by the signal itself, as if it had not been caught: a shell that
// runs a loop then ends the loop too, where it would go on after a mere exit status.
func Exit(status int) {
	if s := syscall.Signal(status - statusSignal); s == syscall.SIGINT || s == syscall.SIGTERM {
		signal.Reset(s)
		if p, err := os.FindProcess(os.Getpid()); err == nil && p.Signal(s) == nil {
			<-time.After(time.Second) // the signal arrives at once; some systems can't deliver it
		}
	}
	os.Exit(status)
}

// CancelOnSignal runs f and cancels its context on SIGINT, SIGTERM or SIGHUP. The signals stay caught until f has
// cleaned up and returned, so that a second Ctrl-C does not leave processes behind.
func CancelOnSignal(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, EndingSignals()...)
	defer signal.Stop(signals)
	defer CatchSIGPIPE()() // so that "locus demo | head" cleans up too
	done := make(chan struct{})
	defer close(done)
	go func() {
		select {
		case <-signals:
			cancel()
		case <-done:
		}
	}()
	err := f(ctx)
	if err != nil && ctx.Err() != nil {
		return ErrInterrupted
	}
	return err
}

// ErrKeyNotFound reports that a key does not exist.
var ErrKeyNotFound = errors.New("key not found")

// EndingSignals returns the signals that ask a command to end. Under nohup, SIGHUP is not one of them.
func EndingSignals() []os.Signal {
	if signal.Ignored(syscall.SIGHUP) {
		return []os.Signal{os.Interrupt, syscall.SIGTERM}
	}
	return []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP}
}
