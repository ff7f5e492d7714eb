package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/commands/querycmd"
)

// TestQueryLayout queries binary values, and values that are too short for the layout.
func TestQueryLayout(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for key, value := range map[string]string{"a/1": "\x01\x00AB", "a/2": "\xff\xffCD", "b/1": "\x00\x80\xff\xff", "b/2": "x"} {
			require.Zero(t, locus(t, env, "put", key, value).code)
		}
		a := locus(t, env, "query", "--layout", "n:i16@0,s:s2@2", "--group", "s", "--agg", "sum(n)", "-o", "json")
		require.Zero(t, a.code, a.err)
		var got querycmd.QueryJSON
		require.NoError(t, json.Unmarshal([]byte(a.out), &got))
		require.Equal(t, [][]any{{nil, nil}, {"AB", 1.0}, {"CD", -1.0}, {map[string]any{"value_base64": "//8="}, -32768.0}}, got.Rows)
		const short = "the value has too few bytes for it (key b/2)"
		require.Equal(t, []querycmd.SkippedJSON{
			{Expression: "s", Records: 1, Reason: short}, {Expression: "n", Records: 1, Reason: short},
		}, got.Skipped)
		require.Contains(t, locus(t, env, "query", "--layout", "n:i16@0,s:s2@2", "--group", "s").out, `\xff\xff        1`)
	})
}

// TestQueryWithRepeatedFlags: a flag that is given again adds to the earlier ones, as --group and --agg do.
func TestQueryWithRepeatedFlags(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for key, value := range map[string]string{"a": `{"g":1,"n":1}`, "b": `{"g":1,"n":2}`, "c": `{"g":2,"n":3}`, "d": `{"g":0,"n":4}`} {
			require.Zero(t, locus(t, env, "put", key, value).code)
		}
		rows := func(args ...string) string {
			return locus(t, env, append([]string{"query", "-o", "csv"}, args...)...).out
		}
		require.Equal(t, "n\n2\n", rows("--select", "n", "--where", "n == 2 or n == 4", "--where", "n < 4"))
		require.Equal(t, "g,s\n2,3\n", rows("--group", "g", "--agg", "sum(n) as s", "--having", "s == 3", "--having", "count() == 1"))
		require.Equal(t, "n\n3\n1\n2\n4\n", rows("--select", "n", "--by", "g", "--by", "n asc"))
	})
}

func TestParameters(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for key, value := range map[string]string{"a": `{"code":"007","$n":1}`, "b": `{"code":7}`, "c": `{"code":"a,b='\""}`} {
			require.Zero(t, locus(t, env, "put", key, value).code)
		}
		keys := func(args ...string) string {
			return locus(t, env, append([]string{"query", "--select", "key", "--key-order", "--where"}, args...)...).out
		}
		require.Equal(t, "a\n", keys("code == $c", "--param", "c=007"))
		require.Equal(t, "b\nc\n", keys("code in $list or code == $c", "--params", `{"list":[7]}`, "--param", `c=a,b='"`))
		require.Equal(t, "a\n", keys("$n == 1"), "without parameters it is a field")
		require.Contains(t, locus(t, env, "watch", "--existing", "--limit", "1", "--where", "code == $c", "--param", "c=007").out, "007")
		require.Contains(t, locus(t, env, "delete", "--where", "code == $d", "--param", "c=007").err, "$d has no value")
		require.Contains(t, locus(t, env, "query", "--param", "c").err, "NAME=TEXT")
		require.Contains(t, locus(t, env, "query", "--params", "[1]").err, "--params")
		require.Zero(t, locus(t, env, "delete", "--where", "code == $c", "--param", "c=007").code)
		require.Equal(t, "b\nc\n", keys("true"))
	})
}

