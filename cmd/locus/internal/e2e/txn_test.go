//go:build integration

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/kvcmd"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf"
)

func TestTxn(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		txn := func(in string, args ...string) answer {
			return locusWith(t, in, env, append([]string{"txn"}, args...)...)
		}
		require.Zero(t, do("keyspace create users --split-at m").code)
		file := filepath.Join(t.TempDir(), "file")
		require.NoError(t, os.WriteFile(file, []byte("\x00\r"), 0o600))

		txn("put a 'one two'\nlocus put -k users ann -5 --if-absent\n-k users put zoe 2 --ttl 3600\nput --hex 00ff --file "+file+
			"\nput b \"x\ny\"\nput c old\nput c \\\n new\nput -- d -x\nput e ''").is(t, "")
		const written, users = "\\x00\\xff\t\\x00\\x0d\na\tone two\nb\tx\\x0ay\nc\tnew\nd\t-x\ne\t\n", "ann\t-5\nzoe\t2\n"
		do("scan").is(t, written)
		do("scan -k users").is(t, users)
		require.Contains(t, do("get -k users zoe -o json").out, `"expires"`)

		// Conditions fail in the anchor's range and in others.
		for _, failing := range []string{
			"put c x --if-absent", "put -k users zoe x --if-absent", "delete -k users ann --if-value 4", "put -k users bob x --if-exists",
			"delete -k users ann bob --if-exists", "delete -k users zoe --if-timestamp 1767225600000.00001",
		} {
			a := txn("put zoe 1 --if-absent\n\n" + failing + "\ndelete a\n")
			a.fails(t, "line 3: locus: condition failed")
			require.Equal(t, cli.StatusCondition, a.code, failing)
		}
		txn("delete a\nput -k user x 1\n").fails(t, `line 2: locus: keyspace "user" does not exist; did you mean "users"?`)
		do("scan").is(t, written)
		do("scan -k users").is(t, users)

		// The flags of txn are the defaults of the lines, and no line changes them for the next.
		a := txn("delete -k default --hex=false a e --if-exists\nput 616e6e 6 --if-value -5\n", "-k", "users", "--hex", "-o", "json")
		var item kvcmd.ItemJSON
		require.NoError(t, json.Unmarshal([]byte(do("get -k users ann -o json").out), &item))
		a.is(t, fmt.Sprintf(`{"key":"a","timestamp":%[1]q}`+"\n"+`{"key":"e","timestamp":%[1]q}`+"\n"+`{"key":"616e6e","timestamp":%[1]q}`+"\n", item.Timestamp))

		require.NoError(t, os.WriteFile(file, []byte("put f 1\n"), 0o600))
		locusWith(t, "use users\ntxn "+file+"\nget f\n", env, "shell").is(t, "1\n")

		txn("\xff\xfep\x00u\x00t\x00 \x00a\x00 \x00b\x00c").fails(t, "truncated")

		for _, empty := range []string{"", "\ufeff\r\n", "# nothing\n"} {
			require.Equal(t, answer{err: "the input has no command, so nothing was written\n"}, txn(empty))
		}
		var large strings.Builder
		for i := range 5 {
			fmt.Fprintf(&large, "put large/%d %s\n", i, strings.Repeat("x", 500<<10))
		}
		txn(large.String()).fails(t, "size of a transaction's writes")
		do("scan --prefix large/").is(t, "")
	})
}

