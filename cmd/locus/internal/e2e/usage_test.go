package e2e

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands"
	"github.com/locuskv/locus/cmd/locus/internal/commands/admincmd"
	"github.com/locuskv/locus/server"
)

// allCommands lists every command of the tree in alphabetical order, except cobra's own and the help topics.
func allCommands(c *cobra.Command) []*cobra.Command {
	out := []*cobra.Command{c}
	for _, sub := range slices.SortedFunc(slices.Values(c.Commands()), func(a, b *cobra.Command) int { return strings.Compare(a.Name(), b.Name()) }) {
		if sub.Name() != "help" && sub.Name() != "completion" && !sub.IsAdditionalHelpTopicCommand() {
			out = append(out, allCommands(sub)...)
		}
	}
	return out
}

func TestEveryCommandHasHelpWithAnExample(t *testing.T) {
	all := allCommands(commands.NewRoot(&cli.Env{}))
	require.Greater(t, len(all), 20)
	for _, c := range all[1:] { // the root has an overview instead
		t.Run(c.CommandPath(), func(t *testing.T) {
			require.NotEmpty(t, c.Short)
			for line := range strings.SplitSeq(c.Example, "\n") {
				require.Contains(t, line, "locus ")
			}
			path := strings.Fields(c.CommandPath())[1:]
			a := locus(t, nil, append(path, "--help")...)
			require.Zero(t, a.code)
			require.Empty(t, a.err)
			require.Contains(t, a.out, "Examples:\n"+c.Example)
		})
	}
}

