//go:build integration

package server

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestJoinsAgreeWithDuckDB runs each query with broadcast joins on one node, with shuffled joins on three, and in DuckDB.
func TestJoinsAgreeWithDuckDB(t *testing.T) {
	t.Parallel()
	program := testflag.Program(t, "duckdb")
	dir, setup := t.TempDir(), ""
	for name, values := range joinData() {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".json"), []byte(strings.Join(values, "\n")), 0o600))
		setup += fmt.Sprintf("create view %s as from read_json('%[1]s.json');", name)
	}
	duckDB := func(sql string) []string {
		cmd := exec.CommandContext(t.Context(), program, "-list", "-noheader", "-separator", " ", "-nullvalue", "<nil>", "-c", setup+sql)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return strings.Split(strings.TrimSpace(string(out)), "\n")
	}
	broadcast := openClient(t, []*node{startNode(t, testOptions(t, t.TempDir()))})
	shuffled := openClient(t, startCluster(t, 3, smallBroadcasts).nodes())
	awaitThreeReplicas(t, shuffled)
	loadJoinData(t, broadcast)
	loadJoinData(t, shuffled)

	type join struct {
		keyspace, as, on string
		left             bool
	}
	query := func(db *client.DB, q client.Query, joins []join) client.Query {
		for _, j := range joins {
			q.Joins = append(q.Joins, client.Join{Span: db.Keyspace(j.keyspace).All(), As: j.as, On: j.on, Left: j.left})
		}
		return q
	}
	buyer := join{"people", "b", "buyer == b.nr", false}
	for _, c := range []struct {
		q     client.Query
		joins []join
		sql   string
	}{
		{client.Query{Select: []string{"id, b.name"}}, []join{buyer}, "select o.id, b.name from orders o join people b on buyer = b.nr"},
		{
			client.Query{Select: []string{"id, b.name"}, Where: "total < 50"}, []join{{"people", "b", "buyer == b.nr and b.region > 4", true}},
			"select o.id, b.name from orders o left join people b on buyer = b.nr and b.region > 4 where total < 50",
		},
		{
			client.Query{GroupBy: []string{"r.name"}, Aggregates: []string{"count(), sum(total), count(s.id)"}},
			[]join{buyer, {"regions", "r", "b.region == r.id", true}, {"people", "s", "seller == s.nr", true}},
			"select r.name, count(*), sum(total), count(s.id) from orders o join people b on buyer = b.nr " +
				"left join regions r on b.region = r.id left join people s on seller = s.nr group by 1",
		},
		{
			client.Query{Select: []string{"total, id, b.id, r.name"}, By: "total, id asc, b.id asc", Top: 30},
			[]join{{"regions", "r", "total % 12 == r.id", false}, {"people", "b", "buyer % 50 == b.nr % 50 and r.id == b.region", false}},
			"select total, o.id, b.id, r.name from orders o join regions r on total % 12 = r.id " +
				"join people b on buyer % 50 = b.nr % 50 and r.id = b.region order by 1 desc, 2, 3 limit 30",
		},
	} {
		var results [2][]string
		for i, db := range []*client.DB{broadcast, shuffled} {
			for row, err := range db.QueryRows(t.Context(), db.Keyspace("orders").All(), query(db, c.q, c.joins), client.KeyOrder()) {
				require.NoError(t, err, c.sql)
				results[i] = append(results[i], strings.TrimSpace(fmt.Sprintln(row...)))
			}
		}
		require.Equal(t, results[0], results[1], c.sql)
		want := duckDB(c.sql)
		if c.q.By == "" {
			slices.Sort(want)
			slices.Sort(results[1])
		}
		require.Equal(t, want, results[1], c.sql)
	}

	target := jobKeyspaceOf(t, shuffled, "target", client.KeyspaceOptions{}, nil)
	q := query(shuffled, client.Query{Select: []string{"b.name as name"}}, []join{buyer})
	status := succeeded(t)(shuffled.QueryInto(t.Context(), shuffled.Keyspace("orders").All(), q, target, "{id}/{b.id}"))
	var written []string
	for key, value := range valuesOf(t, target) {
		written = append(written, key+" "+value)
	}
	want := duckDB("select o.id || '/' || b.id, json_object('name', b.name) from orders o join people b on buyer = b.nr")
	require.Equal(t, slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(written)))
	require.Equal(t, []uint64{1500, uint64(len(want))}, []uint64{status.Query.Records, status.Query.Matched})
}
