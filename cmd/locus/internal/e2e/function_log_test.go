//go:build integration

package e2e

import (
	"bufio"
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/commands/fncmd"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestFunctionLogs follows the log of a function while it is called, across a crash of the node, until Ctrl-C.
func TestFunctionLogs(t *testing.T) {
	t.Parallel()
	args := []string{"--data", t.TempDir(), "--listen", testflag.ReservePort(t), "--gossip-listen", testflag.AnyPort, "--http-listen", testflag.AnyPort}
	node, b := spawnNode(t, args...)
	env := map[string]string{"LOCUS_ADDR": b.Address}
	require.Zero(t, locus(t, env, "fn", "register", "panic", "../../../../udf/wasm/testdata/everything.wasm").code)
	locus(t, env, "fn", "logs", "panic").is(t, "")
	require.Contains(t, locus(t, env, "fn", "logs", "nothere").err, `function "nothere" not found`)
	require.Contains(t, locus(t, env, "fn", "stats", "nothere").err, `function "nothere" not found`)
	require.Zero(t, locus(t, env, "fn", "stats", "panic").code)
	require.Zero(t, locus(t, env, "fn", "stats", "locus.query").code)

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
		got := locus(t, env, "fn", "call", "panic", "--raw", "x")
		require.Equal(t, 1, got.code)
		require.Regexp(t, `^log: panic at .*everything\.rs:\d+\nlocus: function "panic" failed \(-1\)`, got.err, "the caller is told what was logged")
		require.Regexp(t, `^\S+Z s1 v1 -: panic at .*everything\.rs:\d+$`, next())
		require.Regexp(t, `^\S+Z s1 v1 -: crashed: locus: function "panic" failed \(-1\)`, next())
	}
	call()
	require.NoError(t, node.Process.Kill())
	node.ends(t)
	spawnNode(t, args...)
	call()
	require.NoError(t, follower.Process.Signal(os.Interrupt))
	require.NoError(t, follower.Wait(), follower.err.String())

	var logged fncmd.LoggedJSON
	require.NoError(t, json.Unmarshal([]byte(locus(t, env, "fn", "logs", "panic", "--output", "json").out), &logged))
	require.Len(t, logged.Lines, 1)
	require.Contains(t, logged.Error, `function "panic" failed (-1)`)
}
