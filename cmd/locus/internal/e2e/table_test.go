package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

func TestTableCommands(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(line string) answer { return locus(t, env, strings.Fields("table "+line)...) }
		require.Equal(t, cli.StatusUsage, run("create t --key id:int").code)
		run("get people 1").fails(t, "not created")
		require.Contains(t, run("create people --key id:integer --index by-mail=mail:string,unique,sparse --unprotected").out, "by-mail=mail:string,unique,sparse\n")
		run("create people --key id:integer").fails(t, "exists with other settings")
		run(`insert people {"id":1,"mail":"ann"} {"id":-2}`).is(t, "")
		require.Equal(t, cli.StatusCondition, run(`put people {"id":3,"mail":"ann"}`).code)
		require.Equal(t, cli.StatusNotFound, run("get people 3").code)
		require.Equal(t, cli.StatusNotFound, run("delete people 3").code)
		run("update people 1 --set {").fails(t, "not valid JSON")
		run("get people (-2)").is(t, "{\"id\":-2}\n")

		locus(t, env, "put", "-k", "people", "old", `{"id":4,"mail":"ann"}`).is(t, "")
		check := run("check people")
		require.Equal(t, []any{1, "wrong key at \"old\": its primary key is (4)\n"}, []any{check.code, check.out})
		require.Contains(t, run("repair people -o json").out, `"quarantined":true`)
		run("quarantine people --discard").is(t, `{"key":"\"old\"","value":"{\"id\":4,\"mail\":\"ann\"}"}`+"\n")
		run("quarantine people").is(t, "")
		require.Contains(t, run("protect people").out, "settings  protected\n")

		definition := run("show people -o json").out
		require.Equal(t, 0, locusWith(t, definition, env, "table", "create", "copy", "--file", "-").code)
		require.Equal(t, definition, run("show copy -o json").out)
		exported := filepath.Join(t.TempDir(), "people.jsonl")
		require.Zero(t, locus(t, env, "export", exported, "-k", "people").code)
		require.Contains(t, run("import copy "+exported).out, "imported 2 records")
		require.Equal(t, run("scan people").out, run("scan copy").out)

		run("drop people").is(t, "")
		require.Regexp(t, `^table .*\ncopy +id:integer +1 +protected\n$`, run("list").out)
	})
}
