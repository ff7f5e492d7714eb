//go:build integration

package httpapi

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
)

// The clients always send an idempotency key, whose outcome must be kept where the user may write.
func TestATenantDeletesByACondition(t *testing.T) {
	type seat struct {
		Tenant string `json:"tenant"`
		ID     int    `json:"id"`
	}
	synctest.Test(t, func(t *testing.T) {
		c, seats := locustest.New(t, locustest.Permissions()), table.MustDefine[seat]("box:seats", []string{"tenant", "id"})
		require.NoError(t, tabledb.Create(t.Context(), c.DB, seats))
		require.NoError(t, tabledb.Insert(t.Context(), c.DB, seats, seat{"acme", 2}, seat{"zeta", 1}))
		node, acme := firstNode(t, c), tuple.MustPack("acme")
		ann := "Authorization: Bearer " + c.Token(t, "ann",
			client.Grant{Permission: client.PermissionRead, Keyspace: "box", Prefix: acme},
			client.Grant{Permission: client.PermissionWrite, Keyspace: "box", Prefix: acme})
		const remove = "POST /v1/tables/box:seats/delete"
		for range 2 { // the repetition spares the new record
			require.NoError(t, tabledb.Insert(t.Context(), c.DB, seats, seat{"acme", 1}))
			a := node.ask(t, node.HTTPAddr(), remove, `{"where":"id == 1","partition":"acme"}`, ann, "Idempotency-Key: k")
			require.JSONEq(t, `{"deleted":1}`, a.body)
		}
		for _, body := range []string{`{"where":"true"}`, `{"where":"true","partition":"zeta"}`} {
			require.Equal(t, 403, node.ask(t, node.HTTPAddr(), remove, body, ann).code)
		}
		page := func(more string) string {
			return node.ask(t, node.HTTPAddr(), "POST /v1/query/box:seats", `{"partition":"acme","select":["id"],"by":"id","top":1`+more+`}`, ann).body
		}
		require.Contains(t, page(""), `"matched":2`)
		require.Contains(t, page(`,"no_total":true`), `"rows":[[2]],"records":1,"groups":0`)
		require.Contains(t, page(`,"where":"id == $id"`), `"missing":[{"field":"$id"}],"notes":["$id is read as a field`)
	})
}
