//go:build integration

package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/importcmd"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// contentsOf returns all records of a keyspace. What it returns for the time of a write is zero, because an import has
// its own.
func contentsOf(t *testing.T, ks *client.Keyspace) map[string]client.Item {
	t.Helper()
	out := map[string]client.Item{}
	for item, err := range ks.Scan(t.Context(), ks.All()) {
		require.NoError(t, err)
		item.Timestamp = 0
		out[string(item.Key)] = item
	}
	return out
}

// TestExportAndImport: keys and values come back byte for byte, and expire when the exported ones do, whatever
// keyspaces they come from and go to.
func TestExportAndImport(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{env["LOCUS_ADDR"]}})
		require.NoError(t, err)
		defer db.Close()
		locus(t, env, "keyspace", "create", "from", "--partition", "hash", "--split-into", "3", "--group-delim", "/", "--group-depth", "1")
		locus(t, env, "keyspace", "create", "to", "--split-at", "b,\x7f")
		from, to := db.Keyspace("from"), db.Keyspace("to")

		random := rand.New(rand.NewPCG(1, 2))
		text := func(most int) []byte {
			b := make([]byte, random.IntN(most))
			for i := range b {
				b[i] = "a/\x00\xff\"\\x0\n\té"[random.IntN(12)]
			}
			return b
		}
		for i := range 300 {
			var o []client.WriteOption
			if i%3 == 0 {
				o = append(o, client.TTL(time.Duration(1+random.IntN(1000))*time.Hour))
			}
			_, err := from.Put(t.Context(), append([]byte{byte(i)}, text(30)...), text(300), o...)
			require.NoError(t, err)
		}
		for key, value := range map[string]string{
			"/": "", "//": "empty parts", "a//": "", strings.Repeat("\x01", keys.MaxKeyLen): strings.Repeat("\x01", keys.MaxValueLen),
			"binary": strings.Repeat("\xff", keys.MaxValueLen), "text": strings.Repeat("a\"b", keys.MaxValueLen/3),
		} {
			_, err := from.Put(t.Context(), []byte(key), []byte(value))
			require.NoError(t, err)
		}
		want := contentsOf(t, from)

		for _, name := range []string{"f.jsonl", "f.jsonl.gz", "f.jsonl.zst", "-"} {
			file, in := filepath.Join(t.TempDir(), name), ""
			if name == "-" {
				file = name
			}
			exported := locus(t, env, "export", file, "-k", "from")
			require.Zero(t, exported.code, exported.err)
			if name == "-" {
				in = exported.out
			}
			imported := locusWith(t, in, env, "import", file, "-k", "to", "-o", "json")
			require.Zero(t, imported.code, imported.err)
			got := contentsOf(t, to)
			require.Len(t, got, len(want))
			for key, item := range want {
				require.Equal(t, item.Expires.Time(), got[key].Expires.Time())
				require.True(t, string(item.Value) == string(got[key].Value), "%q", key)
			}
			locus(t, env, "keyspace", "drop", "to").is(t, "")
			locus(t, env, "keyspace", "create", "to", "--split-at", "b,\x7f")
		}
	})
}

// TestImportLeavesOutExpired: a record that expired after it was exported does not come back.
func TestImportLeavesOutExpired(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		line := `{"key":"%s","value":"1","timestamp":"1.00000","expires":"%s"}` + "\n"
		in := fmt.Sprintf(line, "old", "2020-01-01T00:00:00Z") + fmt.Sprintf(line, "new", time.Now().Add(time.Hour).Format(time.RFC3339)) + fmt.Sprintf(line, "new", "2020-01-01T00:00:00Z")
		got := locusWith(t, in, env, "import", "-", "-o", "json")
		require.Equal(t, "2 records left out, because the time to live had expired\n", got.err)
		var sum importcmd.ImportedJSON
		require.NoError(t, json.Unmarshal([]byte(got.out), &sum))
		require.EqualValues(t, 1, sum.Records)
		require.EqualValues(t, 2, sum.Expired)
		require.EqualValues(t, 4, sum.Bytes)
		locus(t, env, "scan", "--keys-only").is(t, "new\n")
	})
}

// TestExpiryBeyondTheYear9999: JSON has no form for such a time, and one record ended a whole scan.
func TestExpiryBeyondTheYear9999(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		require.Zero(t, locusWith(t, `{"key":"k","value":"v","timestamp":"0.00000","expires":"9999-12-31T23:59:59-05:00"}`, env, "import", "-").code)
		for _, command := range [][]string{{"get", "k"}, {"scan"}} {
			require.Contains(t, locus(t, env, append(command, "-o", "json")...).out, `"expires":"9999-12-31T23:59:59.999Z"`)
		}
	})
}

func TestImportOfExportedFiles(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		dir := t.TempDir()
		write := func(name, text string) string {
			name = filepath.Join(dir, name)
			require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
			return name
		}
		a := write("a", `{"key":"a","value":"1","timestamp":"1.00000"}`+"\n")
		b := write("b", `{"key":"b","value":"1","timestamp":"1.00000"}`+"\n"+`{"key":"a","value":"2","timestamp":"1.00000"}`+"\n")
		none := write("none", "")
		cut := write("cut", `{"key":"c","value":"1","timestamp":"1.00000"}`+"\n"+`{"key":"d","val`)
		csv := write("csv", "id,n\n1,2\n")

		got := locus(t, env, "import", a, none, b, "--replace")
		require.Zero(t, got.code, got.err)
		require.Contains(t, got.err, "3 records under 2 keys")
		locus(t, env, "scan").is(t, "a\t2\nb\t1\n")
		require.Contains(t, locus(t, env, "import", a).err, "1 record left out whose key a different record had before, first record 1, key a")

		got = locus(t, env, "import", cut)
		require.Equal(t, cli.StatusFailed, got.code)
		require.Contains(t, got.err, "the file ends within the object that begins in line 2")
		got = locus(t, env, "import", a, csv)
		require.Equal(t, cli.StatusUsage, got.code)
		require.Contains(t, got.err, "import them one after the other")
		require.Contains(t, locus(t, env, "import", a, "--format", "lines").err, "--key is required")

		// With --key the objects are values, as those of any other file.
		got = locus(t, env, "import", a, "--key", "value/key")
		require.Zero(t, got.code, got.err)
		locus(t, env, "get", "1/a").is(t, `{"key":"a","value":"1","timestamp":"1.00000"}`+"\n")
	})
}
