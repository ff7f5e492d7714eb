//go:build integration

package e2e

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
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
			"delete a1 b z b":            "would delete 2 records in keyspace \"users\"\n",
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
			"delete a1 --if-exists":    "cannot be combined with a condition",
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

func TestDryRunsChangeNothing(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env, repo := node(t), t.TempDir()
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		for _, line := range []string{
			"table create people --key id:integer --index by-name=name:string --unprotected",
			`table put people {"id":1,"name":"ann"} {"id":2,"name":"bob"}`,
			"table create box:seats --key tenant:string,id:integer",
			`table put box:seats {"tenant":"a","id":1} {"tenant":"a","id":2} {"tenant":"b","id":1}`,
			"table create bad --key id:integer --unprotected", "put -k bad --tuple (1) text", "table repair bad", "put -k bad --tuple (2) text",
			"queue create mail", "queue enqueue mail ann", "queue claim mail --max-deliveries 1 --visibility-timeout 1s",
			"fn register delays ../../../../examples/flights/flights.wasm",
		} {
			a := do(line)
			require.Zero(t, a.code, "%s: %s", line, a.err)
		}
		do("queue claim mail --max-deliveries 1 --wait 5s") // finds that the only delivery has expired
		ctx := simnet.Context(t)
		db, err := client.Open(ctx, client.Options{Addrs: []string{env["LOCUS_ADDR"]}})
		require.NoError(t, err)
		defer db.Close()
		_, err = client.NewFunc[int, int]("counter").Later(ctx, db.Keyspace("default").Key([]byte("n")), 1, client.Delay(time.Hour))
		require.NoError(t, err)
		backup := regexp.MustCompile(`\d{8}T\d{6}Z-\w+`).FindString(do("backup create --init " + repo).out)
		state := func() (all string) {
			for _, keyspace := range []string{"people", "people-indexes", "box", "box-indexes", "bad", "bad-indexes", "queues"} {
				all += do("scan -o json -k " + keyspace).out
			}
			return all + do("task list").out + do("fn list").out + do("backup list "+repo).out
		}
		before := state()

		for line, want := range map[string]string{
			"table drop people":                    `drop table "people" with 2 records`,
			"table drop box:seats":                 `drop table "box:seats" with 3 records`,
			"table drop box:*":                     "drop keyspace \"box\" with its indexes\nwould drop table \"box:seats\" with 3 records",
			"table drop-index people by-name":      `drop index "by-name" of table "people"`,
			"table drop-index people by-age":       "change nothing",
			"table delete people 1":                `delete 1 record of table "people"`,
			"table delete people 3":                `delete 0 records of table "people"`,
			"table delete box:seats a --all":       `delete 2 records of table "box:seats"`,
			"queue discard mail --all":             "discard 1 dead letter",
			"queue retry mail unknown":             "retry 0 dead letters",
			"task cancel --all":                    "cancel 1 task",
			"fn remove delays":                     `remove 1 version of function "delays"`,
			"backup delete " + repo + " " + backup: "delete backup " + backup,
		} {
			do(line+" --dry-run").is(t, "would "+want+"\n")
		}
		require.JSONEq(t, `{"steps":["drop table \"people\" with 2 records"]}`, do("table drop people --dry-run -o json").out)
		require.Contains(t, do("table repair bad --dry-run").err, "1 problem")
		require.Contains(t, do("table quarantine bad --discard --dry-run").out, `"text"`)
		require.Zero(t, do("rewind -k people --at -1s --dry-run").code)
		for line, want := range map[string]string{
			"table drop default:*":               "no partitioned tables",
			"table drop nowhere":                 "nowhere",
			"table delete box:seats a":           "each field of the key",
			"task cancel ID":                     "require --all",
			"fn remove nothing":                  "nothing",
			"backup delete " + repo + " missing": "missing",
			"rewind --at -1s --apply":            "dry-run",
		} {
			do(line+" --dry-run").fails(t, want)
		}
		require.Equal(t, before, state())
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
