//go:build integration

package jsbuild

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/local"
)

// besideNode applies the function f, which a source defines, to each input: in Node.js, and in a module.
func besideNode(t *testing.T, source string, inputs []string) (want, got []any) {
	testflag.Program(t, "node")
	all, _ := json.Marshal(inputs)
	node := exec.Command("node", "--input-type=module")
	node.Dir, node.Env = project(t), append(os.Environ(), "TZ=UTC", "LC_ALL=en_US")
	node.Stdin = strings.NewReader(fmt.Sprintf("%s; console.log(JSON.stringify(%s.map(f)))", source, all))
	out, err := node.Output()
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(out, &want))

	module, log, err := buildSource(t, source+"; export const apply = sdk.pure(f)")
	require.NoError(t, err)
	assert.NotContains(t, log, "warning")
	f := compile(t, module, "apply")
	got = make([]any, len(inputs))
	for i, input := range inputs {
		out, err := f.CallPure(t.Context(), udf.CodecJSON, quote(input))
		require.NoError(t, err, input)
		require.NoError(t, json.Unmarshal(out.Result, &got[i]))
	}
	return want, got
}

func agreesWithNode(t *testing.T, source string, inputs ...string) {
	want, got := besideNode(t, source, inputs)
	for i, input := range inputs {
		assert.Equal(t, want[i], got[i], input)
	}
}

func combine(heads []string, tails ...string) (all []string) {
	for _, head := range heads {
		for _, tail := range tails {
			all = append(all, head+tail)
		}
	}
	return all
}

// The engine reads "2026-03-10 14:30:00-05:00" as 05:00, and with "-0500" as a day in the year 500.
func TestDates(t *testing.T) {
	days := []string{"2026-03-10", "2026-3-4", "2026/03/10", "3/10/2026", "03/10/26", "12/31/99", "March 10, 2026", "Tue Mar 10 2026",
		"Tue, 10 Mar 2026", "10-Mar-2026", "Sept. 3, 2026", "2026-02-30"}
	times := []string{" 14:30", " 14:30:00", " 4:30:59.5", " 14:30:00.123999"}
	zones := []string{"", "Z", "-05:00", "-0500", "-05", "+05:30", " +0530", " UTC", " GMT-0500 (Eastern Standard Time)", " GMT+1", " EST", " PDT", " +0000 UTC"}
	usual := slices.Concat(days, combine(combine(days, times...), zones...), combine(days, ", 2:30:00\u202fPM", " 12:05 am", " 12:05 PM EST", " GMT"),
		combine([]string{"2026-03-10T14:30", "2026-03-10t14:30:00", "2026-03-10T14:30:00.123456789", "2026-03-10T24:00:00"}, "", "Z", "-05:00", "+0530"),
		[]string{"2026", "2026-03", "March 2026", "0001-01-01T00:00:00Z", "+012026-03-10T00:00:00Z", "Tue Mar  3 14:30:00 2026",
			"Tue Mar 10 14:30:00 UTC 2026", "Tue Mar 10 14:30:00 2026 -0500", "Tue Mar 10 14:30:00 +0100 2026"})
	others := combine(combine([]string{"2026-03-10", "2026-13-01", "2026-03-32", "2026-00-10", "13/10/2026", "10.03.2026", "20260310", "0001-01-01", "Mar 10", "item 1", "", "1773153000"},
		"", " 14", " 14:30", "T14:30", "T25:00", "T24:30", "T14:60", "T23:59:60", " 24:00", " 14:30 PM", "T14:30:00,5", "T14:30:00.1234567891"),
		"", "Z", "-05", "-05:00", "+25:00", " CET", " -0500 UTC", " -0500 EST", " EST+1", "-05:00:30", "[Europe/Paris]")
	inputs := slices.Concat(usual, others)
	want, got := besideNode(t, `const f = s => Object.is(Date.parse(s), +new Date(s)) && new Date(s).toJSON()`, inputs)
	for i, input := range inputs {
		if (i < len(usual) || got[i] != nil) && want[i] != got[i] {
			t.Errorf("%q is %v, and in Node.js %v", input, got[i], want[i])
		}
	}
}

func TestDateIsStillAClass(t *testing.T) {
	agreesWithNode(t, `const f = code => (0, eval)(code)`,
		`[Date.name, Date.length, typeof Date(), Date.UTC(2026, 2), new Date(2026, 2, 10), new Date(new Date(5)), new Date(null)]`,
		`class Day extends Date {}; const d = new Day("2026-03-10 14:30-05"); [d, d instanceof Day, d instanceof Date]`,
		`structuredClone(new Date(0)).constructor === Date`)
}

