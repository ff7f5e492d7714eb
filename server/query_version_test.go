//go:build integration

package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/tables"
)

// TestExtendedQueriesNeedTheirVersion: nodes of earlier releases don't know the syntax, but conditions with decimals keep working.
func TestExtendedQueriesNeedTheirVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.supports = version.Queries - 1
		ctx, db := t.Context(), openClient(t, []*node{startNode(t, o)})
		require.NoError(t, db.CreateKeyspace(ctx, "out", client.KeyspaceOptions{}))
		ks, out := db.Keyspace("default"), db.Keyspace("out")
		_, err := ks.Put(ctx, []byte("k"), []byte(`{"d":0.07}`))
		require.NoError(t, err)

		const refusal = "needs cluster version 11"
		spread := client.Query{Aggregates: []string{"max(d) - min(d) as spread"}}
		for _, q := range []client.Query{spread, {Having: "count() > 1"}, {Offset: 1, Top: 1}, {Where: "string(d) == ''"}} {
			_, err = db.Query(ctx, ks.All(), q)
			require.ErrorContains(t, err, refusal)
			_, err = rowsOf(ctx, db, ks.All(), q)
			require.ErrorContains(t, err, refusal)
			q.GroupBy = []string{"d"}
			_, err = db.QueryInto(ctx, ks.All(), q, out, "{d}")
			require.ErrorContains(t, err, refusal)
		}
		_, err = db.CreateWindow(ctx, "w", client.Window{On: ks.All(), Into: out, Size: time.Minute, Query: spread})
		require.ErrorContains(t, err, refusal)

		decimals := client.Query{Where: "d <= 0.06 + 0.01"}
		r, err := db.Query(ctx, ks.All(), decimals)
		require.NoError(t, err)
		require.EqualValues(t, 1, r.Matched)
		rows, err := rowsOf(ctx, db, ks.All(), decimals)
		require.NoError(t, err)
		require.Equal(t, "[1]", rows)
	})
}

// TestDeclaredTypesNeedTheirVersion: nodes of earlier releases would refuse a query with types.
func TestDeclaredTypesNeedTheirVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.supports = version.Answers - 1
		ctx, db := t.Context(), openClient(t, []*node{startNode(t, o)})
		table, err := tables.Open("events")
		require.NoError(t, err)
		require.NoError(t, tableclient.Create(ctx, db, table, tables.Spec{Key: []tables.Field{{Name: "at", Type: "time"}}}))
		r, err := db.Query(ctx, db.Keyspace("events").All(), client.Query{Where: "at > '2026-01-02T12:00:00Z'"})
		require.NoError(t, err)
		require.Len(t, r.Notes, 1)
		require.Contains(t, r.Notes[0], "is compared as a string")
	})
}
