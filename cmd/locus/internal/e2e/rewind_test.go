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

func TestRewind(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		require.Zero(t, locusWith(t, "eu/1\ta\neu/2\tb\neu/3\tc\nus/1\td\n", env, "put", "-").code)
		time.Sleep(time.Minute)
		require.Zero(t, do("delete --prefix eu/").code)
		require.Zero(t, locusWith(t, "eu/3\tnew\neu/4\tnew\nus/1\tnew\n", env, "put", "-").code)

		plan := do("rewind --prefix eu/ --at -30s")
		require.Zero(t, plan.code, plan.err)
		heading, rest, _ := strings.Cut(plan.out, "\n")
		require.Contains(t, heading, `keyspace "default" as of 2026-01-01T00:00:3`)
		require.Equal(t, "would put back 2 records\n  eu/1\n  eu/2\nwould revert 1 record\n  eu/3\nwould delete 1 record\n  eu/4\n"+
			"0 records unchanged\n", rest)
		do("scan --keys-only").is(t, "eu/3\neu/4\nus/1\n")

		again := regexp.MustCompile(`--at \S+ --apply`).FindString(plan.err)
		time.Sleep(time.Minute)
		do("rewind --prefix eu/ --only-missing "+again).is(t, heading+"\nput back 2 records\n  eu/1\n  eu/2\nreverted 0 records\n"+
			"deleted 0 records\nkept 2 records written since (--only-missing)\n  eu/3\n  eu/4\n0 records unchanged\n")
		do("scan").is(t, "eu/1\ta\neu/2\tb\neu/3\tnew\neu/4\tnew\nus/1\tnew\n")
		require.Contains(t, strings.Join(strings.Fields(do("rewind -o json "+again).out), ""), `"reverted":{"records":2,"examples":["eu/3","us/1"]}`)
		do("scan").is(t, "eu/1\ta\neu/2\tb\neu/3\tc\nus/1\td\n")

		for line, want := range map[string]string{
			"rewind":                           "--at is required",
			"rewind --at -1s --prefix=":        "--prefix is empty",
			"rewind --at -1s --job j":          "can't be combined",
			"rewind --at -1s --rate -1":        "--rate -1",
			"rewind --at -1s --end “b”":        "--hex",
			"rewind --at 2030-01-01T00:00:00Z": "future",
			"rewind --at -2h":                  "--repository",
			"rewind --at -1s -k gone":          "restore REPO --at TIME -k gone",
			"rewind --at -1s --table gone":     "restore REPO --at TIME -k gone",
		} {
			do(line+" --apply").fails(t, want)
		}
	})
}

// No time that an operator could guess lies between the last write and the delete.
func TestRewindJob(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env, repo := node(t), t.TempDir()
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		must := func(lines ...string) {
			for _, line := range lines {
				succeeds(t, env, line)
			}
		}
		follow := "backup follow --once --init " + repo
		for name, from := range map[string]string{"range": "", "hash": " --repository " + repo} {
			k := " -k " + name
			must("keyspace create "+name+" --group-delim / --group-depth 1 --partition "+name, follow,
				`put eu/1 {"n":1}`+k, `put eu/2 {"n":1}`+k, `put eu/3 {"n":0}`+k, `put us/1 {"n":1}`+k, `put eu/1 {"n":2}`+k,
				"delete --prefix eu/ --where n>0 --job "+name+k, `put eu/2 {"n":3}`+k, "delete eu/3 us/1"+k, follow)
			require.Contains(t, do("rewind --job "+name+from).err, "--job "+name+" --apply")
			must("rewind --apply --job " + name + from)
			do("scan"+k).is(t, "eu/1\t{\"n\":2}\neu/2\t{\"n\":3}\n")
		}
		must("expire -k hash --prefix eu/ --ttl 1h --job other", "delete -k range --prefix eu/ --rate 1 --detach --job slow")
		do("rewind --job slow").fails(t, "locus job cancel slow")
		must("job cancel slow")
		require.Contains(t, do("rewind --job slow").err, "job slow ended early")
		do("rewind --job other").fails(t, "is not a delete")
	})
}

func TestRewindFromRepository(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env, repo, key := node(t), t.TempDir(), filepath.Join(t.TempDir(), "key")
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

func TestRewindTable(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		for i, line := range []string{
			"table create box:seats --key show:string,seat:integer --index owner=owner:string,unique",
			`table insert box:seats [{"show":"a","seat":1,"owner":"ann"},{"show":"a","seat":2,"owner":"bob"},{"show":"b","seat":1,"owner":"cy"}]`,
			"table delete box:seats a 1", "table delete box:seats a 2", "table delete box:seats b 1",
			`table insert box:seats {"show":"c","seat":1,"owner":"bob"}`,
		} {
			a := do(line)
			require.Zero(t, a.code, a.err)
			if i == 1 {
				time.Sleep(time.Minute)
			}
		}
		a := do("rewind --table box:seats --partition a --at -30s --apply")
		require.Equal(t, 1, a.code)
		require.Contains(t, a.out, "put back 1 record\n"+`  ("a", "seats", 1)`)
		require.Contains(t, a.out, "cannot rewind 1 record\n"+`  ("a", "seats", 2): table: duplicate ("bob")`)
		require.Zero(t, do("rewind -k box --at -30s --apply").code)
		require.Equal(t, 3, strings.Count(do("table scan box:seats").out, "owner"))
		require.Zero(t, do("table check box:seats").code)

		// A restore would take back all tables of the keyspace.
		succeeds(t, env, "table create box:halls --key show:string")
		succeeds(t, env, "table drop box:seats")
		do("rewind --table box:seats --at -30s").fails(t, "create it again")
	})
}