func TestLocaleCompare(t *testing.T) {
	agreesWithNode(t, `const f = s => s.split(" ").sort((a, b) => a.localeCompare(b))`,
		"Zoe adam Émile Adam eve ADAM Øyvind Otto Łukasz Lutz Straße Strasse Strauß O'Neil O’Toole Oakes Æsa Afra Çelik Cem Müller Muller Mueller",
		"côté cote Côte coté côte à á â ä ã å ā a A É é e\u0301 Борис анна Анна ёж жук Ωμέγα άλφα",
		"a10 a2 a_b a-b a.b a:b a;b ab a/b a@b a~ a1 2026-03-10 2026-03-09T10:00 ! \" # $ % & ' ( ) * + , - . / : ; < = > ? @ [ \\ ] ^ _ ` { | } ~ € £ 0")
}

func TestURL(t *testing.T) {
	agreesWithNode(t, `const base = new URL("https://example.com/a/b");
		const f = s => { const u = URL.canParse(s, base) && new URL(s, base); return u && [u, u.origin, [...u.searchParams]] }`,
		"../c?x=1&y=a+b%21#z", "HTTP://user:p@ss@Example.com:80/ä ö", "https://münchen.example/", "http://[::1]:8080", "http://", "mailto:a@example.com")
	agreesWithNode(t, `const f = s => new URLSearchParams({s}).toString()`, "a b&ü")
}

// zod catches the error of a missing global, and calls the value invalid.
func TestValidators(t *testing.T) {
	agreesWithNode(t, `import {z} from "zod";
		const all = "url httpUrl ipv4 ipv6 cidrv6 base64 base64url jwt emoji email hostname".split(" ").map(name => z[name]());
		all.push(z.url({normalize: true}), z.iso.datetime(), z.string().normalize(), z.set(z.string()).min(1));
		const f = s => all.map(schema => schema.safeParse(s).data ?? null)`,
		"https://Example.com/a?b=c", "not a URL", "2001:db8::1", "2001:db8::/32", "192.0.2.1", "aGk=", "aGk", "😀", "a@example.com",
		"eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.e30.c2ln", "2026-03-10T14:30:00Z")
}

func TestURLIsBundledOnlyIfUsedAndInstalled(t *testing.T) {
	inputs := func(dir, source string) (int, string) {
		entry, log := filepath.Join(dir, "main.js"), new(strings.Builder)
		require.NoError(t, os.WriteFile(entry, []byte(source), 0o644))
		s, err := bundle(entry, log)
		require.NoError(t, err)
		return len(s.inputs), log.String()
	}
	n, _ := inputs(project(t), `export const URL = "URL"`)
	assert.Equal(t, 1, n)
	_, log := inputs(t.TempDir(), `export const f = s => new URL(s)`)
	assert.Contains(t, log, "npm install core-js-pure")
}

// The SDK has its own Refusal and split.
func TestNamesAreKept(t *testing.T) {
	agreesWithNode(t, `class Refused extends Error { name = Refused.name }; class Refusal {}; function split() {}
		const f = () => [new Refused().name, Refusal.name, split.name]`, "")
}

func TestClockWarnings(t *testing.T) {
	for code, warnings := range map[string]int{`Date.now(); Date.now()`: 1, `new Date()`: 1, `new Date(5); Math.random()`: 0} {
		report, err := run(t, "compute", local.Options{Argument: quote(code)})
		require.NoError(t, err)
		assert.Len(t, report.Logs, warnings, code)
		report, err = onKey(t, "", code)
		require.NoError(t, err)
		assert.Empty(t, report.Logs, code)
	}
	_, log, err := buildSource(t, `const times = [Date.now(), new Date()]; export const f = sdk.pure(() => times)`)
	require.NoError(t, err)
	assert.Equal(t, 2, strings.Count(log, "the top level reads the clock"))
}

func TestClockWarningReachesTheCaller(t *testing.T) {
	module, _, err := buildSource(t, `export const now = sdk.pure(() => Date.now());
		export const overdue = sdk.range({init: () => 0, add: (n, v) => n + (v.due < Date.now()), merge: (a, b) => a + b})`)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		ctx, db := t.Context(), locustest.New(t).DB
		ks := db.Keyspace("default")
		for _, name := range []string{"now", "overdue"} {
			_, err := db.RegisterFunction(ctx, name, module)
			require.NoError(t, err)
		}
		for i := range 100 {
			_, err := ks.Put(ctx, fmt.Append(nil, i), fmt.Appendf(nil, `{"due":1,"p":"%020000d"}`, 0))
			require.NoError(t, err)
		}
		var got []string
		var cached uint64
		collect := client.OnWarning(func(text string) { got = append(got, text) })
		for _, target := range []client.Target{db, ks.Key([]byte("1"))} {
			_, err := client.NewFunc[any, int]("now").Call(ctx, target, nil, collect)
			require.NoError(t, err)
			_, err = client.NewRangeFunc[any, int]("overdue").Do(ctx, ks.All(), nil, collect,
				client.Explain(nil, func(a []client.RangeAccount) { cached = a[0].Remembered }))
			require.NoError(t, err)
		}
		require.EqualValues(t, 100, cached)
		require.Equal(t, slices.Repeat([]string{"function now: " + warning.Clock, "function overdue: " + warning.Clock}, 2), got)
	})
}
