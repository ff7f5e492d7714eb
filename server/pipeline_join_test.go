//go:build integration

package server

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
)

// joinData returns the values of three keyspaces. The fields by which they are joined have duplicates and nulls.
func joinData() map[string][]string {
	rng, data := rand.New(rand.NewPCG(1, 2)), map[string][]string{}
	orNull := func(n int) string {
		if rng.IntN(10) == 0 {
			return "null"
		}
		return fmt.Sprint(rng.IntN(n))
	}
	for i := range 1500 {
		data["orders"] = append(data["orders"], fmt.Sprintf(`{"id":%d,"buyer":%s,"seller":%s,"total":%d}`, i, orNull(900), orNull(900), rng.IntN(100)))
	}
	for i := range 800 {
		data["people"] = append(data["people"], fmt.Sprintf(`{"id":%d,"nr":%s,"name":"p%d","region":%s}`, i, orNull(800), i, orNull(12)))
	}
	for i := range 10 {
		data["regions"] = append(data["regions"], fmt.Sprintf(`{"id":%d,"name":"r%d"}`, i, i))
	}
	return data
}

// smallBroadcasts returns options with which the regions of joinData are broadcast, and its people are not.
func smallBroadcasts(o *Options) { o.workBytes, o.broadcastBytes = 16<<10, 2<<10 }

func loadJoinData(t *testing.T, db *client.DB) {
	for name, values := range joinData() {
		ks := jobKeyspaceOf(t, db, name, client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 3}, nil)
		w := ks.BulkWriter(t.Context(), client.BulkOptions{})
		for i, value := range values {
			require.NoError(t, w.Put(fmt.Appendf(nil, "%06d", i), []byte(value)))
		}
		require.NoError(t, w.Close())
	}
}

// TestShuffledJoinsNeedTheirVersion: below it, a join that fits is broadcast, and a larger one is refused.
func TestShuffledJoinsNeedTheirVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		smallBroadcasts(&o)
		o.supports = version.Queries - 1
		db := openClient(t, []*node{startNode(t, o)})
		loadJoinData(t, db)
		count := func(keyspace string) (string, error) {
			join := client.Join{Span: db.Keyspace(keyspace).All(), As: "j", On: "id == j.id"}
			return rowsOf(t.Context(), db, db.Keyspace("orders").All(), client.Query{Joins: []client.Join{join}})
		}
		got, err := count("regions")
		require.NoError(t, err)
		require.Equal(t, "[10]", got)
		_, err = count("people")
		require.ErrorAs(t, err, new(*client.LimitError))
	})
}
