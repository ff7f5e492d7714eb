//go:build integration

package httpapi

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

func TestSnapshotContinuesOnAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3), locustest.Permissions())
		node := firstNode(t, c)
		token := c.Token(t, "ann",
			client.Grant{Permission: client.PermissionAdmin, Keyspace: "people*"},
			client.Grant{Permission: client.PermissionRead, Keyspace: "people*"},
			client.Grant{Permission: client.PermissionWrite, Keyspace: "people*"},
			client.Grant{Permission: client.PermissionRead, Keyspace: "default", Prefix: []byte("a/")},
			client.Grant{Permission: client.PermissionWrite, Keyspace: "default"})
		ask := func(n int, request, body string) answer {
			a := node.ask(t, c.Nodes[n].HTTPAddr(), request, body, "Authorization: Bearer "+token)
			require.Less(t, a.code, http.StatusMultipleChoices, "%s: %s", request, a.body)
			return a
		}
		ask(0, "PUT /v1/tables/people", `{"key":["id:integer"]}`)
		for read, write := range map[string]string{
			"GET /v1/kv/default?snapshot=true&prefix=a/":  "PUT /v1/kv/default?key=a/1",
			"GET /v1/kv/default?prefix=a/":                "PUT /v1/kv/default?key=a/1",
			"GET /v1/kv/default?prefix=a/&limit=1":        "PUT /v1/kv/default?key=a/1",
			"GET /v1/tables/people/records?snapshot=true": "PUT /v1/tables/people/records",
		} {
			ask(0, write, `{"id":1,"state":"old"}`)
			first := ask(1, read, "")
			require.Contains(t, first.body, "old")
			ask(0, write, `{"id":1,"state":"new"}`)
			at := first.header.Get("Locus-Timestamp")
			again := ask(2, read+"&at="+at, "")
			require.Equal(t, first.body, again.body)
			require.Equal(t, at, again.header.Get("Locus-Timestamp"))
		}
		for _, empty := range []string{"prefix=a/&after=b", "start=a/1&end=a/1"} {
			require.Empty(t, ask(0, "GET /v1/kv/default?snapshot=true&"+empty, "").body)
		}
	})
}
