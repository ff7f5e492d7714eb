package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestTimeoutsSayWhatToDo: a node accepts connections and never answers. Each command's error says what has ended,
// after which time, and what to do.
func TestTimeoutsSayWhatToDo(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = silent.Close() })
	for _, line := range []string{
		"get a", "put a b", "scan", "keyspace list", "keyspace create k", "range list", "range transfer 1 2", "node list",
	} {
		a := cli(t, nil, append(strings.Fields(line), "--timeout", "300ms", "--addr", silent.Addr().String())...)
		words := strings.Fields(line)
		name := "locus " + words[0]
		if words[0] == "keyspace" || words[0] == "range" || words[0] == "node" {
			name += " " + words[1]
		}
		a.fails(t, name+" has not ended within 300ms (--timeout)")
		a.fails(t, `"locus status" says how the cluster is`)
		require.NotContains(t, a.err, "context deadline exceeded")
	}
	a := cli(t, nil, "status", "--timeout", "300ms", "--addr", silent.Addr().String())
	a.fails(t, "locus status has not ended within 300ms (--timeout)")
	a.fails(t, "no node answers at "+silent.Addr().String())
}

// TestTimeoutOfRegister: a large module has more time than other requests, in "locus shell" too, unless a user says
// otherwise. A command that ends nevertheless can be repeated.
func TestTimeoutOfRegister(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		set  string
		want time.Duration
	}{{"", registerTimeout}, {"30s", 30 * time.Second}, {"5s", 5 * time.Second}} {
		s := &app{timeout: defaultTimeout}
		cmd := &cobra.Command{Use: "register"}
		cmd.Flags().DurationVar(&s.timeout, "timeout", defaultTimeout, "")
		if c.set != "" {
			require.NoError(t, cmd.Flags().Set("timeout", c.set))
		}
		cmd.SetContext(t.Context())
		got, unread := time.Duration(0), errors.New("unread")
		err := s.withAtLeast(registerTimeout, func([]string) (action, error) {
			got = s.timeout
			return nil, unread
		})(cmd, nil)
		require.ErrorIs(t, err, unread)
		require.Equal(t, c.want, got)
	}
	s := &app{timeout: time.Second}
	err := s.explainTimeout(&cobra.Command{Use: "register"}, time.Time{}, &client.AmbiguousError{Cause: context.DeadlineExceeded})
	require.ErrorContains(t, err, "may have had its effect; repeat it: a module that is stored already gets no second version")
	locked := &client.AmbiguousError{Cause: errors.Join(context.DeadlineExceeded, errors.New("the key is locked"))}
	require.ErrorContains(t, s.explainTimeout(&cobra.Command{Use: "put"}, time.Time{}, locked), "may have had its effect: the key is locked; ")

	s.timeout = time.Hour
	require.NotContains(t, s.explainTimeout(&cobra.Command{Use: "register"}, time.Now(), context.DeadlineExceeded).Error(), "--timeout")
}

// TestImportsEndWithTheirWrite: an import ends when one of its writes has not been accepted for a minute, whatever
// --timeout is. The error is about that write.
func TestImportsEndWithTheirWrite(t *testing.T) {
	t.Parallel()
	err := fmt.Errorf("after 7 records: %w", &client.BulkError{Key: []byte("k"), Cause: context.DeadlineExceeded})
	require.Equal(t, err, (&app{}).explainTimeout(&cobra.Command{Use: "import"}, time.Time{}, err))
}

// TestTimeoutOfRuns: a query and a function over a range without a majority end after --timeout, with the status for
// what is unavailable.
func TestTimeoutOfRuns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, first := spawnNode(t, "--data", filepath.Join(dir, "n1"))
	p, _ := spawnNode(t, "--join", first.Address, "--data", filepath.Join(dir, "n2"))
	at := []string{"--addr", first.Address}
	require.Zero(t, cli(t, nil, append(at, "status", "--wait")...).code)
	require.Zero(t, cli(t, nil, append(at, "put", "a", `{"n":1}`)...).code)
	require.NoError(t, p.Process.Kill())
	p.ends(t)
	for _, line := range []string{"query --agg count()", "fn run locus.count", "query --select n"} {
		began := time.Now()
		a := cli(t, nil, append(at, append(strings.Fields(line), "--timeout", "2")...)...)
		require.Equal(t, statusUnavailable, a.code, "%s: %s", line, a.err)
		require.Less(t, time.Since(began), 15*time.Second, line)
		require.NotContains(t, a.err, `\x00`)
	}
}