// TestTxnWrongLines: a wrong line is named, and the right line before it is not written.
func TestTxnWrongLines(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for _, c := range []struct {
			line, want string
			status     int
		}{
			{"get a", `a transaction supports only put and delete commands, not "get"`, cli.StatusUsage},
			{"SET a 1", `did you mean "put"?`, cli.StatusUsage},
			{"COMMIT;", "it begins and ends with the input", cli.StatusUsage},
			{"locus", `not "locus"`, cli.StatusUsage},
			{"put", "takes 2 arguments, not 0", cli.StatusUsage},
			{"put a hello world", "takes 2 arguments, not 3", cli.StatusUsage},
			{"delete", "at least 1 argument", cli.StatusUsage},
			{"put '' 1", "the key is empty", cli.StatusUsage},
			{"put a 'open\nput b 1", "a quote is not closed", cli.StatusUsage},
			{"put a 'open" + strings.Repeat("\nput b 1", 100_000), "not closed within 1000 lines", cli.StatusUsage},
			{"put a 'tis\ndelete c\nput b 'twas", `continues into "delete c"`, cli.StatusUsage},
			{"put a O'Brien\n# it's", "within a word", cli.StatusUsage},
			{"put a 'O''Brien'", "within a word", cli.StatusUsage},
			{`put a "say ""hi"""`, "within a word", cli.StatusUsage},
			{`put a C:\new`, "within a word", cli.StatusUsage},
			{`put a {"n":"ann"}`, "within a word", cli.StatusUsage},
			{`put a "n":1`, "within a word", cli.StatusUsage},
			{`put a size="10"`, "within a word", cli.StatusUsage},
			{`put a ^a\.b\$`, "within a word", cli.StatusUsage},
			{`put a "n";1`, "within a word", cli.StatusUsage},
			{`put a -- -n="1"`, "within a word", cli.StatusUsage},
			{"delete dir\\\n# keep b", "within a word", cli.StatusUsage},
			{"delete a\u00a0b", "U+00A0", cli.StatusUsage},
			{"put a 'v'\u00a0--if-absent", "U+00A0", cli.StatusUsage},
			{"delete a \u200b# b", "U+200B", cli.StatusUsage},
			{"delete a –if-value b", "U+2013", cli.StatusUsage},
			{"delete “a b c”", `"“a" contains the typographic or invisible character U+201C`, cli.StatusUsage},
			{"put a 1 \\", "ends after a backslash", cli.StatusUsage},
			{"delete a; delete b", "needs quotes", cli.StatusUsage},
			{"delete a | b", "needs quotes", cli.StatusUsage},
			{"put a -", "standard input", cli.StatusUsage},
			{"put a --file -", "standard input", cli.StatusUsage},
			{"delete -", "standard input", cli.StatusUsage},
			{"put a 1 --raw", "--raw requires", cli.StatusUsage},
			{"put a 1 --ttl soon", "--ttl", cli.StatusUsage},
			{"put a 1 --if-absnt", "did you mean --if-absent?", cli.StatusUsage},
			{"put a 1 --if-absent --if-exists", "cannot be combined", cli.StatusUsage},
			{"delete a --if-absent", "unknown flag", cli.StatusUsage},
			{"put a 1 --help", "--help is not allowed", cli.StatusUsage},
			{"put --hex xyz 1", "not hexadecimal", cli.StatusUsage},
			{"put -k '' a 1", "name", cli.StatusUsage},
			{"put a 1 --timeout 5", "give it to locus txn", cli.StatusUsage},
			{"put a 1 -o json", "give it to locus txn", cli.StatusUsage},
			{"delete --prefix a", "names each key", cli.StatusUsage},
			{"put first 2 --if-value 1", "line 1 writes the key first already", cli.StatusUsage},
			{"put a --file " + filepath.Join(t.TempDir(), "none"), "no such file", cli.StatusFailed},
			{"delete a\rdelete b", "carriage return", cli.StatusFailed},
			{"put caf\xe9 1", "is not UTF-8", cli.StatusFailed},
			{"p\x00u\x00t\x00", "zero byte", cli.StatusFailed},
			{"delete " + strings.Repeat("k", 5000), "4096", cli.StatusFailed},
			{"put a " + strings.Repeat("v", 600<<10), "524288", cli.StatusFailed},
		} {
			a := locusWith(t, "put first '1\n'\n"+c.line+"\n", env, "txn")
			a.fails(t, c.want)
			require.True(t, strings.HasPrefix(a.err, "line 3"), a.err)
			require.Equal(t, c.status, a.code, a.err)
		}
		locus(t, env, "scan").is(t, "")
		locus(t, env, "txn", "put", "a", "1").fails(t, "the commands are the lines of standard input")
	})
}

func TestCallOnSeveralKeys(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		number := udf.ReadWrite("number", func(_ context.Context, tx udf.Tx, _ any) (int, error) {
			for i, key := range tx.Call().Keys {
				if err := tx.Put(key, fmt.Append(nil, i)); err != nil {
					return 0, err
				}
			}
			return len(tx.Call().Keys), nil
		})
		n := locustest.New(t, locustest.Functions(number)).Nodes[0]
		do := func(line string) answer {
			return locus(t, map[string]string{"LOCUS_ADDR": n.Addr(), "LOCUS_KEYSPACE": "users"}, strings.Fields(line)...)
		}
		require.Zero(t, do("keyspace create users --split-at m").code)
		do("fn call number --key z --key a,b").is(t, "2\n")
		do("fn call number --hex --key 62 --key 79").is(t, "2\n")
		do("scan").is(t, "a,b\t1\nb\t0\ny\t1\nz\t0\n")
		do("fn call number --key a --key z --dry-run").fails(t, "cannot be used with more than one --key")
		do("fn call number --key a --key=").fails(t, "the key is empty")
	})
}
