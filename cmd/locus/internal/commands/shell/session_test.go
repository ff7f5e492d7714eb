//go:build integration

package shell

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/admincmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/fncmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/importcmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/kvcmd"
	"github.com/locuskv/locus/locustest"
)

// TestShellCompletes lists what the Tab key offers.
func TestShellCompletes(t *testing.T) {
	t.Parallel()
	p := testSession(t)
	run := func(words ...string) { require.NoError(t, p.execute(t.Context(), words, io.Discard)) }
	dir := t.TempDir()
	for _, name := range []string{"a b.csv", "ac.csv", "f.wasm", "f.txt", ".hidden"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	run("keyspace", "create", "flights")
	run("keyspace", "create", "many")
	for _, key := range []string{"AR/San Juan", "AR/\x1b[2J", "BR/1"} {
		run("put", key, "v", "-k", "flights")
	}
	for i := range cli.CompletionLimit + 1 {
		run("put", fmt.Sprintf("%04d", 10*i), "v", "-k", "many")
	}

	p.env.HintTime = time.Minute
	for typed, want := range map[string][]string{
		"sca":                        {"scan "},
		"keyspace cr":                {"create "},
		"scan --lim":                 {"--limit "},
		"get -o ":                    {"text", "json", "csv"},
		"set t":                      {"timing", "timeout", "tls-ca", "tls-cert", "tls-key", "token-file", "tuple"},
		"set output j":               {"json "},
		"use fl":                     {"flights "},
		"help sca":                   {"scan "},
		"get A -k flights":           {"flights "},
		"get -k flights A":           {"'AR/San Juan' "},
		"get -k flights 'AR/San":     {"'AR/San Juan' "},
		"use f":                      {"flights "},
		"get -k nowhere A":           nil,
		"bogus x":                    nil,
		"scan | le":                  nil,
		"import " + dir + "/a":       {"'" + dir + "/a b.csv'", dir + "/ac.csv"},
		"fn register f " + dir + "/": {dir + "/f.wasm "},
	} {
		head, offers, tail := p.complete(typed+"|tail", len(typed))
		for i := range offers {
			offers[i] = strings.TrimSuffix(offers[i], " ")
		}
		for i := range want {
			want[i] = strings.TrimSuffix(want[i], " ")
		}
		require.Equal(t, want, offers, typed)
		require.Equal(t, "|tail", tail)
		require.True(t, strings.HasPrefix(typed, head))
	}
	_, offers, _ := p.complete("scan --lim", 10)
	require.Equal(t, []string{"--limit "}, offers, "goes on behind the word")

	require.NoError(t, os.Mkdir(filepath.Join(dir, "my dir"), 0o700))
	typed := "import " + dir + "/m"
	_, offers, _ = p.complete(typed, len(typed))
	require.Equal(t, []string{"'" + dir + "/my dir/"}, offers, "goes on within the quotes")

	// There are more keys than are offered, so the editor must not complete 0 to the common prefix 00.
	_, offers, _ = p.complete("get -k many 0", 13)
	require.Equal(t, "0…", offers[len(offers)-1])
	require.Less(t, len(offers), cli.CompletionLimit)

	// No node answers: the call returns without completions.
	p.env.HintTime = 0
	p.env.Addrs = []string{"127.0.0.1:1"}
	p.flags.Lookup("addr").Changed = true
	_, offers, _ = p.complete("get a", 5)
	require.Empty(t, offers)
}

// TestShellKeepsItsConnection: commands share one client as long as the connection flags stay the same.
func TestShellKeepsItsConnection(t *testing.T) {
	t.Parallel()
	p := testSession(t)
	run := func(words ...string) *client.DB {
		require.NoError(t, p.execute(t.Context(), words, io.Discard))
		return p.connection.db
	}
	first := run("put", "a", "1")
	require.Same(t, first, run("get", "a"))
	require.Same(t, first, run("scan", "-o", "json"))
	require.Same(t, first, run("keyspace", "list"))
	require.NotSame(t, first, run("get", "a", "--timeout", "7s"))
}

// testSession returns a session that is connected to a new node.
func testSession(t *testing.T) *session {
	newRoot := func(env *cli.Env) *cobra.Command {
		root := &cobra.Command{Use: "locus"}
		root.AddCommand(kvcmd.GetCommand(env), kvcmd.PutCommand(env), kvcmd.ScanCommand(env),
			admincmd.KeyspaceCommand(env), importcmd.ImportCommand(env), fncmd.FunctionCommand(env))
		return env.Bind(root)
	}
	vars := map[string]string{"LOCUS_ADDR": locustest.New(t).Addrs()[0]}
	env := &cli.Env{Streams: cli.Streams{Err: io.Discard, Getenv: func(name string) string { return vars[name] }}}
	p := newSession(env, newRoot(env).PersistentFlags(), newRoot)
	t.Cleanup(func() { require.NoError(t, p.connection.Close()) })
	return p
}
