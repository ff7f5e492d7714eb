//go:build integration

package apps

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
)

// TestListsAtTheLeaseholder has an app of its own name, because the guesses of definitions are shared by the process.
func TestListsAtTheLeaseholder(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		deploy(t, c.DB, "lists", `{"tables": [{"name": "t", "key": ["k:string"]}], "functions": [{"name": "do"}]}`)
		for _, k := range []string{"a", "b", "cd"} {
			_, err := call(t, c.DB, "lists:do", `{"ops": [{"op": "table.put", "table": ":t", "record": {"k": "`+k+`"}}]}`)
			require.NoError(t, err)
		}
		transport := &http.Transport{
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return c.Dial(ctx, address) },
		}
		defer transport.CloseIdleConnections()
		get := func(token, query string, status int) (records, next string) {
			request, _ := http.NewRequest(http.MethodGet, "http://"+c.Nodes[0].HTTPAddr()+"/v1/tables/lists:t/records?"+query, nil)
			request.Header.Set("Authorization", "Bearer "+token)
			response, err := transport.RoundTrip(request)
			require.NoError(t, err)
			defer response.Body.Close()
			body, _ := io.ReadAll(response.Body)
			assert.Equal(t, status, response.StatusCode, "%s: %s", query, body)
			var page txops.Page
			require.NoError(t, json.Unmarshal(body, &page))
			for _, r := range page.Records {
				records += string(r)
			}
			return records, page.Next
		}
		reader := c.Token(t, "reader", client.AppGrant("read", "lists"))
		check := func() {
			_, next := get(reader, "limit=2", http.StatusOK)
			for query, want := range map[string]string{
				"limit=2": `{"k":"a"}{"k":"b"}`, "limit=2&cursor=" + next: `{"k":"cd"}`, "after=a&through=b": `{"k":"b"}`,
				"from=a&before=c&reverse=true": `{"k":"b"}{"k":"a"}`, "before=": ``, "equal=b": `{"k":"b"}`, "offset=2": `{"k":"cd"}`,
			} {
				got, _ := get(reader, query, http.StatusOK)
				assert.Equal(t, want, got, query)
			}
			get(reader, "cursor=%FF", http.StatusBadRequest)
		}
		check()
		check()
		table, _ := tables.Open("lists:t")
		assert.NotNil(t, tableclient.ListAtHome(t.Context(), c.User(t, "other", client.AppGrant("read", "lists")), 0, table, tables.Query{}))

		for name, grant := range map[string]client.Grant{
			"caller": client.AppGrant("execute", "lists"), "stranger": client.AppGrant("admin", "shop"),
			"tenant": {Permission: "read", Keyspace: "lists", Prefix: tuple.MustPack("a")},
		} {
			db := c.User(t, name, grant)
			get(c.Token(t, name, grant), "equal=a", http.StatusForbidden)
			for _, target := range []client.Target{db, db.Keyspace("lists").Home([]byte(appfmt.Definitions))} {
				_, err := client.NewFunc[[]byte, []byte](txops.ListView, client.Raw).Call(t.Context(), target, []byte(`{"table":"lists:t"}`))
				assert.Error(t, err, name)
			}
		}
		require.NoError(t, tableclient.Partition(t.Context(), c.DB, table))
		check()
	}, locustest.Permissions())
}
