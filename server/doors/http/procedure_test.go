package httpdoor_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

var addProcedure = udf.Procedure("add-to-total", func(ctx context.Context, tx txn.Tx, n int64) (string, error) {
	return string(udf.CallInfo(ctx).Key), tx.Add("TestProcedure", []byte("total"), n)
}, udf.Keyspaces("TestProcedure"))

func TestProcedure(t *testing.T) {
	address, ks := node.HTTPAddr(), keyspace(t, client.KeyspaceOptions{})
	call, in := "POST /v1/call/add-to-total?", "&keyspace="+ks.Name()
	id := "Idempotency-Key: " + strings.TrimSpace(ask(t, address, "POST /v1/request-id", "").body)
	for range 2 {
		require.Equal(t, "\"ann\"\n", ask(t, address, call+"home=ann"+in, "5", id).body)
	}
	require.Contains(t, ask(t, address, call+"home=bob"+in, "5", id).body, "request_id_reused")
	for _, wrong := range []string{"home=ann", "home=ann&key=ann" + in, "key=ann" + in, ""} {
		require.Equal(t, http.StatusBadRequest, ask(t, address, call+wrong, "5").code, wrong)
	}
	require.Equal(t, "5", ask(t, address, "GET /v1/kv/"+ks.Name()+"?key=total", "").body)
}
