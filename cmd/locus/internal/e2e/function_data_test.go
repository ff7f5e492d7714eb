//go:build integration

package e2e

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/fncmd"
	"github.com/locuskv/locus/internal/testutil/goguest"
)

// TestFnTestExpiry: records of "locus scan -o json" live as long as they would in the cluster.
func TestFnTestExpiry(t *testing.T) {
	t.Parallel()
	test := func(expires string) answer {
		data := dataFile(t, `{"key":"n","value":"1","timestamp":"1.1","expires":"`+expires+`"}`, `{"key":"o","value":"1","timestamp":"1.1"}`)
		return locus(t, nil, "fn", "test", goguest.File(t, "examples/guests/go/counter"), "5", "--data", data, "--key", "n")
	}
	a := test("2100-01-01T00:00:00Z")
	require.Contains(t, a.out, "result   6\n")
	require.Regexp(t, `wrote    n = 6, expires after \d+h`, a.out)
	a = test("2020-01-01T00:00:00Z")
	require.Contains(t, a.out, "result   5\n", "it has expired")
	require.Regexp(t, `^1 record of \S+ has already expired and is skipped\n$`, a.err)
	require.Contains(t, test("soon").err, `record 1: field "expires" is not a time`)
}

// TestFnTestTakesScans: the records that "scan" and "get" write as JSON are those that a function is tested on, byte
// for byte. The "key" of a binary key is only its display form.
func TestFnTestTakesScans(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(in string, args ...string) string {
			a := locusWith(t, in, env, args...)
			require.Zero(t, a.code, a.err)
			return a.out
		}
		want := map[string]string{
			"visits":         "37",
			"AT&T <a>":       `{"name":"AT&T","path":"C:\\x86"}`,
			"tab\tbehind":    "a\tb\n",
			`tab\x09same`:    `a\x09b`,
			"not\xffUTF-8":   "\xff\x00",
			"\x00\x00\x00\a": "",
			"00ff":           "\u2028\ufffd",
			"null":           "null",
		}
		for key, value := range want {
			do(value, "put", key, "-")
		}
		read := func(scan ...string) (map[string]string, string) {
			file := do("", scan...)
			var errs strings.Builder
			s := &cli.Env{Streams: cli.Streams{In: strings.NewReader(file), Err: &errs}}
			data, err := fncmd.TrialRecords(s, fncmd.Trial{Data: "-"})
			require.NoError(t, err, scan)
			got := map[string]string{}
			for _, r := range data.Records {
				got[string(r.Key)] = string(r.Value)
			}
			return got, errs.String()
		}
		for _, scan := range [][]string{{"scan", "-o", "json"}, {"scan", "-o", "json", "--hex"}, {"get", "-o", "json", "visits", "not\xffUTF-8"}} {
			wanted := maps.Clone(want)
			if scan[0] == "get" {
				maps.DeleteFunc(wanted, func(key, _ string) bool { return key != scan[3] && key != scan[4] })
			}
			got, errs := read(scan...)
			require.Equal(t, wanted, got, scan)
			require.Empty(t, errs)
		}

		do("", "delete", "not\xffUTF-8") // CSV is UTF-8 as a whole
		delete(want, "not\xffUTF-8")
		got, errs := read("scan", "-o", "csv")
		require.Equal(t, want, got)
		require.Empty(t, errs)
	})
}

func TestFnTest(t *testing.T) {
	t.Parallel()
	transfer := guestModules + "c/transfer.wasm"
	accounts := dataFile(t, `{"key":"accounts/a","value":"100"}`, `{"key_hex":"6163636f756e74732f62","value":5}`, `{"key":"other","value":{"x": [1, 2]}}`)
	csv := dataFile(t, "city,delay", "LAS,7", "SFO,1")
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{goguest.File(t, "examples/guests/go/square"), "5"}, "result   25\n"},
		{[]string{guestModules + "rust/square.wasm"}, "result   0\n"},
		{[]string{transfer, "a b 30", "--group", "accounts/", "--data", accounts}, "result   70 35\nwrote    accounts/a = 70\nwrote    accounts/b = 35\n"},
		{[]string{goguest.File(t, "examples/guests/go/counter"), "2", "--key", "n", "--data", dataFile(t, "key,value", "n,40")}, "result   42\nwrote    n = 42\n"},
		{[]string{goguest.File(t, "examples/guests/go/find"), `"[1,2]"`, "--data", accounts}, "output   \"other\"\nrecords  3 (88 B)\n"},
		{[]string{guestModules + "c/fieldsum.wasm", `"delay"`, "--data", csv, "--data-key", "city"}, "result   {\"count\":2,\"sum\":8}\nrecords  2 (86 B)\n"},
		{[]string{guestModules + "c/fixedsum.wasm", "1", "--data", dataFile(t, `{"key":"a","value_hex":"ff0500000000000000"}`)}, "result   {\"count\":1,\"sum\":5}\nrecords  1 (26 B)\n"},
		{[]string{goguest.File(t, "examples/guests/go/counter"), "2", "--key", "n", "--data", dataFile(t, "[", `{"key":"n","value":40}`, "]")}, "result   42\nwrote    n = 42\n"},
		{[]string{goguest.File(t, "examples/guests/go/find"), `"Müller"`, "--encoding", "ansi", "--data", dataFile(t, "key,value", "n,M\xfcller")}, "output   \"n\"\nrecords  1 (24 B)\n"},
	} {
		a := locus(t, nil, append([]string{"fn", "test"}, c.args...)...)
		require.Zero(t, a.code, "%v: %s", c.args, a.err)
		require.Equal(t, c.want, withoutFuel(t, a.out), c.args)
		require.Empty(t, a.err)
	}

	a := locus(t, nil, "fn", "test", transfer, "a b 30", "--group", "accounts/", "--data", accounts, "--output", "json")
	require.Zero(t, a.code, a.err)
	var got map[string]any
	require.NoError(t, json.Unmarshal([]byte(a.out), &got))
	require.NotZero(t, got["fuel"])
	delete(got, "fuel")
	require.Equal(t, map[string]any{
		"function": "transfer", "kind": "read-write", "codec": "raw", "result": "70 35", "logs": []any{}, "records": 0.0,
		"writes": []any{map[string]any{"key": "accounts/a", "value": "70"}, map[string]any{"key": "accounts/b", "value": "35"}},
	}, got)
}
