//go:build integration

package httpapi

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// The frontend has a node's certificate, and only one of the nodes leads the home.
func TestU26AProcedureRunsForTheUserOfAFrontend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		touch := udf.Procedure("touch", func(ctx context.Context, tx txn.Tx, key string) (string, error) {
			return udf.CallInfo(ctx).Caller, tx.Put("default", []byte(key), nil)
		}, udf.Keyspaces("default"), udf.AsCaller())
		c := locustest.New(t, locustest.Nodes(3), locustest.Permissions(), locustest.Functions(touch))
		ann := "Authorization: Bearer " + c.Token(t, "ann",
			client.Grant{Permission: client.PermissionExecute, Function: "touch", Keyspace: "default"},
			client.Grant{Permission: client.PermissionWrite, Keyspace: "default", Prefix: []byte("a/")})
		node := firstNode(t, c)
		for _, n := range c.Nodes {
			const call = "POST /v1/call/touch?keyspace=default&home=a/"
			require.Contains(t, node.ask(t, n.HTTPAddr(), call, `"a/1"`, ann).body, `"ann"`)
			require.Equal(t, 403, node.ask(t, n.HTTPAddr(), call, `"b/1"`, ann).code)
		}
	})
}
