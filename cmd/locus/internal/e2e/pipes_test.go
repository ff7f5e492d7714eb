//go:build integration

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestBytesInAndOut: a value from a file or from standard input is read back unchanged.
func TestBytesInAndOut(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		content := make([]byte, keys.MaxValueLen)
		rand.NewChaCha8([32]byte{1}).Read(content)
		file := filepath.Join(t.TempDir(), "f")
		require.NoError(t, os.WriteFile(file, content, 0o600))
		same := func(key string) {
			t.Helper()
			got := locus(t, env, "get", key, "--raw")
			require.Empty(t, got.err)
			require.True(t, got.out == string(content), "%d bytes", len(got.out))
		}
		locus(t, env, "put", "k", "--file", file).is(t, "")
		same("k")
		locusWith(t, string(content), env, "put", "l", "-").is(t, "")
		same("l")
		locusWith(t, "", env, "put", "none", "-").is(t, "")
		locus(t, env, "get", "none", "--raw").is(t, "")
		locus(t, env, "get", "none").is(t, "\n")

		require.NoError(t, os.WriteFile(file, append(content, 'x'), 0o600))
		locus(t, env, "put", "k", "--file", file).fails(t, "f has 524,289 bytes; a value has at most 524,288")
		in := &endlessInput{}
		var errs strings.Builder
		code := commands.Run(simnet.Context(t), []string{"put", "k", "-"}, cli.Streams{In: in, Out: io.Discard, Err: &errs, Getenv: func(k string) string { return env[k] }})
		require.Equal(t, cli.StatusFailed, code)
		require.Equal(t, "standard input has more than the 524,288 bytes that a value can have\n", errs.String())
		require.Less(t, in.read, 2*keys.MaxValueLen)
		same("k")
	})
}

// endlessInput is an endless input that counts the bytes that were read.
type endlessInput struct{ read int }

func (b *endlessInput) Read(p []byte) (int, error) {
	b.read += len(p)
	return len(p), nil
}

// TestTextInPipes: cut and grep can process the output of scan, and other commands accept its keys, whatever bytes they
// have.
func TestTextInPipes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		want := map[string]string{
			"AT&T <a>":     `{"name":"AT&T","say":"\"hi\"\n"}`,
			"10\u00a0kg":   "no\u00a0break",
			"👩\u200d🚀":     "emoji 👩\u200d🚀",
			"tab\tbehind":  "a\tb",
			`tab\x09same`:  `a\x09b`,
			`tab\tno`:      `C:\temp\new`,
			"line\nend":    "a\nb\r\n",
			"not\xffUTF-8": "\xff\x00",
		}
		for key, value := range want {
			locusWith(t, value, env, "put", key, "-").is(t, "")
		}
		scan := locus(t, env, "scan")
		require.Empty(t, scan.err)
		lines := strings.Split(strings.TrimSuffix(scan.out, "\n"), "\n")
		require.Len(t, lines, len(want))
		var first []string
		for _, line := range lines {
			require.Equal(t, 1, strings.Count(line, "\t"), "%q has two columns", line)
			key, _, _ := strings.Cut(line, "\t")
			first = append(first, key)
		}
		require.Contains(t, lines, `AT&T <a>`+"\t"+`{"name":"AT&T","say":"\"hi\"\n"}`)
		require.Contains(t, lines, "10\u00a0kg\tno\u00a0break")
		require.Contains(t, lines, `tab\x09behind`+"\t"+`a\x09b`)
		require.Contains(t, lines, `tab\x5cx09same`+"\t"+`a\x5cx09b`)
		require.Contains(t, lines, `tab\tno`+"\t"+`C:\temp\new`)
		require.Equal(t, strings.Join(first, "\n")+"\n", locus(t, env, "scan", "--keys-only").out)

		locusWith(t, strings.Join(first, "\r\n"), env, "get", "-").is(t, scan.out)
		got := map[string]string{}
		for _, args := range [][]string{{"scan", "-o", "json"}, {"get", "-", "-o", "json"}} {
			clear(got)
			for line := range strings.Lines(locusWith(t, strings.Join(first, "\n"), env, args...).out) {
				var r struct {
					Key       string
					KeyBase64 []byte `json:"key_base64"`
					Value     *string
					Base64    []byte `json:"value_base64"`
				}
				require.NoError(t, json.Unmarshal([]byte(line), &r))
				require.Contains(t, first, r.Key)
				if r.KeyBase64 != nil {
					r.Key = string(r.KeyBase64)
				}
				if r.Value == nil {
					r.Value = ptr(string(r.Base64))
				}
				got[r.Key] = *r.Value
			}
			require.Equal(t, want, got)
		}
		locusWith(t, scan.out, env, "delete", "-").fails(t, "line 1 of standard input: unexpected tab in a key")
		locusWith(t, strings.Join(first, "\n"), env, "delete", "-").is(t, "")
		locus(t, env, "scan").is(t, "")
	})
}

