//go:build integration

package httpapi

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

func TestViewRefusesAllButReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := startWithPeople(t)
		for _, op := range []string{
			`{"op":"delete","key":"k"}`, person("put", 1, "a"), `{"op":"get","key":"k","expect":"x"}`,
			`{"op":"queue.enqueue","queue":"q","payload":""}`, `{"op":"lock.require","lock":"l","token":"1"}`,
		} {
			answer := node.expect(t, http.StatusBadRequest, "POST /v1/view", `{"keyspace":"default","reads":[`+op+`]}`)
			require.Contains(t, answer, "a view only reads")
		}
		require.Contains(t, node.expect(t, http.StatusOK, "POST /v1/view", `{"final":true}`), `"results":[]`)
	})
}

func TestFinalViewNeedsOnlyItsKeyspaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := t.Context(), locustest.New(t, locustest.Nodes(3))
		require.NoError(t, c.DB.CreateKeyspace(ctx, "far", client.KeyspaceOptions{Replicas: 1}))
		firstNode(t, c).expect(t, http.StatusOK, "PUT /v1/tables/t", `{"key":["id:integer"]}`)
		require.NoError(t, c.WaitHealthy(ctx))
		time.Sleep(time.Minute) // for far to give up its other replicas
		ranges, err := c.DB.Keyspace("far").Ranges(ctx)
		require.NoError(t, err)
		require.Len(t, ranges[0].Replicas, 1)
		home := slices.IndexFunc(c.Nodes, func(n *locustest.Node) bool { return client.StoreID(n.StoreID()) == ranges[0].Replicas[0].Store })
		c.Nodes[home].Crash()
		time.Sleep(10 * time.Second) // for elections

		node := firstNode(t, c)
		node.Node = c.Nodes[(home+1)%3].Node
		const body = `{"final":true,"reads":[{"op":"table.count","table":"t"},{"op":"get","keyspace":"default","key":"k"}]}`
		require.Contains(t, node.expect(t, http.StatusOK, "POST /v1/view", body), `"results":[0,null]`)
	})
}
