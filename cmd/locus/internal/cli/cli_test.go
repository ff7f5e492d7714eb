package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestExitStatusOfErrors(t *testing.T) {
	late := &timeoutError{cause: context.DeadlineExceeded}
	for want, errs := range map[int][]error{
		1:   {errors.New("x"), &client.KeyspaceNotFoundError{}},
		5:   {late, fmt.Errorf("after 3 records: %w", &client.UnavailableError{}), &client.SpanUnavailableError{Cause: errors.New("x")}},
		6:   {&client.AmbiguousError{Cause: &client.UnavailableError{}}, &timeoutError{cause: &client.AmbiguousError{Cause: context.DeadlineExceeded}}, client.ErrSessionExpired},
		130: {ErrInterrupted, &interruption{syscall.SIGINT}},
		143: {&interruption{syscall.SIGTERM}},
	} {
		for _, err := range errs {
			require.Equal(t, want, ExitStatus(err), "%v", err)
		}
	}
}

// TestDurations: a bare number means seconds, and texts that are no durations are refused.
func TestDurations(t *testing.T) {
	for text, want := range map[string]string{"5": "5s", "0": "0s", ".5": "500ms", "-1": "-1s", "2m": "2m0s", "250ms": "250ms", "7d": "168h0m0s", "1.5d30m": "36h30m0s", "d": "", "1dd": "", "infd": "", "inf": "", "5 min": "", "": ""} {
		var d time.Duration
		f := pflag.NewFlagSet("", pflag.ContinueOnError)
		f.DurationVar(&d, "d", 0, "")
		TakeSecondsIn(f)
		err := f.Set("d", text)
		if want == "" {
			require.Error(t, err, text)
		} else {
			require.NoError(t, err, text)
			require.Equal(t, want, d.String())
		}
	}
}

func TestInputEndsWithItsCommand(t *testing.T) {
	in, w := io.Pipe()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	r := (&Env{Streams: Streams{In: in}}).Input(ctx)
	go func() { _, _ = w.Write([]byte("abc")) }()
	b := make([]byte, 2)
	n, err := r.Read(b)
	require.NoError(t, err)
	require.Equal(t, "ab", string(b[:n]))
	cancel()
	n, err = r.Read(b)
	require.NoError(t, err)
	require.Equal(t, "c", string(b[:n]), "what has been read is there")
	_, err = r.Read(b)
	require.ErrorIs(t, err, ErrInterrupted)

	whole, err := io.ReadAll((&Env{Streams: Streams{In: bytes.NewReader(make([]byte, 200_000))}}).Input(t.Context()))
	require.NoError(t, err)
	require.Len(t, whole, 200_000)
}

// TestTimeoutOfRegister: a large module has more time than other requests, in "locus shell" too, unless a user says
// otherwise. A command that ends nevertheless can be repeated.
func TestTimeoutOfRegister(t *testing.T) {
	t.Parallel()
	const registerTimeout = 4 * DefaultTimeout
	for _, c := range []struct {
		set  string
		want time.Duration
	}{{"", registerTimeout}, {"30s", 30 * time.Second}, {"5s", 5 * time.Second}} {
		s := &Env{Timeout: DefaultTimeout}
		cmd := &cobra.Command{Use: "register"}
		cmd.Flags().DurationVar(&s.Timeout, "timeout", DefaultTimeout, "")
		if c.set != "" {
			require.NoError(t, cmd.Flags().Set("timeout", c.set))
		}
		cmd.SetContext(t.Context())
		got, unread := time.Duration(0), errors.New("unread")
		err := s.WithAtLeast(registerTimeout, func([]string) (Action, error) {
			got = s.Timeout
			return nil, unread
		})(cmd, nil)
		require.ErrorIs(t, err, unread)
		require.Equal(t, c.want, got)
	}
	s := &Env{Timeout: time.Second}
	err := s.explainTimeout(&cobra.Command{Use: "register"}, time.Time{}, &client.AmbiguousError{Cause: context.DeadlineExceeded})
	require.ErrorContains(t, err, "may have taken effect; retrying is safe: uploading the same module again does not create a new version")
	locked := &client.AmbiguousError{Cause: errors.Join(context.DeadlineExceeded, errors.New("the key is locked"))}
	require.ErrorContains(t, s.explainTimeout(&cobra.Command{Use: "put"}, time.Time{}, locked), "may have taken effect: the key is locked; ")

	s.Timeout = time.Hour
	require.NotContains(t, s.explainTimeout(&cobra.Command{Use: "register"}, time.Now(), context.DeadlineExceeded).Error(), "--timeout")
}

// TestImportsEndWithTheirWrite: an import ends when one of its writes has not been accepted for a minute, whatever
// --timeout is. The error is about that write.
func TestImportsEndWithTheirWrite(t *testing.T) {
	t.Parallel()
	err := fmt.Errorf("after 7 records: %w", &client.BulkError{Key: []byte("k"), Cause: context.DeadlineExceeded})
	require.Equal(t, err, (&Env{}).explainTimeout(&cobra.Command{Use: "import"}, time.Time{}, err))
}

// TestReach: a refused connection is reported, even if the time ends during another attempt. An address that does not
// answer is not reported.
func TestReach(t *testing.T) {
	const none = "no node runs at a, b: connection refused"
	for _, c := range []struct {
		name  string
		tries int    // number of attempts that the time allows
		early int    // number of attempts in which the dialer times out before the context
		slow  string // address that stops answering, from that time or from the beginning
		want  string
	}{
		{"the time is up while the first is asked again", 2, 0, "", none},
		{"while the second is", 3, 0, "", none},
		{"the dialer notices first", 3, 1, "", none},
		{"one is silent", 9, 0, "b", ""},
		{"the first is", 9, 0, "a", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			late := timedOut{ctx}
			tries := 0
			err := reach(late, []string{"a", "b"}, func(ctx context.Context, address string) (net.Conn, error) {
				tries++
				if tries > c.tries || address == c.slow {
					if tries > c.tries+c.early {
						cancel()
						<-ctx.Done()
					}
					return nil, &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
				}
				return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
			})
			if c.want == "" {
				require.NoError(t, err, "the client finds out")
				return
			}
			require.EqualError(t, err, c.want)
		})
	}
}

// timedOut is a context that ends as if its deadline had passed.
type timedOut struct{ context.Context }

func (c timedOut) Err() error {
	if c.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}
