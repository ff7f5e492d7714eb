package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
)

// timeoutError reports that --timeout has ended a command, or one of its requests.
type timeoutError struct {
	command string
	after   time.Duration
	advice  string
	cause   error
}

func (e *timeoutError) Error() string {
	text := fmt.Sprintf("%s did not finish within %s (--timeout)", e.command, e.after)
	cause := e.cause
	if unknown, ok := errors.AsType[*client.AmbiguousError](cause); ok {
		text, cause = text+", and may have taken effect", unknown.Cause
	}
	if why := reasons(cause); why != "" {
		text += ": " + why
	}
	return text + "; " + e.advice
}

func (e *timeoutError) Unwrap() error { return e.cause }

// advisedError is an error with what the user can do about it.
type advisedError struct {
	cause  error
	advice string
}

// WithAdvice appends to an error what the user can do about it.
func WithAdvice(err error, advice string) error { return &advisedError{err, advice} }

func (e *advisedError) Error() string { return e.cause.Error() + "; " + e.advice }
func (e *advisedError) Unwrap() error { return e.cause }

// reasons joins the errors that err wraps, without those that only say that the time is over.
func reasons(err error) string {
	if late := (*client.DeadlineError)(nil); err == nil || err == context.DeadlineExceeded || errors.As(err, &late) && late.Reason == context.DeadlineExceeded.Error() {
		return ""
	}
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return err.Error()
	}
	var out []string
	for _, part := range joined.Unwrap() {
		if why := reasons(part); why != "" {
			out = append(out, why)
		}
	}
	return strings.Join(out, "; ")
}

// explainTimeout replaces the error of a command that --timeout has ended by one that explains it. A command that has
// ended much earlier has met another limit.
func (env *Env) explainTimeout(cmd *cobra.Command, begun time.Time, err error) error {
	if time.Since(begun) < env.Timeout/2 {
		return err
	}
	var waited *health.Error    // its message already says what it waited for
	var write *client.BulkError // from an import, whose writes have a timeout of their own; its message names the key
	if !errors.Is(err, context.DeadlineExceeded) || errors.As(err, &waited) || errors.As(err, &write) {
		return err
	}
	advice := `"locus status" shows the state of the cluster`
	switch cmd.Name() {
	case "status":
		advice = "no node answers at " + strings.Join(env.Addrs, ", ")
	case "register":
		advice = "retrying is safe: uploading the same module again does not create a new version"
	}
	if advised, ok := errors.AsType[*advisedError](err); ok {
		advice, err = advised.advice, advised.cause
	}
	return &timeoutError{command: cmd.CommandPath(), after: env.Timeout, advice: advice, cause: err}
}