func ptr[T any](v T) *T { return &v }

func TestSeveralKeys(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for _, k := range []string{"a", "b", "c"} {
			locus(t, env, "put", k, "v"+k).is(t, "")
		}
		locus(t, env, "get", "c", "a").is(t, "c\tvc\na\tva\n")
		locus(t, env, "get", "c", "a", "--raw").is(t, "vcva")
		locus(t, env, "get", "c", "a", "-o", "csv").is(t, "key,value\nc,vc\na,va\n")
		require.Equal(t, answer{"a\tva\n", "key not found: x\nkey not found: y\n", cli.StatusNotFound}, locus(t, env, "get", "x", "a", "y"))
		require.Equal(t, answer{"a\tva\n", "key not found: x\n", cli.StatusNotFound}, locusWith(t, "x\n\na\n", env, "get", "-"))
		locusWith(t, "a\nb", env, "get", "-", "c").is(t, "a\tva\nb\tvb\nc\tvc\n")
		locusWith(t, "61\n62\n", env, "get", "-", "--hex").is(t, "61\tva\n62\tvb\n")
		locus(t, env, "delete", "a", "nothere", "b").is(t, "")
		locus(t, env, "scan").is(t, "c\tvc\n")

		require.Zero(t, locus(t, env, "keyspace", "create", "cut", "--split-at", "b,c").code)
		for _, k := range []string{"a", "b", "c"} {
			locus(t, env, "put", k, "v"+k, "-k", "cut").is(t, "")
		}
		locus(t, env, "get", "c", "a", "b", "-k", "cut").is(t, "c\tvc\na\tva\nb\tvb\n")

		// More keys than one batch holds.
		var keys, records strings.Builder
		for i := range 2*cli.KeysAtOnce + 1 {
			fmt.Fprintf(&keys, "n%04d\n", i)
			fmt.Fprintf(&records, "n%04d\t\n", i)
		}
		require.Equal(t, 2*cli.KeysAtOnce+1, strings.Count(locusWith(t, keys.String(), env, "get", "-").err, "\n"))
	})
}

// TestAskAndAnswer: a program that writes one key gets the answer before it writes the next one.
func TestAskAndAnswer(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "put", "a", "1").is(t, "")
		in, ask := io.Pipe()
		read, out := io.Pipe()
		ended := make(chan int, 1)
		go func() {
			ended <- commands.Run(simnet.Context(t), []string{"get", "-"}, cli.Streams{In: in, Out: out, Err: io.Discard, Getenv: func(k string) string { return env[k] }})
		}()
		answer := make([]byte, 100)
		for range 2 {
			_, err := io.WriteString(ask, "a\n")
			require.NoError(t, err)
			n, err := read.Read(answer)
			require.NoError(t, err)
			require.Equal(t, "a\t1\n", string(answer[:n]))
		}
		require.NoError(t, ask.Close())
		require.Zero(t, <-ended)
	})
}

