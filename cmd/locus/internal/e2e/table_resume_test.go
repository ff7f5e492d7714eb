package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestTableImportResumes repeats an import of which a part is stored. The result is that of an uninterrupted one.
func TestTableImportResumes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(in, line string) answer { return locusWith(t, in, env, strings.Fields("table "+line)...) }
		require.Zero(t, run("", "create t --key id:integer --index a=a:integer,unique").code)
		require.Zero(t, run("id,a\n1,1\n3,3\n", "import t -").code)
		resumed := run("id,a\n1,1\n2,2\n3,3\n4,1\n3,5\n", "import t - -o json --no-replace --resume")
		require.JSONEq(t, `{"records":3,"replaced":0,"refused":2}`, resumed.out)
		require.Regexp(t, `record 4 is left out.*\n.*record 5 is left out`, resumed.err)

		require.Zero(t, run("id,a\n1,1\n2,9\n2,2\n3,3\n3,7\n", "import t - --resume").code)
		run("", "scan t").is(t, `{"id":1,"a":1}`+"\n"+`{"id":2,"a":2}`+"\n"+`{"id":3,"a":7}`+"\n")
	})
}

// TestTableImportResumeLeavesStoredRows: an import that writes them again undoes the updates since its first attempt.
func TestTableImportResumeLeavesStoredRows(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		run := tableRunner(t, node(t))
		const file = "id,n\n1,1\n2,2\n3,3\n"
		for name, flags := range map[string]string{"plain": "", "expiring": " --ttl 10s"} {
			require.Zero(t, run("", "create "+name+" --key id:integer"+flags).code)
			require.Zero(t, run(file, "import "+name+" - --rows 2").code)
			require.Zero(t, run("", "update "+name+` 1 --set {"n":9}`).code)
			time.Sleep(6 * time.Second)

			resumed := run(file, "import "+name+" - --resume -o json")
			require.Zero(t, resumed.code)
			require.JSONEq(t, `{"records":2,"replaced":0,"refused":0,"differing":1}`, resumed.out)
			require.Contains(t, resumed.err, "1 record not written")
			run("", "scan "+name).is(t, `{"id":1,"n":9}`+"\n"+`{"id":2,"n":2}`+"\n"+`{"id":3,"n":3}`+"\n")
			require.Equal(t, 1, run(file, "import "+name+" - --resume --no-replace").code)

			if flags != "" { // the stored rows have kept their expiry
				time.Sleep(6 * time.Second)
				run("", "scan "+name).is(t, `{"id":3,"n":3}`+"\n")
			}
		}
	})
}
