package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/fncmd"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

const guestModules = "../../../../examples/guests/"

// dataFile writes a file of records.
func dataFile(t *testing.T, lines ...string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.WriteFile(name, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	return name
}

// withoutFuel drops the last line, whose number depends on the machine.
func withoutFuel(t *testing.T, out string) string {
	t.Helper()
	head, fuel, found := strings.Cut(out, "fuel     ")
	require.True(t, found, out)
	require.Regexp(t, `^[1-9][0-9,]*\n$`, fuel)
	return head
}

// TestFnTestFails: every failure prints one line that names the cause, and nothing else.
func TestFnTestFails(t *testing.T) {
	transfer, square := guestModules+"c/transfer.wasm", guestModules+"c/square.wasm"
	accounts := dataFile(t, `{"key":"accounts/a","value":"100"}`, `{"key":"accounts/b","value":"5"}`)
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{transfer, "a b 500", "--group", "accounts/", "--data", accounts}, `locus: function "transfer" failed (1): there is not enough in the account`},
		{[]string{transfer, "a b 5", "--group", "savings/"}, `locus: permission denied: function "transfer" may not read the key "savings/a"; it may read keys that begin with "accounts/" only`},
		{[]string{transfer, "a b 5", "--key", "accounts/", "--data", accounts}, "locus: the keys are not in the same group"},
		{[]string{transfer, "a b 5"}, "locus: the function is read-write: it is called on a key or on a group, and needs one of them"},
		{[]string{square, "--key", "k"}, "locus: the function is pure: it must be called without a key"},
		{[]string{square, "--timeout", "1ns"}, "locus fn test did not finish within --timeout 1ns"},
		{[]string{square, "five"}, `locus: argument "five" is not JSON; a string needs quotes, as in '"text"'`},
		{[]string{accounts}, "is not a WebAssembly module of version 1"},
		{[]string{square, "--data", "/nonexistent"}, "open /nonexistent: no such file or directory"},
		{[]string{square, "--data-key", "a"}, "--data-key, --format and --encoding require --data"},
		{[]string{square, "--data", accounts, "--data-key", "a//b"}, `key template "a//b": part "" names no field`},
		{[]string{square, "--data", accounts, "--data-key", "nothing"}, accounts + `: record 1: no field "nothing"`},
		{[]string{square, "--data", accounts, "--format", "xml"}, accounts + `: format "xml" is neither "csv" nor "json"`},
		{[]string{square, "--data", dataFile(t, `{"key":"a"}`)}, `: record 1: no field "value" (without --data-key a record has a key and a value)`},
		{[]string{square, "--data", dataFile(t, `{"key_hex":"xy","value":1}`)}, `: record 1: field "key_hex" is not hexadecimal`},
		{[]string{square, "--data", dataFile(t, `{"key":"a","value":1}`, `{"key":`)}, `: record 2: not a JSON object`},
		{[]string{square, "--data", dataFile(t, `{"key":"","value":1}`)}, "locus: keys: the key is empty"},
	} {
		a := locus(t, nil, append([]string{"fn", "test"}, c.args...)...)
		require.Equal(t, 1, a.code, c.args)
		require.Contains(t, a.err, c.want, c.args)
		require.Equal(t, 1, strings.Count(a.err, "\n"), a.err)
		require.Empty(t, a.out)
	}
}

// TestFnTestIgnoresTimeout: without an explicit --timeout, a run over a large file has no time limit.
func TestFnTestIgnoresTimeout(t *testing.T) {
	var out strings.Builder
	s := &cli.Env{Streams: cli.Streams{Out: &out, Getenv: os.Getenv}, Timeout: 1}
	c := fncmd.FunctionTest(s)
	c.SetArgs([]string{guestModules + "c/square.wasm", "5"})
	require.NoError(t, c.ExecuteContext(t.Context()))
	require.Equal(t, "result   25\n", withoutFuel(t, out.String()))
}

func TestFnNew(t *testing.T) {
	t.Chdir(t.TempDir())
	a := locus(t, nil, "fn", "new", "--lang", "rust", "adder")
	require.Zero(t, a.code, a.err)
	require.Contains(t, a.out, "made adder: 12 files; see adder/README.md\n")
	require.FileExists(t, "adder/locus/src/lib.rs")
	a = locus(t, nil, "fn", "new", "--lang", "c", "adder")
	require.Equal(t, 1, a.code)
	require.Equal(t, "adder exists and is not empty\n", a.err)
	a = locus(t, nil, "fn", "new", "--lang", "c", "other", "-o", "json")
	require.Zero(t, a.code, a.err)
	require.JSONEq(t, `{"folder":"other","files":["README.md","build.sh","data.jsonl","locus.h","other.c","tests.txt","totals/sales.jsonl","totals/totals.c"]}`, a.out)
}

func TestFnTestOnSeveralKeys(t *testing.T) {
	t.Parallel()
	accounts := dataFile(t, `{"key":"accounts/a","value":"100"}`, `{"key":"accounts/b","value":"5"}`)
	a := locus(t, nil, "fn", "test", guestModules+"c/transfer.wasm", "--data", accounts, "--key", "accounts/a", "--key", "accounts/b", "30")
	require.Contains(t, a.out, "accounts/a = 70", a.err)
	require.Contains(t, a.out, "accounts/b = 35")
}

func TestFnTestWithTablesAndQueues(t *testing.T) {
	t.Parallel()
	const module = "../../../../udf/wasm/testdata/tickets_c.wasm"
	table := "--table=box:seats=" + dataFile(t, `{"key":["tenant:string","seat:string"],"indexes":[{"name":"holder","fields":["tenant:string","holder:string"]}]}`)
	id := queuefmt.ID{1}
	delivery := queuefmt.Encode(queuefmt.Timer{Ready: queuefmt.Ready{ID: id}, InFlight: true, Token: 5}, nil)
	data := "--data=" + dataFile(t,
		`{"table":"box:seats","record":{"tenant":"acme","seat":"A1","holder":"ann"}}`,
		`{"key":"lock/sales/holder","value":{"token":9}}`,
		fmt.Sprintf(`{"keyspace":"mail","key":"%s","value_hex":"%x"}`, queuefmt.KeysOf("requests").Position(5), delivery))
	reserve := []string{"fn", "test", module, "--function=reserve", "--home=acme", "--caller=ann", "A2\n" + queuefmt.FormatReceipt(id, 5) + "\n9"}

	a := locus(t, nil, append(reserve, table, data, "--queue=mail/outbox")...)
	for _, want := range []string{
		`"seat":"A1"`, `wrote    box: ("acme", "seats", "A2") = {"tenant":"acme","seat":"A2","holder":"ann"}`,
		"wrote    mail: outbox/job/", "wrote    default: hold = A2, expires after 1h0m0s", "sent     note of default/note: A2",
	} {
		require.Contains(t, a.out, want, a.err)
	}
	for want, flags := range map[string][]string{
		"has never been opened":   {table, data},
		"add --table box:seats=":  {data},
		"must be NAME=FILE":       {"--table=box:seats"},
		"must be KEYSPACE/NAME":   {"--queue=outbox"},
		`"id" needs a type`:       {"--table=orders=" + dataFile(t, `{"key":["id"]}`)},
		`record 1 of box:seats: `: {table, "--data=" + dataFile(t, `{"table":"box:seats","record":{"tenant":7}}`)},
	} {
		require.Contains(t, locus(t, nil, append(reserve, flags...)...).err, want)
	}
}
