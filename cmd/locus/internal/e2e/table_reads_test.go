package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTableReadsAndArrays(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		const (
			one   = `{"id":1,"tags":["go","7"]}` + "\n"
			two   = `{"id":2,"tags":["go"]}` + "\n"
			three = `{"id":3}` + "\n"
		)
		created := do("table create t --key id:integer --index by-tag=tags[]:string")
		require.Contains(t, created.err, "refuse it; rebuild them")
		require.Contains(t, created.out, "by-tag=tags[]:string")
		imported := locusWith(t, "id,tags\n"+`1,"[""go"", 7]"`+"\n"+`2,"[""go""]"`+"\n3,\n", env, "table", "import", "t", "-", "--format", "csv")
		require.Zero(t, imported.code, imported.err)
		do("table put t "+three).is(t, "")
		do(`table put t {"id":4,"tags":"go"}`).fails(t, `the field "tags" must be an array, but is "go"`)
		do(`table put t {"id":4,"tags":[1]}`).fails(t, `each element of the field "tags" must be a string, but is 1`)

		do("table get t 3 1").is(t, three+one)
		partly := do("table get t 9 2")
		require.Equal(t, []any{two, do("table get t 9").code}, []any{partly.out, partly.code})
		require.Contains(t, partly.err, `("9")`)
		do("table count t").is(t, "3\n")
		do("table count t --index by-tag").is(t, "2\n")
		do("table scan t --index by-tag go --reverse --offset 1").is(t, one)
		do("table scan t --offset -1").fails(t, "negative")

		time.Sleep(time.Minute)
		do("table delete t --all --index by-tag").is(t, "deleted 2 records\n")
		do(`table put t {"id":3,"tags":["a","go"]}`).is(t, "")
		do("table count t --index by-tag go --at -30s").is(t, "2\n")
		repository := t.TempDir()
		for _, line := range []string{"rewind --table t --at -30s --apply", "backup create --init " + repository, "table drop t", "restore " + repository + " -k t"} {
			done := do(line)
			require.Zero(t, done.code, done.err)
		}
		do("table scan t --index by-tag go").is(t, one+two)
		checked := do("table check t")
		require.Zero(t, checked.code, checked.out)
		require.NotContains(t, checked.err, "warning")
	})
}
