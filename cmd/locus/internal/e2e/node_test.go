//go:build integration

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/admincmd"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// prints runs a command line that must succeed, and checks its answer against a regular expression.
func prints(t *testing.T, env map[string]string, pattern string, args ...string) {
	t.Helper()
	a := locus(t, env, args...)
	require.Zero(t, a.code, a.err)
	require.Regexp(t, pattern, a.out)
}

// TestLifeOfNodes takes a cluster of four nodes in three zones through all commands about nodes and placement.
func TestLifeOfNodes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		zones := []string{"a", "b", "c", "c"}
		nodes := locustest.New(t, locustest.Nodes(len(zones)), locustest.Configure(func(i int, o *server.Options) { o.Zone = zones[i] })).Nodes
		env := map[string]string{"LOCUS_ADDR": nodes[0].Addr()}
		prints(t, env, `ranges     4\n`, "keyspace", "create", "orders", "--split-at", "d,m,t")
		locus(t, env, "put", "-k", "orders", "e", "1").is(t, "")
		prints(t, env, `version +zone +data\n +1 +up .* a +[\d.]+ k?B\n`, "node", "list")

		locus(t, env, "keyspace", "alter", "orders").fails(t, "needs --replicas, --regions, --zones")
		locus(t, env, "keyspace", "alter", "orders", "--quota", "much").fails(t, "expected a size")
		prints(t, env, `size       \d+ B of 10.7 GB\n`, "keyspace", "alter", "orders", "--quota", "10GiB")
		prints(t, env, `orders .* \d+ B of 10.7 GB\n`, "keyspace", "list")
		prints(t, env, `"bytes": ?\d+,\s*"quota": ?10737418240`, "keyspace", "list", "-o", "json")
		locus(t, env, "keyspace", "alter", "orders", "--replicas", "0").fails(t, "at least 1")
		locus(t, env, "keyspace", "alter", "orders", "--replicas", "5").fails(t, "the cluster has 4 nodes")
		locus(t, env, "keyspace", "alter", "orders", "--zones", "a,d").fails(t, `no node is in zone "d": the zones are a, b and c`)
		prints(t, env, `replicas   3 in a,b,c, led from b\nmerge`, "keyspace", "alter", "orders", "--quota", "0", "--zones", "c, a,b", "--lease-zone", "b")
		var ranges []admincmd.RangeJSON
		require.Eventually(t, func() bool {
			err := json.Unmarshal([]byte(locus(t, env, "range", "list", "-k", "orders", "-o", "json").out), &ranges)
			return err == nil && !slices.ContainsFunc(ranges, func(r admincmd.RangeJSON) bool { return r.Leaseholder != 2 }) &&
				!strings.Contains(locus(t, env, "status").out, "zones") &&
				strings.Contains(locus(t, env, "range", "explain", fmt.Sprint(ranges[1].ID)).out, "leads)") // once s2 has reported it
		}, time.Minute, 100*time.Millisecond)
		id := fmt.Sprint(ranges[1].ID)
		prints(t, env, `^range \d+ of orders, from d, to m: .*s2 \(zone b, leads\).*\nwanted   3 replicas in zones a, b and c, led from zone b`, "range", "explain", id)
		prints(t, env, `move the lease to s2 +its leases belong in zone b`, "placement", "log")
		locus(t, env, "range", "explain", "999").fails(t, "range r999 is not known")
		locus(t, env, "range", "transfer", id, "1").fails(t, "not in zone b")

		prints(t, env, `^store 2 at \S+ is draining: .* 0 leases\nsafe to stop   yes\n$`, "node", "drain", "2")
		prints(t, env, `stores +s2 \(\S+\) is draining`, "status")
		require.NotContains(t, locus(t, env, "status").out, "clock")
		prints(t, env, `safe to stop   no: range \d+ would have no majority, because s2 is draining too`, "node", "status", "1")
		prints(t, env, `^store 2 at \S+ is up`, "node", "recommission", "s2")

		saved := filepath.Join(t.TempDir(), "cluster.json")
		prints(t, env, `(?s)replicas would be copied.*wants 3 replicas in zones a, b and c, led from zone b, but .* is not in zone b`,
			"placement", "simulate", "--stop-zone", "b", "--add", "1", "--save", saved)
		prints(t, nil, `4 +c +leaving +\d+ +0 `, "placement", "simulate", "--view", saved, "--decommission", "4")
		locus(t, env, "placement", "simulate", "--save", saved).fails(t, "exists")
		locus(t, nil, "placement", "simulate", "--view", saved, "--stop-zone", "x").fails(t, `no store is in zone "x"`)
		for text, want := range map[string]string{
			`{"nodes": []}`: `unknown field "nodes"`, "": "empty or truncated", "{}\n{}": "unexpected trailing data in line 1",
			"{\n,}": "line 2: invalid character", `{"stores": [{"id": "1"}]}`: "line 1: string is invalid for stores.0.id",
		} {
			require.NoError(t, os.WriteFile(saved, []byte(text), 0o600))
			locus(t, nil, "placement", "simulate", "--view", saved).fails(t, want)
		}

		locus(t, env, "node", "decommission", "2").fails(t, "no node would be left in zone b")
		locus(t, env, "node", "decommission", "9").fails(t, "there is no store s9")
		prints(t, env, `^store 4 has left the cluster`, "node", "decommission", "4", "--timeout", "2m")
		require.NoError(t, nodes[3].Wait())
		require.True(t, nodes[3].Left())
		require.NotContains(t, locus(t, env, "node", "list").out, nodes[3].Addr())
		locus(t, env, "node", "recommission", "4").fails(t, "permanently removed")
		locus(t, env, "node", "decommission", "3").fails(t, "has 3 replicas and 2 nodes would be left")
		prints(t, env, `state +healthy\nnodes +3 live, 0 suspect, 0 dead`, "status", "--wait")
		locus(t, env, "get", "-k", "orders", "e").is(t, "1\n")
	})
}

// TestDrainOfTheOnlyNode: a script that goes by the exit status must not stop it.
func TestDrainOfTheOnlyNode(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		a := locus(t, node(t), "node", "drain", "1")
		require.Equal(t, cli.StatusFailed, a.code)
		require.Contains(t, a.out, "3 leases; no other node can take 3 of them\nsafe to stop   no: range 1 would have no majority, because it has only 1 voter\n")
	})
}

// TestStatusWithoutAMajority: people get what the last node knows, and scripts a failure, as in the first release.
func TestStatusWithoutAMajority(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		nodes := locustest.New(t, locustest.Nodes(3)).Nodes
		env := map[string]string{"LOCUS_ADDR": nodes[0].Addr()}
		require.Eventually(t, func() bool { return strings.Contains(locus(t, env, "status", "--wait").out, "3 replicas each") }, time.Minute, time.Second/10)
		nodes[1].Crash()
		nodes[2].Crash()
		var a answer
		require.Eventually(t, func() bool { a = locus(t, env, "status"); return strings.Contains(a.out, "none answers") }, time.Minute, time.Second/10)
		require.Equal(t, cli.StatusUnavailable, a.code)
		require.Empty(t, a.err)
	})
}
