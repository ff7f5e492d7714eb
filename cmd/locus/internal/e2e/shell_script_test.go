package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestShellScript: without a terminal the lines run without a prompt, and the first failure ends the script.
func TestShellScript(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locusWith(t, "\ufeff# a comment\r\nput a 'x\ny'\r\n\r\n\ufeffget a", env, "shell").is(t, "x\ny\n")

		const lines = "put a 1\nget 'b\n'\nget a\nget c\n"
		a := locusWith(t, lines, env, "shell")
		require.Equal(t, answer{err: "line 2: key not found\n", code: locus(t, env, "get", "b").code}, a)
		a = locusWith(t, lines, env, "shell", "--keep-going")
		require.Equal(t, "1\n", a.out)
		require.Equal(t, "line 2: key not found\nline 5: key not found\n2 commands failed\n", a.err)
		require.Equal(t, locus(t, env, "get", "b").code, a.code)

		// Operators of other shells are refused. If they were taken as text, b would be deleted too.
		locusWith(t, "put b 1\nput c 1\nput b;c 1\ndelete c # and b keeps its value", env, "shell").is(t, "")
		for _, line := range []string{"delete a; get b", "delete a #b b", "delete a > b", "delete a && get b", "delete b;"} {
			a := locusWith(t, line, env, "shell")
			require.Equal(t, cli.StatusUsage, a.code, line)
			require.Contains(t, a.err, "needs quotes to be text")
		}
		// So is all else that would write or delete other keys and values than its author sees.
		for line, want := range map[string]string{
			"delete a\u00a0# not b":                "character U+00A0",
			"delete “a b c”":                       "character U+201C",
			"delete a –-if-value b":                "character U+2013",
			"put a\u200b 2 --if-absent":            `"a\u200b" contains the typographic or invisible character`,
			`put a {"n":1}`:                        "within a word",
			"put a O'Brien":                        "within a word",
			"put a 'tis\ndelete b\n'":              "continues into",
			"put c | 'x\ndelete b\n'":              "were not run",
			"put c “x\ndelete b\n”":                "character U+201C",
			"put a O'Brien\nput c 'x\ndelete b\n'": "within a word",
			"# a comment\rdelete b\r":              "carriage return",
			"put a \xe9t\xe9":                      "not UTF-8",
			"\xff\xfeg\x00e\x00t\x00 \x00a\x00":    "not UTF-8",
		} {
			require.Contains(t, locusWith(t, line, env, "shell", "--keep-going").err, want)
		}
		require.Equal(t, cli.StatusNotFound, locusWith(t, "get none\nput a O'Brien", env, "shell", "--keep-going").code)
		locus(t, env, "scan").is(t, "a\t1\nb\t1\nb;c\t1\n")

		for line, want := range map[string]string{
			"gte a":              `did you mean`,
			"put a 'b":           "line 1: a quote is not closed",
			"put a b | rm":       "only at a terminal",
			"| less":             "only at a terminal",
			"start --insecure":   `with "locus start"`,
			"demo":               `with "locus demo"`,
			"shell":              "already in the shell",
			"completion bash":    "tab completion is built in",
			"set a b":            "to write a key: put a b",
			"set output loud":    "loud",
			"set -- timeout -1s": "--timeout -1s is negative",
			"set timing maybe":   "timing must be on or off",
			"use nowhere":        "nowhere",
			"import - --key id":  "the shell reads its commands from standard input",
		} {
			simnet.Step(t, line, func(t *testing.T) {
				a := locusWith(t, line, env, "shell")
				require.NotZero(t, a.code)
				require.Empty(t, a.out)
				require.Equal(t, 1, strings.Count(a.err, "\n"), a.err)
				require.Contains(t, a.err, want)
			})
		}
	})
}

// TestShellSettings: the settings of the session apply to every command, unless the command's own line overrides them
// for itself.
func TestShellSettings(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "keyspace", "create", "flights")
		locus(t, env, "put", "a", "default").is(t, "")
		locus(t, env, "put", "a", "flights", "-k", "flights").is(t, "")
		env["LOCUS_KEYSPACE"] = "flights"
		for lines, want := range map[string]string{
			"get a":                                          "flights\n",
			"get a -k default\nget a":                        "default\nflights\n",
			"use default\nget a":                             "default\n",
			"set keyspace default\nget a":                    "default\n",
			"put --hex 6162 c\nget ab":                       "c\n",
			"set hex on\nget 61\nget --hex=false a":          "flights\nflights\n",
			"scan --limit 1 --reverse -o json\nscan --end b": "", // filled in below
			"GET a\nlocus get a\nquit\nget a":                "flights\nflights\n",
		} {
			if want == "" {
				want = locus(t, env, "scan", "--limit", "1", "--reverse", "-o", "json").out + locus(t, env, "scan", "--end", "b").out
			}
			simnet.Step(t, lines, func(t *testing.T) { locusWith(t, lines, env, "shell").is(t, want) })
		}
		bad := map[string]string{"LOCUS_ADDR": "127.0.0.1:1"}
		locusWith(t, "set addr "+env["LOCUS_ADDR"]+"\nget a", bad, "shell").is(t, "default\n")
		a := locusWith(t, "get a --timeout 1m --addr "+env["LOCUS_ADDR"]+"\nget a", nil, "shell", "--addr", "127.0.0.1:2")
		require.Equal(t, "default\n", a.out)
		require.Contains(t, a.err, "line 2: no node runs at 127.0.0.1:2: connection refused")
	})
}
