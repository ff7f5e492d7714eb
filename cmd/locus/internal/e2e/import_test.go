//go:build integration

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands"
	"github.com/locuskv/locus/cmd/locus/internal/commands/importcmd"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestImportAgain: an import replaces records only with --replace, and reports that.
func TestImportAgain(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		file := filepath.Join(t.TempDir(), "f.csv")
		load := func(text string, flags ...string) (a answer, result importcmd.ImportedJSON) {
			require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
			a = locus(t, env, append([]string{"import", file, "--key", "day/seq", "-o", "json"}, flags...)...)
			require.NoError(t, json.Unmarshal([]byte(a.out), &result), a.err)
			return a, result
		}
		first, result := load("day,n\nmon,1\nmon,2\ntue,3\n")
		require.Zero(t, first.code)
		require.NotContains(t, first.err, "replaced")
		require.Zero(t, result.ReplacedEarlier+result.ReplacedOwn+result.ReplacedUnknown+result.Refused)

		again, result := load("day,n\nmon,4\nmon,5\nwed,6\n", "--replace")
		require.Zero(t, again.code)
		require.Contains(t, again.err, "2 records replaced earlier ones, first mon/0000\n")
		require.EqualValues(t, 2, result.ReplacedEarlier)
		require.Equal(t, "mon/0000", result.FirstEarlier)
		require.EqualValues(t, 3, result.Records)

		refused, result := load("day,n\nmon,7\nmon,8\nmon,9\n")
		require.Equal(t, 1, refused.code)
		require.Contains(t, refused.err, "2 records left out whose key a different record had before, first record 1, key mon/0000; ")
		require.EqualValues(t, 1, result.Records)
		require.EqualValues(t, 2, result.Refused)
		locus(t, env, "scan", "--prefix", "mon/").is(t, "mon/0000\t{\"day\":\"mon\",\"n\":4}\nmon/0001\t{\"day\":\"mon\",\"n\":5}\nmon/0002\t{\"day\":\"mon\",\"n\":9}\n")
	})
}

// TestImportWithoutKey: without --key, the error proposes one that fits the file.
func TestImportWithoutKey(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"kind,name,km/h\nx,a,1\nx,b,1\n":                                                              `has the fields kind, name, "km/h"; try --key 'name'`,
		"kind,name\nx,a\nx,a\n":                                                                       `try --key 'kind/seq'`,
		`{"at":{"x":1},"id":7}` + "\n":                                                                `has the fields at, id; try --key 'id'`,
		`{"key":"a","value":"1"}` + "\n":                                                              `looks like an export without its timestamps; to import its keys and values: jq -c '.timestamp = "0.00000"'`,
		`{"at":[1]}` + "\n" + `{"at":[1]}`:                                                            `try --key 'seq'`,
		`{"total":2,"next":null,"data":[{"kind":"a","id":1},{"kind":"a","id":2}]}`:                    `whose field "data" has the records; to import these: jq -c '.["data"][]' `,
		`{"data":[{"kind":"a","id":1},{"kind":"a","id":2}],"total":2}`:                                ` | locus import - --key 'id'`,
		`{"total":2,"data":[` + strings.Repeat(`{"kind":"a"},`, 10_000) + `{}]}`:                      ` | locus import - --key 'kind/seq'`,
		`{"data":[` + strings.Repeat(`{"kind":"a"},`, 10_000) + `{"kind":"b"}]}`:                      `try --key 'kind/seq'`,
		`{"type":"FeatureCollection","features":[` + strings.Repeat(`{"id":"a"},`, 100_000) + `{}]}`:  `jq -c '.["features"][]' `,
		`{"type":"FeatureCollection","features" : [` + strings.Repeat(`{"id":"a"},`, 50_000) + `{}]}`: ` | locus import - --key 'id/seq'`,
		`{"a":{"x":"` + strings.Repeat("x", 600_000) + `"},"b":{"x":1}}`:                              "record 1: the record has 600026 bytes",
		strings.Repeat("##contig=<ID=1,length=5>\n", 10_000) + "#CHROM\tPOS\n20\t5\n20\t6\n":          "has the fields #CHROM, POS; try --key 'POS'",
		"anna,7\nbob,8\n": "--header column_1,column_2 names the columns",
		"id,text\n" + strings.Repeat("x,\"a\nb\nc\"\n", 10_000): `has the fields id, text; try --key 'id/seq'`,
		"id,text\n" + strings.Repeat("x,abcdefgh\n", 10_000):    `has the fields id, text; try --key 'id/seq'`,
	} {
		file := filepath.Join(t.TempDir(), "f")
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		a := locus(t, nil, "import", file)
		require.Equal(t, cli.StatusUsage, a.code)
		require.Contains(t, a.err, "--key is required")
		require.Contains(t, a.err, want)
	}
}

// TestImportOfAStreamEndsAtOnce: records of a stream are written although more may follow. An interrupt ends the import
// TestImportWithoutKeyBelowManyLines: the fields are those below the lines that --skip skips, however many these are.
func TestImportWithoutKeyBelowManyLines(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	for below, flags := range map[string][]string{"id,n\nx,1\n": {"--delimiter", ","}, "{\"id\":\"x\"}\n": {"--format", "json"}} {
		require.NoError(t, os.WriteFile(file, []byte(strings.Repeat("a title\n", 20_000)+below), 0o600))
		a := locus(t, nil, append([]string{"import", file, "--skip", "20000"}, flags...)...)
		require.Contains(t, a.err, "has the fields id", below)
	}
}

// without waiting for the stream, and the number of records that were written is reported.
func TestImportOfAStreamEndsAtOnce(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		for records := range 3 {
			in, feed := io.Pipe()
			ctx, interrupt := context.WithCancel(simnet.Context(t))
			errs, ended := &bytes.Buffer{}, make(chan int)
			go func() {
				ended <- commands.Run(ctx, []string{"import", "-", "--key", "id"}, cli.Streams{In: in, Out: io.Discard, Err: errs, Getenv: func(k string) string { return env[k] }})
			}()
			for i := range records {
				_, err := fmt.Fprintf(feed, "{\"id\":\"%d/%d\"}\n", records, i)
				require.NoError(t, err)
			}
			require.Eventually(t, func() bool {
				return strings.Count(locus(t, env, "scan", "--prefix", fmt.Sprint(records, "/")).out, "\n") == records
			}, time.Minute, 100*time.Millisecond)
			interrupt()
			require.NotZero(t, <-ended)
			if records > 0 { // otherwise the import may have ended before it read a record
				require.Contains(t, errs.String(), fmt.Sprintf("stopped: %s written to default\n", output.Quantity(int64(records), "record")))
			}
			require.NoError(t, feed.Close())
		}
	})
}
