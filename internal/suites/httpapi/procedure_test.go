//go:build integration

package httpapi

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/doors/doorstest"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

var addProcedure = udf.Procedure("add-to-total", func(ctx context.Context, tx txn.Tx, n int64) (string, error) {
	return string(udf.CallInfo(ctx).Key), tx.Add("TestProcedure", []byte("total"), n)
}, udf.Keyspaces("TestProcedure"))

func TestProcedure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t, addProcedure)
		address, ks := node.HTTPAddr(), node.keyspace(t, client.KeyspaceOptions{})
		call, in := "POST /v1/call/add-to-total?", "&keyspace="+ks.Name()
		id := "Idempotency-Key: " + strings.TrimSpace(node.ask(t, address, "POST /v1/request-id", "").body)
		for range 2 {
			require.Equal(t, "\"ann\"\n", node.ask(t, address, call+"home=ann"+in, "5", id).body)
		}
		require.Contains(t, node.ask(t, address, call+"home=bob"+in, "5", id).body, "request_id_reused")
		for _, wrong := range []string{"home=ann", "home=ann&key=ann" + in, "key=ann" + in, ""} {
			require.Equal(t, http.StatusBadRequest, node.ask(t, address, call+wrong, "5").code, wrong)
		}
		require.Equal(t, "5", node.ask(t, address, "GET /v1/kv/"+ks.Name()+"?key=total", "").body)
	})
}

var reserveProcedure = udf.Procedure("reserve", func(_ context.Context, tx txn.Tx, _ any) (bool, error) {
	_, found, err := tx.GetForUpdate("TestProcedureConflict", []byte("busy"))
	return found, err
}, udf.Keyspaces("TestProcedureConflict"))

func TestProcedureConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t, reserveProcedure)
		ks := node.keyspace(t, client.KeyspaceOptions{})
		hasty := doorstest.Connect(t, client.Options{Addrs: []string{node.Addr()}, Timeout: 4 * time.Second})
		_, address := node.serve(t, httpdoor.Options{Client: hasty}, time.Minute)
		call := func() answer { return node.ask(t, address, "POST /v1/call/reserve?home=h&keyspace="+ks.Name(), "null") }
		require.Equal(t, http.StatusOK, call().code)
		_, err := node.db.Transact(t.Context(), func(tx *client.Tx) error {
			_, _ = tx.GetForUpdate(ks.Key([]byte("busy")))
			got := call()
			require.Equal(t, http.StatusConflict, got.code, got.body)
			require.Contains(t, got.body, `"conflict"`)
			require.Contains(t, got.body, `key \"busy\"`)
			return nil
		})
		require.NoError(t, err)
	})
}
