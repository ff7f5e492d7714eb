package e2e

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/commands/importcmd"
	"github.com/locuskv/locus/internal/keys"
)

// dumpPath returns the path of a dump that a real program has written.
func dumpPath(name string) string { return filepath.Join("..", "files", "dump", "testdata", name) }

func dumpText(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(dumpPath(name))
	require.NoError(t, err)
	return string(b)
}

func zip(t *testing.T, text string) string {
	t.Helper()
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, err := z.Write([]byte(text))
	require.NoError(t, err)
	require.NoError(t, z.Close())
	return b.String()
}

// then is a command that follows an import, with its expected output.
type then struct{ command, want string }

// TestImportDumps imports each dump from a file, and compressed from standard input.
func TestImportDumps(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for i, c := range []struct {
			file, flags string
			err         string
			then        []then
		}{
			{"etcd.json", "--format etcd --partial", "1 record had an etcd lease, and will not expire: the dump does not have its time to live; first /app/leader\n",
				[]then{{"get /app/mode", "fast"}, {"scan --hex --keys-only --start 62", "62696eff01"}}},
			{"consul.json", "--format consul", "1 record had Consul flags", []then{{"get app/mode", "fast"}}},
			{"consul.json", "--format consul --metadata", "instead of the values", []then{{"get app/mode", `{"flags":0}`}}},
			{"mongo-canonical.json", "--format mongoexport --key _id", "the key is _id", []then{{"query --agg sum(n) -o csv", "sum(n) 36"}}},
			{"mongo.bson", "--format mongodump", "the key is _id", []then{{"get 9007199254740993", `{"_id":9007199254740993,"n":2}`}}},
			{"mongo.bson.gz", "--format mongodump --key n --rows 3", "mongodump, gzip", []then{{"scan --keys-only", "1 2 7"}}},
			{"pg.sql", "--format pg_dump --table events", "3 rows in 3 partitions", []then{{"scan --keys-only", "2023/1 2024/1 2024/2"}}},
			{"pg.sql", "--format pg_dump --table capitals --key state/name", "", []then{{"get SH/Kiel", `{"name":"Kiel","people":246000,"state":"SH"}`}}},
			{"pg-hashed-latin1.sql", "--format pg_dump", "the encoding LATIN1", []then{{"get a", `{"mood":"a","größe":"Köln"}`}}},
			{"pg-hashed-latin1.sql", "--format pg_dump --encoding windows-1251", "windows-1251", []then{{"get a", `{"mood":"a","grцЯe":"Kцln"}`}}},
			{"pg-copy.tsv", "--escapes --delimiter tab --quotes no --header id,note --key id", "", []then{{"get 2", `{"id":2,"note":"\\."}`}}},
		} {
			for j, file := range []string{dumpPath(c.file), "-"} {
				ks := fmt.Sprintf("dump%d-%d", i, j)
				require.Zero(t, locus(t, env, "keyspace", "create", ks).code)
				got := locusWith(t, zip(t, dumpText(t, c.file)), env, append([]string{"import", file, "-k", ks}, strings.Fields(c.flags)...)...)
				require.Zero(t, got.code, got.err)
				require.Contains(t, got.err, c.err)
				for _, next := range c.then {
					got := locus(t, env, append([]string{"-k", ks}, strings.Fields(next.command)...)...)
					require.Equal(t, strings.Fields(next.want), strings.Fields(got.out), "%s: %s", next.command, got.err)
				}
			}
		}
	})
}

