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
	"github.com/locuskv/locus/udf/operators"
)

// TestQueryWithManyGroups: the command answers a query with more groups than a plain one takes, in each form of output.
func TestQueryWithManyGroups(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		const each = 400 // records, whose pairs are the groups
		require.Greater(t, each*each, max(operators.MaxGroups, querycmd.MaxAligned))
		var text strings.Builder
		for i := range operators.MaxGroups + 1 {
			fmt.Fprintf(&text, "{\"id\":\"%06d\",\"few\":%t}\n", i, i < each)
		}
		file := filepath.Join(t.TempDir(), "records.jsonl")
		require.NoError(t, os.WriteFile(file, []byte(text.String()), 0o600))
		require.Zero(t, locus(t, env, "import", file, "--key", "id").code)

		a := locus(t, env, "query", "--group", "id", "--by", "id", "--top", "2", "-o", "csv")
		require.Equal(t, "id,count()\n100000,1\n099999,1\n", a.out)
		require.Contains(t, a.err, "100,001 records; 2 of 100,001 groups")

		a = locus(t, env, "query", "--group", "id", "-o", "json")
		var got querycmd.QueryJSON
		require.NoError(t, json.Unmarshal([]byte(a.out), &got), a.err)
		require.Equal(t, []int{100_001, 100_001, 2}, []int{len(got.Rows), int(got.Groups), len(got.Columns)})

		a = locus(t, env, "query", "--end", "000400", "--join", "default as d", "--on", "few == d.few", "--join-where", "few", "--group", "id, d.id")
		require.True(t, strings.HasPrefix(a.out, "id\td.id\tcount()\n000000\t000000\t1\n"), a.err)
		require.Equal(t, 1+each*each, strings.Count(a.out, "\n"))
		require.Contains(t, a.err, "400 records, in 160,000 pairs")
	})
}

func TestWrongPipelineFlags(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"must follow a --join":                {"--on", "a == b", "--join", "x"},
		"given twice for one join":            {"--join", "x", "--on", "a == x.b", "--on", "c"},
		"expected a keyspace and an alias":    {"--join", "x on a"},
		"needs a condition after it":          {"--join", "x"},
		"--into requires --into-key":          {"--into", "x"},
		"--rate requires --into":              {"--rate", "5"},
		"--into is empty":                     {"--into", "", "--into-key", "{key}"},
		"--into and --limit cannot":           {"--into", "x", "--into-key", "{key}", "--select", "key", "--limit", "1"},
		"--top with --select requires --by":   {"--select", "key", "--top", "1"},
		"--explain is not supported with":     {"--map", "f", "--explain"},
		"--key-order and --by cannot":         {"--select", "key", "--by", "n", "--key-order"},
		`"x" is not a valid function version`: {"--map", "f@x"},
	} {
		locus(t, nil, append([]string{"query"}, args...)...).fails(t, want)
	}
}
