//go:build integration

package apps

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/locustest"
)

const callsApp = `{"tables": [{"name": "orders", "key": ["a:string"], "partition": "a"}],
	"functions": [{"name": "buy", "partition": "FIELD"}, {"name": "later", "partition": "FIELD"},
	{"name": "viewOwn", "partition": "FIELD"}, {"name": "viewLive", "partition": "FIELD"}]}`

// TestCallsFindTheirHomes: each way to call keeps working while the app is replaced by one with other homes.
func TestCallsFindTheirHomes(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		db := c.User(t, "web", client.AppGrant("admin", "shop"))
		ctx := t.Context()
		fn := client.NewFunc[json.RawMessage, json.RawMessage]
		shop := db.App("shop")
		for _, round := range [][2]string{{"a", `"a":"x"`}, {"b", `"a":"y","b":"x"`}, {"c.d", `"c":{"d":"x"}`}} {
			deploy(t, c.DB, "shop", strings.ReplaceAll(callsApp, "FIELD", round[0]))
			insert := []byte(`{` + round[1] + `,"ops":[{"op":"table.insert","table":":orders","record":{"a":"x"}}]}`)
			get := []byte(`{` + round[1] + `,"ops":[{"op":"table.get","table":":orders","key":["x"]}]}`)
			once := client.WithIdempotencyKey(ctx, "once")

			for r, err := range fn("viewLive").Subscribe(ctx, shop, get) {
				require.NoError(t, err)
				require.JSONEq(t, "[null]", string(r.Value))
				break
			}
			dry, err := fn("buy").Do(ctx, shop, insert, client.DryRun())
			require.NoError(t, err)
			require.NotEmpty(t, dry.Writes)
			for _, want := range []string{`[null]`, `[{"a":"x"}]`} {
				requests := db.Stats().Requests
				got, err := fn("viewOwn").Call(once, shop, get) // a view keeps no outcome
				require.NoError(t, err)
				require.JSONEq(t, want, string(got))
				_, err = fn("buy").Call(once, &shop, insert) // a second insert would fail
				require.NoError(t, err)
				if want != `[null]` {
					require.Equal(t, requests+2, db.Stats().Requests)
				}
			}
			ticket, err := fn("later").Later(ctx, shop, get)
			require.NoError(t, err)
			got, err := ticket.Wait(ctx)
			require.NoError(t, err)
			require.JSONEq(t, `[{"a":"x"}]`, string(got))

			for _, argument := range []string{`null`, `7`, `{}`, `{"a":null,"b":1,"c":[]}`} {
				_, err = call(t, db, "shop:buy", argument)
				require.ErrorContains(t, err, `must name the partition: the field "`+round[0])
			}
			require.NoError(t, appclient.Drop(ctx, c.DB, "shop"))
		}
		_, err := call(t, db, "shop:missing", "1")
		require.ErrorAs(t, err, new(*client.FunctionNotFoundError))
		for _, zero := range []client.Target{client.App{}, (*client.App)(nil)} {
			_, err = fn("buy").Call(ctx, zero, nil)
			require.ErrorAs(t, err, new(*client.InvalidArgumentError))
		}
	}, locustest.Nodes(3), locustest.Permissions())
}
