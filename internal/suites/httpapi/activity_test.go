//go:build integration

package httpapi

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

func TestActivity(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		address := node.HTTPAddr()
		list := func(kind, what string) []client.Activity {
			var r client.ActivityReport
			require.NoError(t, json.Unmarshal([]byte(node.ask(t, address, "GET /v1/activity?kind="+kind, "").body), &r))
			return slices.DeleteFunc(r.Activities, func(a client.Activity) bool { return a.What != what })
		}
		end := func(a client.Activity) {
			require.JSONEq(t, `{"ended":["`+a.ID+`"],"silent":[]}`, node.ask(t, address, "DELETE /v1/activity?id="+a.ID, "").body)
		}

		for _, ending := range []func(){
			func() { end(list("connection", "http")[0]) }, // the oldest, which carries the watch
			func() { end(list("watch", "")[1]) },          // the first one is listed for a while
		} {
			s := node.watch(t, address, "default")
			time.Sleep(time.Second)
			ending()
			e := s.change()
			require.Equal(t, []any{"failure", "ended", http.StatusConflict}, []any{e.name, e.Code, e.Status})
		}
		require.Len(t, list("connection", "grpc"), 1, "that of the frontend's own client is not listed")
		require.Equal(t, http.StatusBadRequest, node.ask(t, address, "DELETE /v1/activity", "").code)

		redis, err := simnet.Dial(t)(t.Context(), node.RedisAddr())
		require.NoError(t, err)
		defer redis.Close()
		_, err = io.WriteString(redis, "PING\r\nPING\r\n")
		require.NoError(t, err)
		pongs := make([]byte, 2*len("+PONG\r\n"))
		_, err = io.ReadFull(redis, pongs)
		require.NoError(t, err)
		listed := list("connection", "redis")
		require.EqualValues(t, 2, listed[0].Requests)
		end(listed[0])
		rest, err := io.ReadAll(redis)
		require.NoError(t, err, "the node closes the connection")
		require.Empty(t, rest)
	})
}
