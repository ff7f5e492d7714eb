package features

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
)

func TestTheTriggerOfAnAppFollowsItsDeploys(t *testing.T) {
	const definition = `{"tables": [{"name": "seats", "key": ["id:integer"]}], "queues": ["first", "second"],
		"functions": [{"name": "add"}, {"name": "tell", "trigger": "seats"}]}`
	inWorld(t, func(t *testing.T, w *world) {
		for id, queue := range []string{"first", "second"} {
			require.NoError(t, locustest.Deploy(w.ctx, w.DB, "shop", appguest.Module(definition,
				`add=[{"op": "table.insert", "table": ":seats", "record": {"id": $}}]`,
				`tell=[{"op": "queue.enqueue", "keyspace": "", "queue": "`+queue+`", "payload": "added"}]`)))
			_, err := client.NewFunc[int, any]("add").Call(w.ctx, w.DB.App("shop"), id)
			require.NoError(t, err)
			time.Sleep(time.Second)
		}
		app, err := appclient.Describe(w.ctx, w.DB, "shop")
		require.NoError(t, err)
		require.Equal(t, []int{1, 1}, []int{app.Queues[0].Ready, app.Queues[1].Ready})
	})
}

func TestAMigrationRunsOnceForEachRow(t *testing.T) {
	const first = `{"tables": [{"name": "seats", "fields": ["id:integer"], "key": ["id"]}], "queues": ["visits"],
		"functions": [{"name": "add"}]}`
	second := strings.Replace(first, `"add"}]`, `"add"}, {"name": "fill"}], "migrations": [{"name": "fill", "table": "seats"}]`, 1)
	inWorld(t, func(t *testing.T, w *world) {
		add := client.NewFunc[any, any]("add")
		for id, definition := range []string{first, first, second, second} {
			require.NoError(t, locustest.Deploy(w.ctx, w.DB, "shop", appguest.Module(definition,
				`add=[{"op": "table.insert", "table": ":seats", "record": $}]`,
				fmt.Sprintf(`fill=[{"op": "queue.enqueue", "queue": "visits", "payload": %d}]`, id))))
			_, err := add.Call(w.ctx, w.DB.App("shop"), map[string]int{"id": id})
			require.NoError(t, err)
		}
		app, err := appclient.Describe(w.ctx, w.DB, "shop")
		require.NoError(t, err)
		require.Equal(t, 2, app.Queues[0].Ready)

		_, err = add.Call(w.ctx, w.DB.App("shop"), map[string]int{"id": 9, "pirce": 1})
		require.ErrorContains(t, err, `shop:seats: the record (9): the field "pirce" is not declared`)
	})
}

func TestAProcedureCancelsALaterCall(t *testing.T) {
	const definition = `{"queues": ["mail"], "functions": [{"name": "plan"}, {"name": "cancel"}, {"name": "tell"}]}`
	inWorld(t, func(t *testing.T, w *world) {
		require.NoError(t, locustest.Deploy(w.ctx, w.DB, "shop", appguest.Module(definition,
			`plan=[{"op": "call.later", "function": ":tell", "delay": "2s"}]`,
			`cancel=[{"op": "call.cancel", "id": $}]`,
			`tell=[{"op": "queue.enqueue", "keyspace": "", "queue": "mail", "payload": "due"}]`)))
		plan := client.NewFunc[int, []struct{ ID string }]("plan")
		_, err := plan.Call(w.ctx, w.DB.App("shop"), 1)
		require.NoError(t, err)
		second, err := plan.Call(w.ctx, w.DB.App("shop"), 2)
		require.NoError(t, err)
		_, err = client.NewFunc[string, any]("cancel").Call(w.ctx, w.DB.App("shop"), second[0].ID)
		require.NoError(t, err)

		time.Sleep(5 * time.Second)
		app, err := appclient.Describe(w.ctx, w.DB, "shop")
		require.NoError(t, err)
		require.Equal(t, 1, app.Queues[0].Ready)
	})
}
