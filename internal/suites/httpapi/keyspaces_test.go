//go:build integration

package httpapi

import (
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// expect sends a request to the node, checks the status of the answer, and returns its body.
func (node *testNode) expect(t *testing.T, status int, request, body string) string {
	t.Helper()
	a := node.ask(t, node.HTTPAddr(), request, body)
	require.Equal(t, status, a.code, "%s: %s", request, a.body)
	return a.body
}

func TestKeyspaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		const path = " /v1/keyspaces/managed"
		for options, want := range map[string]string{
			``: `"partition":"range","replicas":3,"merge":"on","bytes":0,"size":{"ranges":1,`,
			`{"split_at":["d/","k/"],"group_delim":"/","group_depth":1,"replicas":1}`: `"range","group_delim":"/","group_depth":1,"replicas":1,"merge":"on","bytes":0,"size":{"ranges":3,`,
			`{"partition":"hash","split_into":2,"group_len":4,"merge":"all"}`:         `"hash","group_len":4,"replicas":3,"merge":"all","bytes":0,"size":{"ranges":2,`,
		} {
			node.expect(t, http.StatusCreated, "PUT"+path, options)
			require.Contains(t, node.expect(t, http.StatusConflict, "PUT"+path, options), `"keyspace_exists"`)
			require.Contains(t, node.expect(t, http.StatusOK, "GET"+path, ""), want)
			node.expect(t, http.StatusNotFound, "GET /v1/kv/managed?key=a", "")
			node.expect(t, http.StatusNoContent, "PUT /v1/kv/managed?key=a", "1")

			node.expect(t, http.StatusNoContent, "PATCH"+path, `{"merge":"off","replicas":1,"zones":[],"lease_zone":""}`)
			require.Regexp(t, `{"name":"managed",[^}]*"replicas":1,"merge":"off","bytes":\d+}`, node.expect(t, http.StatusOK, "GET /v1/keyspaces", ""))

			node.expect(t, http.StatusNoContent, "DELETE"+path, "")
			require.NotContains(t, node.expect(t, http.StatusOK, "GET /v1/keyspaces", ""), `"managed"`)
		}
		node.expect(t, http.StatusCreated, "PUT"+path, `{"quota":1e10}`)
		require.Contains(t, node.expect(t, http.StatusOK, "GET"+path, ""), `"quota":10000000000,`)
		node.expect(t, http.StatusNoContent, "PUT /v1/kv/managed?key=a", "12345")
		time.Sleep(5 * time.Second)
		node.expect(t, http.StatusNoContent, "PATCH"+path, `{"quota":4}`)
		require.Contains(t, node.expect(t, http.StatusOK, "GET /v1/keyspaces", ""), `"bytes":10,"quota":4,"over_quota":true}`)
		require.Regexp(t, `"disk_full".*over its quota of 4 B`, node.expect(t, http.StatusInsufficientStorage, "PUT /v1/kv/managed?key=b", "1"))
		for _, bad := range []string{`-1`, `1.5`, `"1GB"`, `1e30`} {
			node.expect(t, http.StatusBadRequest, "PATCH"+path, `{"quota":`+bad+`}`)
		}
		node.expect(t, http.StatusNoContent, "PATCH"+path, `{"quota":0}`)
		node.expect(t, http.StatusNoContent, "PUT /v1/kv/managed?key=b", "1")
		node.expect(t, http.StatusNoContent, "DELETE"+path, "")
		for method, body := range map[string]string{"GET": "", "DELETE": "", "PATCH": `{"merge":"on"}`} {
			require.Contains(t, node.expect(t, http.StatusNotFound, method+path, body), `"keyspace_not_found"`)
		}
	})
}

func TestRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := start(t)
		const path = " /v1/functions/registered"
		code, err := os.ReadFile("../../../examples/guests/c/square.wasm")
		require.NoError(t, err)
		first, second := string(code), string(code)+"\x00\x02\x01x" // with an empty custom section
		register := func(query, module string) string {
			a := node.expect(t, http.StatusOK, "PUT"+path+query, module)
			return a[len(`{"name":"registered","version":`):strings.Index(a, `,"kind"`)]
		}
		node.expect(t, http.StatusBadRequest, "POST /v1/functions", "text")
		whole, err := os.ReadFile("../../../examples/guests/c/transfer.wasm")
		require.NoError(t, err)
		require.Regexp(t, `^{"functions":\[{"name":"transfer","version":1,.*"active":false`, node.expect(t, http.StatusOK, "POST /v1/functions?inactive=true", string(whole)))
		require.Regexp(t, `^{"functions":\[{"name":"transfer","version":1,.*"active":true`, node.expect(t, http.StatusOK, "POST /v1/functions", string(whole)))
		one := register("", first)
		require.Equal(t, one, register("", first), "the same module")
		require.Equal(t, "49\n", node.expect(t, http.StatusOK, "POST /v1/call/registered", "7"))
		two := register("?inactive=true", second)
		require.Regexp(t, `"version":`+one+`[^}]*"active":true.*"version":`+two+`[^}]*"active":false`, node.expect(t, http.StatusOK, "GET"+path, ""))
		require.Regexp(t, `"name":"registered"[^}]*"runtime":"wasm"`, node.expect(t, http.StatusOK, "GET /v1/functions", ""))
		require.Equal(t, "49\n", node.expect(t, http.StatusOK, "POST /v1/call/registered?version="+two, "7"))

		require.JSONEq(t, `{"version":`+two+`,"before":`+one+`}`, node.expect(t, http.StatusOK, "POST"+path+"/activate?version="+two, ""))
		require.JSONEq(t, `{"version":`+one+`,"before":`+two+`}`, node.expect(t, http.StatusOK, "POST"+path+"/rollback", ""))
		node.expect(t, http.StatusBadRequest, "DELETE"+path+"?version="+one, "")
		node.expect(t, http.StatusNoContent, "DELETE"+path+"?version="+two, "")
		node.expect(t, http.StatusNotFound, "POST /v1/call/registered?version="+two, "7")
		node.expect(t, http.StatusOK, "POST /v1/call/registered", "7")

		node.expect(t, http.StatusNoContent, "DELETE"+path, "")
		for _, request := range []string{"GET" + path, "DELETE" + path, "POST /v1/call/registered"} {
			require.Contains(t, node.expect(t, http.StatusNotFound, request, ""), `"function_not_found"`)
		}
	})
}
