package features

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
)

// A function that had been deleted from the code stayed callable, and a deleted unique index refused the second row
// without its field. The suite internal/suites/apps has the other tests of deploys.
func TestADeployLeavesWhatTheCodeDeclares(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx, db := w.ctx, w.DB
		call := func(function, ops string) (string, error) {
			f := client.NewFunc[json.RawMessage, json.RawMessage](function)
			result, err := f.Call(ctx, db.App("shop"), json.RawMessage(`{"ops": [`+ops+`]}`))
			return string(result), err
		}

		more := appguest.Module(`{"tables": [{"name": "seats", "key": ["id:integer"],
			"indexes": [{"name": "byCode", "fields": ["code:string"], "unique": true}]}], "functions": [{"name": "do"},
			{"name": "debugDump"}, {"name": "tally", "trigger": "seats"}, {"name": "tick", "schedule": "@daily"}]}`)
		require.NoError(t, locustest.Deploy(ctx, db, "shop", more))
		_, err := call("do", `{"op": "table.insert", "table": ":seats", "record": {"id": 1, "code": "a"}}`)
		require.NoError(t, err)

		less := appguest.Module(`{"tables": [{"name": "seats", "key": ["id:integer"]}], "functions": [{"name": "do"}]}`)
		require.NoError(t, locustest.Deploy(ctx, db, "shop", less))
		_, err = call("debugDump", "")
		require.ErrorAs(t, err, new(*client.FunctionNotFoundError))

		result, err := call("do", `{"op": "table.insert", "table": ":seats", "record": {"id": 2}},
			{"op": "table.insert", "table": ":seats", "record": {"id": 3}}, {"op": "table.count", "table": ":seats"}`)
		require.NoError(t, err)
		require.Equal(t, "[null,null,3]", result)
		app, err := appclient.Describe(ctx, db, "shop")
		require.NoError(t, err)
		require.Empty(t, app.Jobs)
		require.Empty(t, app.Tables["seats"].Indexes)

		// Earlier releases have left a function behind, under the code that is deployed already.
		_, err = db.RegisterApp(ctx, "shop", more, client.Inactive())
		require.NoError(t, err)
		require.NoError(t, locustest.Deploy(ctx, db, "shop", less))
		app, err = appclient.Describe(ctx, db, "shop")
		require.NoError(t, err)
		for _, f := range app.Functions {
			require.Equal(t, "shop:do", f.Name)
		}
	})
}
