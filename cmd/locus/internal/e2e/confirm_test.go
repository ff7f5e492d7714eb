//go:build integration

package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDryRun(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		env["LOCUS_KEYSPACE"] = "users"
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		require.Zero(t, do("keyspace create users --split-at b").code)
		records := "007\ttext\na1\t{\"n\":1}\na2\t{\"n\":2}\nb\t\nc\\x1b\\xff\t\\xff\nd\t1\n"
		require.Zero(t, locusWith(t, records, env, "put", "-").code)
		before := do("scan -o json").out

		for line, want := range map[string]string{
			"delete --prefix a":          "would delete 2 records in keyspace \"users\"\n  a1\n  a2\n",
			"delete --where n==2":        "would delete 1 record in keyspace \"users\"\n  a2\n",
			"delete --prefix z":          "would delete 0 records in keyspace \"users\"\n",
			"delete --hex --prefix 63":   "would delete 1 record in keyspace \"users\"\n  631bff\n",
			"expire --start d --ttl 1ms": "would expire 1 record in keyspace \"users\"\n  d\n",
			"keyspace drop users": "would drop keyspace \"users\" with 6 records\n" +
				"  007\n  a1\n  a2\n  b\n  c\\x1b\\xff\n  ...\n",
		} {
			do(line+" --dry-run").is(t, want)
			locusWith(t, line+" --dry-run", env, "shell").is(t, want)
		}
		require.JSONEq(t, `{"action":"delete","keyspace":"users","records":2,"first_keys":["a1","a2"]}`,
			do("delete --prefix a --dry-run -o json").out)
		for line, want := range map[string]string{
			"delete a1":                "--dry-run requires",
			"delete --where=":          "--where is empty",
			"delete --start b --end a": "--start b",
			"expire":                   "--ttl",
			"keyspace drop nowhere":    "nowhere",
		} {
			do(line+" --dry-run").fails(t, want)
		}
		do("scan -o json").is(t, before)
	})
}

// TestScriptsAreNotAsked: a question would take the next line of the script for its answer.
func TestScriptsAreNotAsked(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		script := "keyspace create old\nput a 1\ndelete --prefix a\nput b 2\nexpire --ttl 1h\nkeyspace drop old\nput c 3\n"
		a := locusWith(t, script, env, "shell")
		require.Zero(t, a.code, a.err)
		require.NotContains(t, a.out+a.err, "would")
		locus(t, env, "scan", "--keys-only").is(t, "b\nc\n")
		locus(t, env, "scan", "-k", "old").fails(t, "old")
		locus(t, env, "keyspace", "drop", "default", "--dry-run").fails(t, "can't be dropped")
	})
}

func TestShellAsksBeforeRemoving(t *testing.T) {
	t.Parallel()
	for _, term := range []string{"xterm", "dumb"} {
		t.Run(term, func(t *testing.T) {
			t.Parallel()
			env := node(t)
			require.Zero(t, locusWith(t, "keyspace create old\nput a 1\nput b 2", env, "shell").code)
			state := func() string {
				names := regexp.MustCompile(`(?m)^\S+`).FindAllString(locus(t, env, "keyspace", "list").out, -1) // sizes lag behind
				return locus(t, env, "scan", "-o", "json").out + strings.Join(names, " ")
			}
			p := spawnShell(t, []string{"TERM=" + term}, "--addr", env["LOCUS_ADDR"])
			p.shows("default>")
			for line, preview := range map[string]string{
				"delete --prefix a":          "would delete 1 record in keyspace \"default\"\n  a",
				"expire --prefix b --ttl 1h": "would expire 1 record in keyspace \"default\"\n  b",
				"keyspace drop old":          `would drop keyspace "old" with 0 records`,
			} {
				answer := func(keys string) string {
					p.types(line + enter)
					p.shows(preview + "\nProceed? [y/N]")
					p.types(keys)
					p.shows("default>")
					return state()
				}
				before := state()
				pasted := "use old" + enter + enter + "delete b" + enter // no line of it may run
				for _, no := range []string{enter, "n" + enter, pasted + "n" + enter, ctrlC, ctrlD} {
					require.Equal(t, before, answer(no), "%s: %q", line, no)
				}
				require.NotEqual(t, before, answer("Y"+enter), line)
			}
			locus(t, env, "scan", "--keys-only").is(t, "b\n")
			p.types("delete b" + enter)
			p.shows("default> delete b\ndefault>")
		})
	}
}
