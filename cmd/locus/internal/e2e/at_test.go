//go:build integration

package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAtOnEveryRead(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		ok := func(args ...string) string {
			t.Helper()
			r := locus(t, env, args...)
			require.Zero(t, r.code, "%v: %s", args, r.err)
			return r.out
		}
		require.Equal(t, "the retention window is 10m\n", ok("retention"))
		require.Equal(t, "the retention window is 1h30m\n", ok("retention", "90m"))
		require.Contains(t, ok("status"), "\nretention  1h30m\n")
		require.JSONEq(t, `{"retention_seconds":5400}`, ok("retention", "-o", "json"))
		require.Contains(t, locus(t, env, "retention", "7d").err, "between 10 minutes and 24 hours")

		ok("table", "create", "people", "--key", "id:integer", "--index", "by-name=name:string,unique")
		ok("table", "put", "people", `{"id":1,"name":"before"}`)
		ok("put", "a", `{"name":"before"}`)
		time.Sleep(time.Second)
		then := time.Now().Format(time.RFC3339Nano)
		time.Sleep(20 * time.Second)
		ok("table", "delete", "people", "1")
		ok("delete", "a")

		for _, read := range [][]string{
			{"get", "a"}, {"scan"}, {"query", "--select", "name"}, {"export", "-"},
			{"fn", "run", "locus.query", `{"group_by":["name"],"aggregates":["count()"]}`},
			{"table", "get", "people", "1"}, {"table", "get", "people", "--index", "by-name", "before"},
			{"table", "scan", "people", "--index", "by-name"}, {"query", "--table", "people", "--select", "name", "--where", `name == "before"`},
		} {
			require.NotContains(t, locus(t, env, read...).out, "before", read)
			require.Contains(t, ok(append(read, "--at", then)...), "before", read)
			require.Contains(t, ok(append(read, "--at", "-10s")...), "before", read)
			require.Regexp(t, `oldest timestamp that can be read is \S+ \(2026-01-01T`, locus(t, env, append(read, "--at", "-1d")...).err, read)
			require.Contains(t, locus(t, env, append(read, "--at", "2100-01-01T00:00:00Z")...).err, "ahead of the node's clock", read)
		}
		require.Contains(t, ok("get", "a", "--consistency", "snapshot=-10s"), "before")
		require.Contains(t, locus(t, env, "get", "a", "--at", "-10s", "--consistency", "eventual").err, "cannot be used together")
		require.Contains(t, locus(t, env, "get", "a", "--at", "2000-01-01 00:00").err, "has no zone")
		require.Contains(t, ok("backup", "create", filepath.Join(t.TempDir(), "r"), "--init", "-k", "default", "--at", "-10s", "-o", "json"), `"records": 1,`)
	})
}