func TestTableDeleteWhere(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locus(t, env, "table", "create", "box:t", "--key", "p:string,id:string").code)
		require.Zero(t, locus(t, env, "table", "put", "box:t", `{"p":"a","id":"007"} {"p":"a","id":"7"} {"p":"b","id":"007"}`).code)
		locus(t, env, "delete", "-k", "box", `("a", "t", "7")`, "--dry-run").fails(t, "is protected")
		command := []string{"table", "delete", "box:t"}
		for _, args := range [][]string{
			{"--where", ""}, {"--where", "idd == null"}, {"--where", "idd == null", "--dry-run"}, {"", "--where", "true"},
			{"a", "7", "--where", "true"}, {"--all", "--where", "false"}, {"a", "--dry-run"},
		} {
			require.NotZero(t, locus(t, env, append(command, args...)...).code, args)
		}
		command = append(command, "--where", "id == $id", "--param", "id=007")
		require.Contains(t, locus(t, env, append(command, "--dry-run")...).out, "would delete 2 records")
		require.Equal(t, "deleted 1 record\n", locus(t, env, append(command, "a")...).out)
		require.JSONEq(t, `{"deleted":1}`, locus(t, env, append(command, "-o", "json")...).out)
		require.Equal(t, "deleted 1 record\n", locus(t, env, "table", "delete", "box:t", "--all").out)
	})
}

func TestQueryAtATimestamp(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locus(t, env, "put", "a", `{"n":1}`).code)
		var first querycmd.QueryJSON
		require.NoError(t, json.Unmarshal([]byte(locus(t, env, "query", "-o", "json").out), &first))
		require.Zero(t, locus(t, env, "put", "a", `{"n":2}`).code)
		for _, args := range [][]string{{"--agg", "sum(n) as n"}, {"--select", "n"}, {"--select", "n", "--by", "n"}, {"--select", "s.n as n", "--join", "default s", "--on", "key == s.key"}} {
			args = append([]string{"query", "-o", "csv"}, args...)
			require.Equal(t, "n\n2\n", locus(t, env, args...).out, args)
			require.Equal(t, "n\n1\n", locus(t, env, append(args, "--at", first.Timestamp)...).out, args)
			old := locus(t, env, append(args, "--at", "2020-01-01T00:00:00Z")...)
			require.NotZero(t, old.code, args)
			require.Contains(t, old.err, "the oldest timestamp that can be read is", args)
		}
		require.Contains(t, locus(t, env, "query", "--at", "yesterday").err, "expected a timestamp")
		require.Contains(t, locus(t, env, "query", "--at", first.Timestamp, "--into", "x", "--into-key", "{key}").err, "--at and --into cannot be used together")
	})
}

// A parameter that is null by accident makes "id != $keep" true of every record, which these commands would change.
func TestNullParameterChangesNothing(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locus(t, env, "table", "create", "drafts", "--key", "id:integer").code)
		require.Zero(t, locus(t, env, "table", "put", "drafts", `{"id":1,"owner":"ann"} {"id":2}`).code)
		require.Zero(t, locus(t, env, "put", "a", `{"id":1}`).code)
		run := func(command, where string) answer {
			return locus(t, env, append(strings.Fields(command), "--where", where, "--params", `{"keep":null}`)...)
		}

		for _, command := range []string{
			"table delete drafts", "table delete drafts --dry-run", "delete", "delete --dry-run", "expire --ttl 1s",
			"fn apply f", "trigger create t f", "query --into default --into-key x{key}",
		} {
			result := run(command, "id != $keep")
			assert.NotZero(t, result.code, command)
			assert.Contains(t, result.err, "$keep is null", command)
		}

		// Reads and tests for null keep their meaning.
		require.Equal(t, "a\n", run("query --select key", "id != $keep").out)
		require.Contains(t, run("watch --existing --limit 1", "id != $keep").out, `"key":"a"`)
		require.Equal(t, "deleted 1 record\n", run("table delete drafts", "owner == $keep").out)
	})
}

// An empty bound, as from a variable that is not set, would select all tasks.
func TestTasksAreNotChangedWithAnEmptyBound(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for _, verb := range []string{"cancel", "retry", "discard"} {
			locus(t, env, "task", verb, "--all", "--prefix", "").fails(t, "--prefix is empty")
		}
	})
}

func TestTableUpdateReplacesFields(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locus(t, env, "table", "create", "box:users", "--key", "id:integer").code)
		require.Zero(t, locus(t, env, "table", "put", "box:users", `{"id":1,"roles":{"a":1}}`).code)
		update := func(flags ...string) answer {
			return locus(t, env, append([]string{"table", "update", "box:users", "1"}, flags...)...)
		}

		update("--set", `{"roles":{"b":1}}`).is(t, `{"id":1,"roles":{"a":1,"b":1}}`+"\n")
		update("--set", `{"roles":{"c":1}}`, "--replace").is(t, `{"id":1,"roles":{"c":1}}`+"\n")
	})
}
