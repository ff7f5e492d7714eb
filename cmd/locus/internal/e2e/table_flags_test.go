//go:build integration

package e2e

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

func TestTableFlags(t *testing.T) {
	type seat struct {
		Shop  int    `json:"shop"`
		ID    int    `json:"id"`
		State string `json:"state"`
	}
	key := []string{"shop", "id"}
	seats := table.MustDefine[seat]("box:seats", key, table.Index{Name: "by-state", Fields: []string{"shop", "state"}})
	halls := table.MustDefine[seat]("box:halls", key)
	inFakeTime(t, func(t *testing.T) {
		ping := udf.Procedure("ping", func(context.Context, txn.Tx, any) (string, error) { return "pong", nil }, udf.Keyspaces("box"))
		s := secured{Cluster: locustest.New(t, locustest.Permissions(), locustest.Functions(append(functions.All(), ping)...))}
		s.root = s.withCertificate(t, locustest.Admin)
		write := func(f func(txn.Tx) error) { require.NoError(t, tabledb.Runner(s.DB).Transact(t.Context(), f)) }
		for _, each := range []*table.Table[seat]{seats, halls} {
			require.NoError(t, tabledb.Create(t.Context(), s.DB, each))
			for _, record := range []seat{{7, 1, "free"}, {7, 2, "sold"}, {8, 1, "free"}} {
				write(func(tx txn.Tx) error { return each.Put(tx, record) })
			}
		}

		// The partition is an integer, because the definition says so.
		ann, bob := s.withToken(s.Token(t, "ann")), s.withToken(s.Token(t, "bob"))
		require.Contains(t, succeeds(t, s.root, "grant read -k box --partition 7 --to ann").out, `prefix (7) of keyspace "box"`)
		locus(t, s.root, "grant", "read", "-k", "box", "--partition", "acme", "--to", "ann").fails(t, "must be an integer")
		locus(t, s.root, "grant", "read", "-k", "default", "--partition", "7", "--to", "ann").fails(t, "no partitioned table")
		locus(t, s.root, "grant", "read", "--table", "box:seats", "--partition", "7", "--to", "ann").fails(t, "-k box --partition VALUE")
		locus(t, s.root, "grant", "read", "--table", "box", "--partition", "7", "--to", "ann").fails(t, "-k with the name of a keyspace")
		require.Contains(t, succeeds(t, s.root, "grant read -k box --prefix acme --to ann").err, "use --partition")
		require.Empty(t, succeeds(t, s.root, "grant read -k box --partition 9 --to ann").err)
		denied(t, ann, "scan -k box --partition 8", "locus grant read -k box --tuple --prefix '(8)' --to ann")
		succeeds(t, s.root, "grant execute ping -k box --partition 7 --to bob")
		require.Equal(t, "\"pong\"\n", succeeds(t, bob, "fn call ping -k box --partition 7").out)
		denied(t, bob, "fn call ping -k box --partition 8", "(8)")
		require.Contains(t, succeeds(t, s.root, "grant read --table orders --to bob").out, `"orders" and read on keyspace "orders-indexes"`)
		succeeds(t, s.root, "revoke read --table orders --from bob")

		a := succeeds(t, ann, "query --table box:seats --partition 7 --where state=='free' --select key --explain")
		require.Equal(t, "(7, \"seats\", 1)\n", a.out)
		require.Contains(t, a.err, `the index "by-state" selects`)
		a = locus(t, ann, "query", "--table", "box:seats", "--partition", "7", "--join", "box:halls h", "--on", "id == h.id", "--where", "state == 'sold'",
			"--select", "h.key", "--explain")
		require.Equal(t, "(7, \"halls\", 2)\n", a.out, a.err)
		require.Contains(t, a.err, `the index "by-state" selects`)
		require.Equal(t, "(7, \"seats\", 1)\n", succeeds(t, s.root, "scan --table box:seats --keys-only --limit 1").out)
		require.Equal(t, 3, strings.Count(succeeds(t, s.root, "export - --table box:seats").out, "\n"))
		locus(t, s.root, "query", "--table", "box:seat").fails(t, "no definition")
		locus(t, s.root, "query", "--table", "box").fails(t, "no definition")
		require.Contains(t, succeeds(t, s.root, "window create w --table box:seats --into default --size 1m").out, "in_table('seats')")

		// A function over a span gets neither the index entries nor the other table's records.
		a = succeeds(t, s.root, `fn run find "" --stream --table box:seats --partition 7`)
		require.Equal(t, []int{2, 2}, []int{strings.Count(a.out, "\n"), strings.Count(a.out, "seats")}, a.out)
		require.NotContains(t, a.err, "warning")
		locus(t, s.root, "fn", "run", "find", `""`, "--stream", "-k", "box").fails(t, "also holds the index entries")
		locus(t, s.root, "query", "-k", "box").fails(t, "also holds the index entries")
		a = succeeds(t, s.root, `fn run find "" --stream --table box:seats`)
		require.Empty(t, a.err)
		require.Equal(t, strings.Count(succeeds(t, s.root, "scan --table box:seats").out, "\n"), strings.Count(a.out, "\n"))

		// A watch gets the deletes of its table, and not those of index entries or other tables.
		span, where, err := tabledb.Select(s.DB, seats, "", 7)
		require.NoError(t, err)
		require.Equal(t, "in_table('seats')", where)
		from, err := s.DB.Keyspace("box").Fresh(t.Context(), span)
		require.NoError(t, err)
		write(func(tx txn.Tx) error { return halls.Delete(tx, 7, 1) })
		write(func(tx txn.Tx) error { return seats.Delete(tx, 7, 1) })
		write(func(tx txn.Tx) error { return seats.Put(tx, seat{7, 3, "free"}) })
		lines := strings.Split(succeeds(t, ann, "watch --table box:seats --partition 7 --limit 2 --from "+from.String()).out, "\n")
		require.Regexp(t, `"delete".*"key_tuple":"\(7, \\"seats\\", 1\)"`, lines[0])
		require.Regexp(t, `"put".*"key_tuple":"\(7, \\"seats\\", 3\)"`, lines[1])
	})
}