// TestWrongUse lists common mistakes: each prints one line that names the cause. No node runs.
func TestWrongUse(t *testing.T) {
	for line, want := range map[string]string{
		"bogus":                            `unknown command "bogus" for "locus"`,
		"keyspace bogus":                   `unknown command "bogus" for "locus keyspace" (see locus keyspace --help)`,
		"fn bogus":                         `unknown command "bogus" for "locus fn"`,
		"get":                              "locus get takes at least 1 argument, not 0: locus get KEY...",
		"put a":                            "locus put takes 2 arguments, not 1: locus put KEY VALUE",
		"scan x":                           "locus scan takes no arguments, not 1: locus scan",
		"keyspace create":                  "locus keyspace create takes 1 argument, not 0: locus keyspace create NAME",
		"keyspace rename a":                "locus keyspace rename takes 2 arguments, not 1: locus keyspace rename FROM TO",
		"range transfer 1":                 "locus range transfer RANGE STORE",
		"put a b --file c":                 "locus put takes the value from --file, and 1 argument, not 2: locus put KEY --file FILE",
		"put a --file /nonexistent":        "/nonexistent: no such file or directory",
		"put a b --if-absent --if-value c": "--if-absent, --if-exists, --if-value and --if-timestamp cannot be combined",
		"put a b --if-timestamp 5":         `--if-timestamp "5" is not a timestamp`,
		"get a --raw -o json":              "--raw and --output json cannot be combined",
		"put a -x":                         "unknown shorthand flag: 'x' in -x (write all flags first, then --, then arguments that begin with a dash)",
		"keyspce list":                     `unknown command "keyspce" for "locus"; did you mean "keyspace"?`,
		"keyspace ls":                      `unknown command "ls" for "locus keyspace"; did you mean "list"?`,
		"set a b":                          `unknown command "set" for "locus"; did you mean "put"?`,
		"scan --perfix a":                  "locus scan: unknown flag: --perfix; did you mean --prefix?",
		"scan --timeout 5min":              `"5min" is not a duration such as 90 (seconds), 500ms`,
		"get --bogus a":                    "locus get: unknown flag: --bogus (see locus get --help)",
		"scan --limit many":                `invalid argument "many" for "--limit"`,
		"scan --limit -1":                  "--limit -1 is negative",
		"scan --prefix a --start b":        "--prefix cannot be combined with --start or --end",
		"scan --prefix a --end b":          "--prefix cannot be combined with --start or --end",
		"scan --start b --end a":           "--start b is not before --end a",
		"fn run f --start b --end b":       "--start b is not before --end b",
		"scan --addr 127.0.0.1:70000 --timeout 100ms":        `address "127.0.0.1:70000" is not host:port`,
		"get a --output yaml":                                `--output "yaml" must be text, json or csv`,
		"status -o csv":                                      "locus status does not support --output csv: use text or json",
		"get a --timeout -1s":                                "--timeout -1s is negative",
		"get xyz --hex":                                      `key "xyz" is not hexadecimal`,
		"get a --consistency best":                           `--consistency "best" must be linearizable, snapshot, snapshot=TIMESTAMP, stale=DURATION or eventual`,
		"scan --consistency stale":                           `--consistency "stale" must be`,
		"get a --consistency stale=soon":                     `"soon" is not a duration`,
		"get a --consistency stale=-1s":                      `"-1s" is not a duration`,
		"scan --consistency snapshot=yesterday":              `snapshot=yesterday: expected a timestamp`,
		"get a --consistency snapshot=1.2":                   `snapshot=1.2: expected a timestamp`,
		"get a --consistency snapshot=-1.00000":              `snapshot=-1.00000: expected a timestamp`,
		"check --time 0s":                                    "--time must not be 0",
		"check --nodes 2":                                    "--nodes 2 is not between 3 and 9",
		"check --clients 1000":                               "--clients 1000 is not between 1 and 64",
		"check --nemesis flood":                              `--nemesis "flood" is none of [kill pause partition transfer split merge]`,
		"put a b --ttl -1s":                                  "--ttl -1s is less than a millisecond",
		"put a b --ttl 1us":                                  "--ttl 1µs is less than a millisecond",
		"import usage_test.go --key a//b":                    `key template "a//b": part "" names no field`,
		"import /nonexistent --key a":                        "/nonexistent: no such file or directory",
		"import . --key a":                                   ". is a directory",
		"export":                                             "locus export takes 1 argument, not 0: locus export FILE",
		"export .":                                           ". is a directory",
		"export usage_test.go":                               "usage_test.go exists; --replace replaces it once the export is complete",
		"export f.csv":                                       "locus scan --output csv",
		"export - --prefix a --start b":                      "--prefix cannot be combined with --start or --end",
		"export - -o csv":                                    "locus export does not support --output csv: use text or json",
		"fn register f /nonexistent":                         "/nonexistent: no such file or directory",
		"fn new f":                                           "--lang is required: ts, go, rust or c",
		"fn new --lang zig f":                                `unknown language "zig": must be one of ts, go, rust, c`,
		"fn new --lang go a/b":                               `the name "a/b" may contain only letters, digits, '-' and '_'`,
		"fn test --key a":                                    "--key needs FILE.wasm; to call a function of a project: locus fn test DIR FUNCTION",
		"fn build a b":                                       "locus fn build takes at most 1 argument, not 2",
		"fn dev main_test.go":                                "main_test.go is not a TypeScript or JavaScript file",
		"fn test x.wasm 1 2":                                 "locus fn test passes at most one argument to the function",
		"fn test /nonexistent.wasm":                          "/nonexistent.wasm: no such file or directory",
		"fn test x.wasm --ranges 0":                          "--ranges 0 is less than 1",
		"fn test x.wasm --key a --group b":                   "--key and --group cannot be used together",
		"fn call":                                            "locus fn call takes a name and at most one argument, not 0",
		"fn call square five":                                `argument "five" is not JSON`,
		"fn run f 1 2":                                       "locus fn run takes a name and at most one argument, not 3",
		"query extra":                                        "locus query takes no arguments, not 1: locus query",
		"query --select key --agg count()":                   "--select and --agg cannot be used together",
		"query --select key --top 3":                         "--top with --select requires --by",
		"query --limit 5":                                    "--limit requires --select",
		"query --key-order":                                  "--key-order requires --select",
		"query --select key --limit -1":                      "--limit -1 is negative",
		"query --top -1":                                     "--top -1 is negative",
		"query --delimiter ::":                               `--delimiter "::" is not one byte`,
		"query --prefix a --start b":                         "--prefix cannot be combined with --start or --end",
		"range split":                                        "takes either a range ID or --at KEY",
		"range split 7 --at a":                               "takes either a range ID or --at KEY",
		"range split zero":                                   `"zero" is not a valid range ID`,
		"range transfer 1 0":                                 `"0" is not a valid store ID`,
		"keyspace create a --partition x":                    `--partition "x" is neither range nor hash`,
		"keyspace create a --group-delim / --group-depth 0":  "--group-delim needs a --group-depth of at least 1, not 0",
		"keyspace create a --group-delim ab --group-depth 1": `--group-delim "ab" is not one byte`,
		"keyspace create a --group-delim /":                  "--group-delim needs a --group-depth of at least 1, not 0",
		"keyspace create a --group-depth 1":                  "--group-depth needs --group-delim",
		"keyspace create a --group-delim / --group-depth 1 --group-len 2": "--group-len cannot be combined with --group-delim or --group-depth",
		"keyspace create a --group-len -1":                                "can't be negative",
		"keyspace create a --partition hash --split-at b":                 "--split-at is for range partition",
		"keyspace create a --split-into 4":                                "--split-into is for hash partition",
		"keyspace create a --split-at zz --hex":                           `--split-at: key "zz" is not hexadecimal`,
		"start extra":                                                     "locus start takes no arguments, not 1",
		"start --log-format xml --insecure":                               `--log-format "xml" is invalid: must be text or json`,
		"start --log-level loud --insecure":                               `--log-level "loud" must be debug, info, warn or error`,
		"start":                                                           "--tls-ca, --tls-cert and --tls-key",
		"start --insecure --listen 0.0.0.0:7400":                          "--insecure: it allows loopback addresses only",
		"start --insecure --listen nowhere":                               "--listen",
		"start --insecure --join nowhere":                                 "--join",
		"demo --rows -1":                                                  "--rows -1 is negative",
		"demo extra":                                                      "locus demo takes no arguments, not 1",
	} {
		t.Run(line, func(t *testing.T) {
			args := append(strings.Fields(line), "--addr", "127.0.0.1:1", "--timeout", "100ms")
			if strings.Contains(line, "--timeout") {
				args = strings.Fields(line)
			}
			locus(t, nil, args...).fails(t, want)
		})
	}
}

