package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testport"
	"github.com/locuskv/locus/udf/local"
)

// TestFunctionLogs follows the log of a function while it is called, across a crash of the node, until Ctrl-C.
func TestFunctionLogs(t *testing.T) {
	t.Parallel()
	args := []string{"--data", t.TempDir(), "--listen", testport.Reserve(t), "--gossip-listen", testport.Any, "--http-listen", testport.Any}
	node, b := spawnNode(t, args...)
	env := map[string]string{"LOCUS_ADDR": b.Address}
	require.Zero(t, cli(t, env, "fn", "register", "panic", "../../udf/wasm/testdata/everything.wasm").code)
	cli(t, env, "fn", "logs", "panic").is(t, "")
	require.Contains(t, cli(t, env, "fn", "logs", "nothere").err, `function "nothere" not found`)
	require.Contains(t, cli(t, env, "fn", "stats", "nothere").err, `function "nothere" not found`)
	require.Zero(t, cli(t, env, "fn", "stats", "panic").code)
	require.Zero(t, cli(t, env, "fn", "stats", "locus.query").code)

	follower := spawn(t, []string{"LOCUS_ADDR=" + b.Address}, "fn", "logs", "panic@1", "--follow")
	lines := make(chan string, 100)
	go func() {
		for scanner := bufio.NewScanner(follower.out); scanner.Scan(); {
			lines <- scanner.Text()
		}
	}()
	next := func() string {
		select {
		case line := <-lines:
			return line
		case <-time.After(time.Minute):
			t.Fatal("nothing more was logged")
			return ""
		}
	}
	call := func() {
		got := cli(t, env, "fn", "call", "panic", "--raw", "x")
		require.Equal(t, 1, got.code)
		require.Regexp(t, `^log: panic at .*everything\.rs:\d+\nlocus: function "panic" failed \(-1\)`, got.err, "the caller is told what was logged")
		require.Regexp(t, `^\S+Z s1 v1 -: panic at .*everything\.rs:\d+$`, next())
		require.Regexp(t, `^\S+Z s1 v1 -: failed: locus: function "panic" failed \(-1\)`, next())
	}
	call()
	require.NoError(t, node.Process.Kill())
	node.ends(t)
	spawnNode(t, args...)
	call()
	require.NoError(t, follower.Process.Signal(os.Interrupt))
	require.NoError(t, follower.Wait(), follower.err.String())

	var logged loggedJSON
	require.NoError(t, json.Unmarshal([]byte(cli(t, env, "fn", "logs", "panic", "--output", "json").out), &logged))
	require.Len(t, logged.Lines, 1)
	require.Contains(t, logged.Error, `function "panic" failed (-1)`)
}

// TestLogIsEscapedOnce: a node sends the control characters of a log as escapes, which are printed as they are.
func TestLogIsEscapedOnce(t *testing.T) {
	var out, errs bytes.Buffer
	l := &logReader{app: &app{streams: streams{out: &out, err: &errs}}}
	line := `esc \x1b[31m. C:\x86 \u202e`
	require.NoError(t, l.print(client.LoggedCall{Node: 2, Time: time.UnixMilli(1), Lines: []string{line}, Error: `key "\x00"` + "\x1b"}))
	head := "1970-01-01T00:00:00.001Z s2 native -: "
	require.Equal(t, head+line+"\n"+head+`failed: key "\x00"\x1b`+"\n", out.String())
	for _, err := range []error{&client.FunctionError{Log: line}, &client.FuelError{Log: line}, &client.LimitError{Log: line}, &client.PermissionError{Log: line}} {
		errs.Reset()
		require.Equal(t, err, l.withLog(err))
		require.Equal(t, "log: "+line+"\n", errs.String())
	}
	out.Reset()
	require.NoError(t, l.printTrial(&local.Report{Logs: []string{line, "a\tb"}}))
	require.Contains(t, out.String(), "\nlog      "+line+"\nlog      a\\x09b\n")
}

// TestLoggedCallIsText: a call on a key is printed with its keyspace, key and id, and none of them can send control
// characters to the terminal.
func TestLoggedCallIsText(t *testing.T) {
	var out bytes.Buffer
	l := &logReader{app: &app{streams: streams{out: &out}}}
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
