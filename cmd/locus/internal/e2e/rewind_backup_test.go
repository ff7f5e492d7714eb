//go:build integration

package e2e

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRewindFromRepository(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		repo := t.TempDir()
		key := filepath.Join(t.TempDir(), "key")
		require.NoError(t, os.WriteFile(key, []byte(rand.Text()+rand.Text()), 0o600))
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		must := func(lines ...string) {
			for _, line := range lines {
				a := do(line)
				require.Zero(t, a.code, "%s: %s", line, a.err)
			}
		}
		follow, people := "backup follow --once --key-file "+key+" "+repo, "table create people --key id:integer --index mail=mail:string,unique"
		must("keyspace create hashed --partition hash", people, "put -k hashed a 1", "put -k hashed b 1", "put -k hashed c 1",
			`table insert people {"id":1,"mail":"ann"}`, follow+" --init",
			"put -k hashed b 2", "delete -k hashed c", "put -k hashed d 2", `table insert people {"id":2,"mail":"bob"}`)
		want := do("scan -k hashed").out + do("table scan people").out
		time.Sleep(time.Second)
		from := " --apply --repository " + repo + " --at " + time.Now().UTC().Format(time.RFC3339Nano)
		time.Sleep(time.Second)
		// The cluster's history of the table ends here.
		must("delete -k hashed a b", "put -k hashed c 3", follow, "table drop people", people, `table insert people {"id":3,"mail":"bob"}`)

		do("rewind -k hashed"+from).fails(t, "key")
		from += " --key-file " + key
		do("rewind -k hashed"+from+" --at 2025-01-01T00:00:00Z").fails(t, "2025-01-01")
		must("rewind -k hashed"+from, "rewind --table people"+from, "table check people")
		require.Equal(t, want, do("scan -k hashed").out+do("table scan people").out)

		// Another cluster has to name the backup, before and after it has its own.
		want = do("scan -k hashed").out
		env = node(t)
		must("keyspace create hashed --partition hash")
		do("rewind -k hashed"+from).fails(t, "only backups of another cluster")
		must(follow)
		must("rewind -k hashed" + from + " " + regexp.MustCompile(`--backup [\w-]+`).FindString(do("rewind -k hashed"+from).err))
		do("scan -k hashed").is(t, want)
	})
}

func TestRewindFromFullBackup(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env, repo := node(t), t.TempDir()
		for _, line := range []string{"put a 1", "put b 1", "backup create --init " + repo, "delete a", "put b 2"} {
			succeeds(t, env, line)
		}
		id := regexp.MustCompile(`\d{8}T\d{6}Z-\w+`).FindString(succeeds(t, env, "backup list "+repo).out)
		line := "rewind --only-missing --repository " + repo + " --backup " + id
		require.Contains(t, succeeds(t, env, line).err, "--backup "+id+" --apply")
		succeeds(t, env, line+" --apply")
		locus(t, env, "scan").is(t, "a\t1\nb\t2\n")
	})
}
