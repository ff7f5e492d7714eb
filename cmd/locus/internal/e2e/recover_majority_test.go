//go:build integration

package e2e

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// A node that is only restarting would be excluded for ever.
func TestRecoverLeavesAServingClusterAlone(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		d, nodes := operate(t, locustest.Nodes(3))
		d.shows("survives   the failure of any 1 node\n", "status")
		nodes[2].Crash()
		plan, file := d.plan("3")
		require.Empty(t, plan.Ranges)
		locus(t, d.env, "recover", "apply", file, "--confirm", plan.ClusterID).fails(t, "nothing was changed")
		require.NoError(t, nodes[2].Restart(t.Context()))
		d.shows("3 live, 0 suspect, 0 dead", "status")
	})
}

// The system range keeps its majority. A keyspace with one replica, and a dropped one, lose all of theirs.
func TestRecoverRangesWithoutAReplica(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		d, nodes := operate(t, locustest.Nodes(3))
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{d.env["LOCUS_ADDR"]}})
		require.NoError(t, err)
		defer db.Close()
		for _, name := range []string{"single", "dropped"} {
			d.ok("keyspace", "create", name, "--replicas", "1", "--split-at", "c,f,i,l,o")
		}
		var victim client.StoreID
		require.Eventually(t, func() bool {
			ranges, err := db.Ranges(t.Context())
			single := make(map[client.StoreID]bool)
			for _, r := range ranges { // those of "single" come first
				store := r.Replicas[0].Store
				switch {
				case len(r.Replicas) != 1 || store == 1:
				case r.Keyspace == "single":
					single[store] = true
				case r.Keyspace == "dropped" && single[store]:
					victim = store
				}
			}
			return err == nil && victim != 0
		}, 2*time.Minute, 100*time.Millisecond)
		d.shows("no failure of a node, limited by keyspace single", "status")
		nodes[victim-1].Crash()
		locus(t, d.env, "keyspace", "drop", "dropped").fails(t, "can still accept writes")
		require.NotEmpty(t, d.recover(strconv.Itoa(int(victim))).Ranges)
		d.ok("put", "-k", "single", "a", "1")
		require.Equal(t, "a\t1\n", d.ok("scan", "-k", "single"))
		startWaiting(t, server.Options{Listen: freeAddress(t), Join: []string{nodes[0].Addr()}})()
		d.ok("status", "--wait")
		d.shows("3 live, 0 suspect, 0 dead", "status")
	})
}