func TestNumbersBelowZero(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locus(t, env, "put", "temperature", "-5").is(t, "")
		locus(t, env, "get", "temperature").is(t, "-5\n")
		locus(t, env, "-k", "default", "put", "temperature", "-.5e3", "--ttl", "60").is(t, "")
		locus(t, env, "get", "temperature").is(t, "-.5e3\n")
		locus(t, env, "put", "--", "-x", "-y").is(t, "")
		locus(t, env, "get", "--", "-x").is(t, "-y\n")
		locus(t, env, "fn", "call", "counter", "--key", "x", "-1").is(t, "-1\n")
		locus(t, env, "fn", "call", "counter", "-1", "--key", "x").is(t, "-2\n")
		locusWith(t, " -1\n", env, "fn", "call", "counter", "-", "--key", "y").is(t, "-1\n")
		locusWith(t, "1 2", env, "fn", "call", "counter", "-", "--key", "y").fails(t, "standard input is not one JSON value")
		locus(t, env, "put", "--if-value", "-2", "x", "-3").is(t, "")
		locus(t, env, "get", "x", "--timeout", "50").is(t, "-3\n")
	})
}

// TestFunctionsKeepTheTimeToLive: a counter with a time to live keeps it when any function increments it, in any mode.
func TestFunctionsKeepTheTimeToLive(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locus(t, env, "fn", "register", "guest", goguest.File(t, "examples/guests/go/counter")).code)
		expires := func(key string) string {
			var item struct{ Expires string }
			require.NoError(t, json.Unmarshal([]byte(locus(t, env, "get", key, "-o", "json").out), &item))
			return item.Expires
		}
		locus(t, env, "put", "t", "1", "--ttl", "1h").is(t, "")
		at := expires("t")
		require.NotEmpty(t, at)
		for i, line := range []string{"fn call counter --key t 1", "fn call counter --key t 1 --optimistic", "fn call guest --key t 1"} {
			locus(t, env, strings.Fields(line)...).is(t, fmt.Sprintln(i+2))
			require.Equal(t, at, expires("t"), line)
		}
		dry := locus(t, env, "fn", "call", "counter", "--key", "t", "1", "--dry-run", "--optimistic")
		require.Regexp(t, `^5\nput\tt\t5\texpires in (1h0m0s|59m\d+s)\n$`, dry.out)
		locus(t, env, "fn", "call", "counter", "--key", "new", "1").is(t, "1\n")
		require.Empty(t, expires("new"))
	})
}

func TestConditions(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		refused := func(line, why string) {
			t.Helper()
			a := do(line)
			a.fails(t, why)
			require.Equal(t, cli.StatusCondition, a.code)
		}
		refused("put a 0 --if-exists", `the key "a" does not exist`)
		refused("put a 0 --if-value x", `the key "a" does not exist; its value must be "x"`)
		do("put a 1 --if-absent").is(t, "")
		refused("put a 2 --if-absent", `it must not exist`)
		do("put a 2 --if-exists").is(t, "")
		refused("put a 3 --if-value 1", `its value must be "1"`)
		do("put a 3 --if-value 2").is(t, "")
		var item struct{ Timestamp string }
		require.NoError(t, json.Unmarshal([]byte(do("get a -o json").out), &item))
		do("put a 4 --if-timestamp "+item.Timestamp).is(t, "")
		refused("put a 5 --if-timestamp "+item.Timestamp, "it must have been written at "+item.Timestamp)
		refused("delete a --if-value 3", `its value must be "3"`)
		do("delete a --if-value 4").is(t, "")
		do("scan").is(t, "")

		refused("delete a --if-exists", `the key "a" does not exist`)
		do("put a 1").is(t, "")
		refused("delete a b --if-exists", `the key "b" does not exist`)
		do("scan").is(t, "") // each key was deleted on its own
	})
}

