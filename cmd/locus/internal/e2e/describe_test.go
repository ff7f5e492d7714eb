//go:build integration

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/commands/querycmd"
)

func TestDescribe(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for key, value := range map[string]string{
			"a:1": `{"shop":"x","unit-price":3,"address":{"city":"Ulm"},"tags":["new","red"],"paid":null}`,
			"a:2": `{"shop":"y","unit-price":4.5}`,
			"b:1": "text",
		} {
			require.Zero(t, locus(t, env, "put", key, value).code)
		}
		a := locus(t, env, "keyspace", "describe", "default")
		require.Regexp(t, `^default: 3 records, 1\d\d B, in 1 range
looked at all of them

field                there  type                     least  greatest  examples
key\[0\]                100%  text                     a      b
key\[1\]                100%  text                     1      2
value                  33%  text                     text   text
shop                   67%  text                     x      y
value\["unit-price"\]    67%  integer 50%, number 50%  3      4.5
address.city           33%  text                     Ulm    Ulm
tags                   33%  list                                      \["new","red"\]
tags\[0\]                33%  text                     new    new
paid                   33%  null

key parts are separated by ':': locus query --delimiter ":"
$`, a.out)
		require.Empty(t, a.err)
		require.Contains(t, locus(t, env, "keyspace", "describe", "default", "-o", "csv").out, "\"value[\"\"unit-price\"\"]\",2,\"integer 50%, number 50%\",3,4.5\n")

		require.Zero(t, locus(t, env, "keyspace", "create", "empty").code)
		locus(t, env, "keyspace", "describe", "empty").is(t, "empty: 0 records, 0 B, in 1 range\n")
		locus(t, env, "keyspace", "describe", "nowhere").fails(t, `keyspace "nowhere" does not exist`)
	})
}

// TestDescribeSample: a large keyspace is described by a sample that is spread over all ranges, with range and with
// hash partitioning.
func TestDescribeSample(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		const records = 15_000
		var b strings.Builder
		b.WriteString("id,letter,n\n")
		for i := range records {
			fmt.Fprintf(&b, "%06d,%c,%d\n", i, 'a'+i*26/records, i)
		}
		file := filepath.Join(t.TempDir(), "records.csv")
		require.NoError(t, os.WriteFile(file, []byte(b.String()), 0o600))
		for name, how := range map[string][]string{"ordered": {"--split-at", "005000,014000"}, "hashed": {"--partition", "hash", "--split-into", "3"}} {
			require.Zero(t, locus(t, env, append([]string{"keyspace", "create", name}, how...)...).code)
			a := locus(t, env, "import", file, "-k", name, "--key", "id")
			require.Zero(t, a.code, a.err)
			a = locus(t, env, "keyspace", "describe", name, "-o", "json")
			require.Zero(t, a.code, a.err)
			var d querycmd.DescriptionJSON
			require.NoError(t, json.Unmarshal([]byte(a.out), &d))
			require.False(t, d.Complete)
			require.Equal(t, 3, d.Ranges)
			require.GreaterOrEqual(t, d.Places, 35, name)
			require.Greater(t, d.Sampled, uint64(4_000), name)
			require.LessOrEqual(t, d.Sampled, uint64(10_000))
			n := d.Fields[len(d.Fields)-1]
			require.Equal(t, "n", n.Name)
			require.Equal(t, map[string]uint64{"integer": d.Sampled}, n.Types, "no record is looked at twice, and none left out of its place")
			require.Less(t, n.Least, 1_000.0, name)
			require.Greater(t, n.Greatest, 14_000.0, name)
			require.Regexp(t, `^`+name+`: about 1\d,\d{3} records, \S+ kB, in 3 ranges\nlooked at [\d,]+ of them, at \d+ places: the figures below describe this sample\n`,
				locus(t, env, "keyspace", "describe", name).out)
		}
	})
}
