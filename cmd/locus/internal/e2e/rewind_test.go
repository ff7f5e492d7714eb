package e2e

import (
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
		do("rewind -k range --at -1s --apply").fails(t, "job slow (delete) is changing these keys")
		must("job cancel slow")
		require.Contains(t, do("rewind --job slow").err, "job slow ended early")
		do("rewind --job other").fails(t, "is not a delete")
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