// TestJobsAreTakenOnce: of several workers that delete a key with --if-exists, exactly one succeeds.
func TestJobsAreTakenOnce(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for range 10 {
			locus(t, env, "put", "job", "x").is(t, "")
			codes := make(chan int)
			for range 4 {
				go func() { codes <- locus(t, env, "delete", "job", "--if-exists").code }()
			}
			got := map[int]int{}
			for range 4 {
				got[<-codes]++
			}
			require.Equal(t, map[int]int{0: 1, cli.StatusCondition: 3}, got)
		}
	})
}

// TestPages: --after continues a scan behind the last key of another one, in both directions.
func TestPages(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locusWith(t, "a\t1\nb/1\t2\nb/2\t3\nb/3\t4\nc\t5\n", env, "put", "-").is(t, "")
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		do("scan --prefix b/ --after b/1 --limit 1").is(t, "b/2\t3\n")
		do("scan --prefix b/ --after b/2 --reverse").is(t, "b/1\t2\n")
		do("scan --after b/21 --keys-only").is(t, "b/3\nc\n")
		do("scan --after c").is(t, "")
		do("scan --after 622f33 --hex").is(t, "63\t5\n")
		require.Equal(t, 5, strings.Count(locus(t, env, "scan", "--after", "").out, "\n"), "the first page goes on behind no key")
		require.Regexp(t, `^{"key":"c","timestamp":"[0-9.]+"}\n$`, do("scan --after b/3 --keys-only -o json").out)
	})
}

func TestDidYouMean(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locus(t, env, "keyspace", "create", "flights").code)
		locus(t, env, "scan", "-k", "flihgts").fails(t, `keyspace "flihgts" does not exist; did you mean "flights"?`)
		locus(t, env, "fn", "call", "conter", "--key", "a", "1").fails(t, `did you mean "counter"?`)
		require.NotContains(t, locus(t, env, "scan", "-k", "orders").err, "did you mean")
	})
}

// TestCompletion requests completions as the scripts of shells do. The answer is one completion a line, and then a
// number with cobra's directive.
func TestCompletion(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locus(t, env, "keyspace", "create", "flights-2.0").code)
		for _, key := range []string{"user/1", "user/a b:c=$x", "user/\n", "visits"} {
			locus(t, env, "put", key, "1").is(t, "")
		}
		const (
			alone     = ":4\n"
			files     = ":0\n"
			extension = ":8\n"
		)
		for line, want := range map[string]string{
			"keyspace show ":                    "default\nflights-2.0\n" + alone,
			"keyspace show f":                   "flights-2.0\n" + alone,
			"keyspace create f":                 alone,
			"scan -k fl":                        "flights-2.0\n" + alone,
			"fn call c":                         "counter\n" + alone,
			"fn call counter ":                  alone,
			"get u":                             "user/1\nuser/a b:c=$x\n" + alone,
			"get user/1 v":                      "visits\n" + alone,
			"get --hex 75736":                   "757365722f0a\n757365722f31\n757365722f6120623a633d2478\n" + alone,
			"put visits ":                       alone,
			"import ":                           files,
			"put logo --file ":                  files,
			"fn register f ":                    "wasm\n" + extension,
			"scan --output ":                    "text\njson\ncsv\n" + alone,
			"get a --consistency ":              "linearizable\nsnapshot\nstale=\neventual\n" + alone,
			"keyspace show --addr 127.0.0.1:1 ": alone,
			"scan --limit ":                     alone,
		} {
			a := locus(t, env, append([]string{cobraComplete}, strings.Split(line, " ")...)...)
			require.Zero(t, a.code, line)
			require.Equal(t, want, a.out, "%s: %s", line, a.err)
		}
		require.Contains(t, locus(t, env, cobraComplete, "get", "-k", "orders", "u").err, `completion failed: locus: keyspace "orders" does not exist`)
		for _, shell := range []string{"bash", "zsh", "fish"} {
			require.Greater(t, len(locus(t, nil, "completion", shell).out), 1000)
		}
		require.Contains(t, locus(t, nil, "--help").out, "source <(locus completion bash)")
	})
}
