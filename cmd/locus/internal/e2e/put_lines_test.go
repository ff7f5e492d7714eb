//go:build integration

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands"
	"github.com/locuskv/locus/cmd/locus/internal/commands/kvcmd"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestPutRecords: put restores the output of scan exactly, whatever bytes the records have.
func TestPutRecords(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "keyspace", "create", "copy")
		for key, value := range map[string]string{
			"tab\tline\n":  "a\tb\r\n",
			`tab\x09same`:  `a\x09b`,
			"not\xffUTF-8": "\xff\x00",
			"empty":        "",
			"-":            `{"say":"\"hi\"\n"}`,
			"long":         strings.Repeat("\x00", keys.MaxValueLen),
		} {
			locusWith(t, value, env, "put", "--", key, "-").is(t, "")
		}
		for _, form := range [][]string{nil, {"--hex"}} {
			scan := locus(t, env, append(form, "scan")...).out
			locusWith(t, scan, env, append(form, "put", "-", "-k", "copy")...).is(t, "")
			require.True(t, scan == locus(t, env, append(form, "scan", "-k", "copy")...).out)
			locusWith(t, locus(t, env, "scan", "--keys-only").out, env, "delete", "-", "-k", "copy").is(t, "")
		}

		// The last record of a key wins. Empty lines are skipped, and "\r\n" is not part of a value.
		locusWith(t, "a\t1\r\n\r\nb\t2\na\t3", env, "put", "-", "-k", "copy", "--ttl", "1h", "-o", "json").is(t, "{\"records\":3}\n")
		locus(t, env, "scan", "-k", "copy").is(t, "a\t3\nb\t2\n")
		require.Contains(t, locus(t, env, "get", "a", "-k", "copy", "-o", "json").out, `"expires"`)
	})
}

// TestPutRecordsRefusesOtherLines: the error names the malformed line, and the lines before it are written.
func TestPutRecordsRefusesOtherLines(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for i, c := range []struct{ line, want string }{
			{"alone", "line 2 of standard input: there is no tab between a key and its value"},
			{"a\t1\t2", "line 2 of standard input: unexpected second tab"},
			{"a\t" + `GET /\x22`, `line 2 of standard input: \x22 is not an escape sequence that scan writes`},
			{"a\t" + `\xE2\x80`, `\xE2 is not an escape sequence`},
			{"\t1", "the key is empty"},
			{"a\t" + strings.Repeat("x", kvcmd.MaxRecordLine), "line 2 of standard input is longer than any record"},
			{"a\t" + strings.Repeat("x", keys.MaxValueLen+1), `"a"`},
		} {
			before := fmt.Sprintf("before%d", i)
			a := locusWith(t, before+"\t1\n"+c.line+"\nbehind\t1\n", env, "put", "-")
			require.Equal(t, cli.StatusFailed, a.code, c.want)
			require.Contains(t, a.err, c.want)
			if strings.HasPrefix(c.want, "line") {
				locus(t, env, "get", before).is(t, "1\n")
			}
		}
		require.Equal(t, cli.StatusNotFound, locus(t, env, "get", "behind").code)
		// With --raw, text is taken without unescaping it.
		locusWith(t, "raw\t"+`{"re":"\\x1b\x41"}`+"\t\n", env, "put", "-", "--raw").is(t, "")
		locus(t, env, "get", "raw").is(t, `{"re":"\\x1b\x41"}`+"\t\n")
		locus(t, env, "put", "a", "1", "--raw").fails(t, `--raw requires "put -"`)

		a := locusWith(t, "a\t1\n", env, "put", "-", "--if-absent")
		require.Equal(t, answer{err: "\"put -\" takes no conditions: they apply to a single key\n", code: cli.StatusUsage}, a)
	})
}

// TestScanWarnsOfExpiry: a copy that is made of the text of a scan never expires, so a redirected scan says so.
func TestScanWarnsOfExpiry(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locusWith(t, "a\t1\nb\t2\n", env, "put", "-", "--ttl", "1h").is(t, "")
		locus(t, env, "put", "c", "3").is(t, "")
		warnings := func(line, stdout, stderr string) int {
			dir := t.TempDir()
			open := func(name string) *os.File {
				f, err := os.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
				require.NoError(t, err)
				t.Cleanup(func() { f.Close() })
				return f
			}
			streams := cli.Streams{Out: open(stdout), Err: open(stderr), Getenv: func(k string) string { return env[k] }}
			require.Zero(t, commands.Run(simnet.Context(t), strings.Fields(line), streams))
			notes, err := os.ReadFile(filepath.Join(dir, stderr))
			require.NoError(t, err)
			return strings.Count(string(notes), "expiry times")
		}
		for line, want := range map[string]int{"scan": 1, "get a c": 1, "get a": 0, "scan --prefix c": 0, "scan --keys-only": 0, "scan -o json": 0} {
			require.Equal(t, want, warnings(line, "out", "err"), line)
		}
		require.Zero(t, warnings("scan", "both", "both"))
	})
}