func TestNoNode(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		for _, line := range []string{"get a", "put a b", "scan", "status", "status --wait", "node list", "fn call square 5"} {
			locus(t, nil, append(strings.Fields(line), "--addr", "127.0.0.1:1", "--timeout", "200ms")...).fails(t, "127.0.0.1:1")
		}
	})
}

// TestNoNodeFailsSoon: a command fails within seconds, not after --timeout, if no node runs.
func TestNoNodeFailsSoon(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		begun := time.Now()
		locus(t, nil, "get", "a", "--addr", "127.0.0.1:1,127.0.0.1:2").fails(t, "no node runs at 127.0.0.1:1, 127.0.0.1:2: connection refused")
		require.Less(t, time.Since(begun), cli.DefaultTimeout/2)
	})
}

func TestFlagsGoBeforeTheEnvironment(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := map[string]string{"LOCUS_ADDR": "127.0.0.1:2", "LOCUS_TLS_CA": "/nonexistent.pem"}
		locus(t, env, "get", "a").fails(t, "--tls-ca: open /nonexistent.pem")
		env["LOCUS_TLS_CA"] = ""
		locus(t, env, "get", "a").fails(t, "127.0.0.1:2")
		locus(t, env, "get", "a", "--addr", "127.0.0.1:1").fails(t, "127.0.0.1:1")
	})
}

func TestVersion(t *testing.T) {
	a := locus(t, nil, "version")
	require.Equal(t, a.out, locus(t, nil, "--version").out)
	require.Zero(t, a.code)
	require.Regexp(t, `^locus \S+ go\S+ \w+/\w+\n$`, a.out)
	require.Contains(t, locus(t, nil, "version", "-o", "json").out, `"version": `)
}

// TestDefaultsFitThoseOfNodes: the commands of clients repeat these values, because they do not import the server.
func TestDefaultsFitThoseOfNodes(t *testing.T) {
	require.Equal(t, "["+server.DefaultListen+"]", commands.NewRoot(&cli.Env{}).PersistentFlags().Lookup("addr").DefValue)
	require.Equal(t, server.DefaultDeadAfter+time.Minute, admincmd.WaitTimeout)
}
