package fncmd

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/udf/local"
)

// TestLogIsEscapedOnce: a node sends the control characters of a log as escapes, which are printed as they are.
func TestLogIsEscapedOnce(t *testing.T) {
	var out, errs bytes.Buffer
	l := &logReader{Env: &cli.Env{Streams: cli.Streams{Out: &out, Err: &errs}}}
	line := `esc \x1b[31m. C:\x86 \u202e`
	require.NoError(t, l.print(client.LoggedCall{Node: 2, Time: time.UnixMilli(1), Lines: []string{line}, Error: `key "\x00"` + "\x1b"}))
	head := "1970-01-01T00:00:00.001Z s2 native -: "
	require.Equal(t, head+line+"\n"+head+`failed: key "\x00"\x1b`+"\n", out.String())
	for _, err := range []error{&client.FunctionError{Log: line}, &client.FuelError{Log: line}, &client.LimitError{Log: line}, &client.PermissionError{Log: line}} {
		errs.Reset()
		require.Equal(t, err, withLog(l.Env, err))
		require.Equal(t, "log: "+line+"\n", errs.String())
	}
	out.Reset()
	require.NoError(t, printTrial(l.Env, &local.Report{Logs: []string{line, "a\tb"}}))
	require.Contains(t, out.String(), "\nlog      "+line+"\nlog      a\\x09b\n")
}

// TestLoggedCallIsText: a call on a key is printed with its keyspace, key and id, and none of them can send control
// characters to the terminal.
func TestLoggedCallIsText(t *testing.T) {
	var out bytes.Buffer
	l := &logReader{Env: &cli.Env{Streams: cli.Streams{Out: &out}}}
	require.NoError(t, l.print(client.LoggedCall{
		Node: 2, Time: time.UnixMilli(1), Version: 3, Range: 4, Keyspace: "ks", Key: []byte("a\x1b"), ID: strings.Repeat("ab", 16) + "0000000000000011",
		Lines: []string{"one\ttwo", "\x1b[31m"}, Error: "no: \"x\"\nand so\r", Missing: 1234,
	}))
	head := `1970-01-01T00:00:00.001Z s2 v3 ks/a\x1b abababab-17: `
	require.Equal(t, head+"(1,234 earlier calls are not kept any more)\n"+head+"one    two\n"+head+`\x1b[31m`+"\n"+head+`failed: no: "x"; and so`+"\n", out.String())

	out.Reset()
	l.failed = true
	require.NoError(t, l.print(client.LoggedCall{Lines: []string{"one"}}))
	require.Empty(t, out.String(), "a call that succeeded, with --failed")
	require.NoError(t, l.print(client.LoggedCall{Error: "no"}))
	require.NotEmpty(t, out.String())
}
