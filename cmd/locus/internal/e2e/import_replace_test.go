package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// seq begins at zero in each import, so the second week has the keys of the first.
func TestImportKeepsDifferentRecords(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(in, line string) answer { return locusWith(t, in, env, strings.Fields(line)...) }
		const command = "import - --key shop/day:7/seq"
		const first, second = "shop,day\nn,2026-03-01\n", "shop,day\nn,2026-03-08\nn,2026-03-09\n"
		require.Zero(t, run(first, command).code)
		again := run(first, command)
		require.Zero(t, again.code, again.err)

		refused := run(second, command)
		require.Equal(t, 1, refused.code)
		require.Contains(t, refused.err, "record 1, key n/2026-03/0000, is left out")
		require.Contains(t, refused.err, "--replace")
		require.Regexp(t, "03-01.*\n.*03-09", run("", "scan").out)
		require.Zero(t, run(second, command+" --replace").code)
		require.Regexp(t, "03-08.*\n.*03-09", run("", "scan").out)

		// The order of the columns makes no difference, and a record without an expiry leaves the stored one alone.
		require.Zero(t, run("", "expire --prefix n/ --ttl 1h").code)
		expiring := run("", "export -").out
		require.Zero(t, run("day,shop\n2026-03-08,n\n", command).code)
		require.Zero(t, run(expiring, "import -").code)
		require.Equal(t, expiring, run("", "export -").out)

		// A record with another expiry is different.
		require.Zero(t, run("", "expire --prefix n/ --ttl 2h").code)
		require.Equal(t, 1, run(expiring, "import -").code)
	})
}

// Both imports find no records when they begin. Each key must go to one of them, and the other must say so.
func TestConcurrentImportsReplaceNothing(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locus(t, env, "table", "create", "t", "--key", "id:integer").code)
		const rows = 2000
		for _, command := range []string{"import - --key id -o json", "table import t - -o json"} {
			var results [2]struct{ Records, Refused int }
			var answers [2]answer
			var imports sync.WaitGroup
			for i := range answers {
				file := "id,by\n"
				for id := range rows {
					file += fmt.Sprintf("%d,%d\n", id, i)
				}
				imports.Go(func() { answers[i] = locusWith(t, file, env, strings.Fields(command)...) })
			}
			imports.Wait()

			for i, a := range answers {
				require.NoError(t, json.Unmarshal([]byte(a.out), &results[i]), a.err)
			}
			require.Equal(t, rows, results[0].Records+results[1].Records, command)
			require.Equal(t, rows, results[0].Refused+results[1].Refused, command)
		}
	})
}

// An import that writes stored rows again undoes the updates since its first attempt.
func TestTableImportKeepsStoredRows(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		run := tableRunner(t, node(t))
		const file = "id,n\n1,1\n2,2\n3,3\n"
		require.Zero(t, run("", "create t --key id:integer --ttl 10s").code)
		require.Zero(t, run(file, "import t - --rows 2").code)
		require.Zero(t, run(file, "import t - --rows 2 --resume").code)
		require.Zero(t, run("", `update t 1 --set {"n":9}`).code)
		time.Sleep(6 * time.Second)

		again := run(file, "import t - -o json")
		require.Equal(t, 1, again.code)
		require.JSONEq(t, `{"records":2,"replaced":0,"refused":1,"unchanged":1,"differing":1}`, again.out)
		require.Regexp(t, `record 1 is left out(?s:.*)--replace`, again.err)
		run("", "scan t").is(t, `{"id":1,"n":9}`+"\n"+`{"id":2,"n":2}`+"\n"+`{"id":3,"n":3}`+"\n")

		time.Sleep(6 * time.Second) // the stored rows have kept their expiry
		run("", "scan t").is(t, `{"id":3,"n":3}`+"\n")
		require.Zero(t, run("id,n\n3,4\n", "import t - --replace").code)
		run("", "scan t").is(t, `{"id":3,"n":4}`+"\n")
	})
}