// TestImportRefusesDumps: without its flag, or with data missing, a dump gets a message with the cure, and nothing is written.
func TestImportRefusesDumps(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for line, want := range map[string]string{
			"etcd.json":                             "--format etcd",
			"etcd.json --key key":                   "--format etcd",
			"consul.json":                           "--format consul",
			"mongo-relaxed.json":                    "--format mongoexport",
			"mongo-relaxed.json --key _id":          `--key can name _id["$oid"]; the file is an export of MongoDB: --format mongoexport`,
			"mongo.bson.gz":                         "--format mongodump",
			"mongo.bson --format mongoexport":       "--format mongodump",
			"mongo.archive --format mongodump":      "without --archive",
			"pg.sql":                                "--format pg_dump",
			"pg.sql --format sql":                   "mongodump or pg_dump",
			"pg.sql --key id":                       "--format pg_dump",
			"pg.sql --table kinds":                  "--format pg_dump",
			"pg.sql --format pg_dump":               "public.kinds (3 rows)",
			"pg.custom --format pg_dump":            "pg_restore -f - FILE",
			"pg-inserts.sql --format pg_dump":       "without --inserts",
			"etcd-limit.json --format etcd":         "it has 3 of 4 keys",
			"etcd-keys-only.json --format etcd":     "--keys-only; --partial imports what it has",
			"etcd.json --format etcd --key key":     "--key does not apply to --format etcd",
			"pg.sql --format pg_dump --delimiter ;": "--delimiter does not apply to --format pg_dump",
		} {
			args := strings.Fields(line)
			got := locus(t, env, append([]string{"import", dumpPath(args[0])}, args[1:]...)...)
			got.fails(t, want)
			require.NotContains(t, got.err, "jq")
		}
		locus(t, env, "scan").is(t, "")
	})
}

// TestImportDumpLeavesOut: records that are too large, or whose key is that of another id, are reported, and the rest arrives.
func TestImportDumpLeavesOut(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		const ids = `{"_id":1}{"_id":"1"}{"_id":2}`
		in := ids + `{"_id":"big","v":"` + strings.Repeat("x", keys.MaxValueLen) + `"}{"_id":"` + strings.Repeat("k", keys.MaxKeyLen+1) + `"}{"_id":3}`
		for again := range 2 {
			got := locusWith(t, in, env, "import", "-", "--format", "mongoexport", "-o", "json")
			require.Equal(t, 1, got.code)
			require.Contains(t, got.err, "record 4, key big, is left out: the value has")
			require.Contains(t, got.err, "is left out: the key has 4097 bytes")
			require.Contains(t, got.err, `_id "1" and _id 1 both make the key 1; with --json-keys their keys differ`)
			var sum importcmd.ImportedJSON
			require.NoError(t, json.Unmarshal([]byte(got.out), &sum))
			require.Equal(t, []int64{3, 3, int64(3 * again)}, []int64{sum.Records, sum.Refused, sum.Unchanged})
			locus(t, env, "scan").is(t, "1\t{\"_id\":1}\n2\t{\"_id\":2}\n3\t{\"_id\":3}\n")
		}
		require.Zero(t, locusWith(t, ids, env, "import", "-", "--format", "mongoexport", "--json-keys").code)
		locus(t, env, "scan", "--keys-only").is(t, "\"1\"\n1\n2\n3\n")

		got := locus(t, env, "import", dumpPath("pg.sql"), "--format", "pg_dump", "--table", "Files")
		require.Equal(t, 1, got.code)
		require.Contains(t, got.err, `dir "a" with name "b/c" and dir "a/b" with name "c" both make the key a/b/c; with --json-keys`)

		got = locus(t, env, "import", dumpPath("etcd.json"), "--format", "etcd")
		require.Equal(t, 1, got.code)
		require.Contains(t, got.err, "key /app/leader, is left out: it has a lease")
		require.Equal(t, "/app/mode\n", locus(t, env, "scan", "--keys-only", "--start", "/app/l", "--end", "/app/n").out)

		got = locus(t, env, "import", dumpPath("etcd-limit.json"), "--format", "etcd", "--partial", "-o", "json")
		var sum importcmd.ImportedJSON
		require.NoError(t, json.Unmarshal([]byte(got.out), &sum))
		require.Equal(t, importcmd.Lost{Records: 1, First: "/app/leader"}, sum.Lost["lease"])
	})
}
