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

		// An equal record may be from an earlier import, and about to expire.
		require.Zero(t, run("", "create cache --key id:integer --ttl 10s").code)
		require.Zero(t, run(`{"id":1}`, "import cache -").code)
		time.Sleep(6 * time.Second)
		require.Zero(t, run(`{"id":1}`, "import cache - --resume --no-replace").code)
		require.Zero(t, run(`{"id":1}`, "import cache - --resume").code)
		time.Sleep(6 * time.Second)
		run("", "scan cache").is(t, `{"id":1}`+"\n")
	})
}
