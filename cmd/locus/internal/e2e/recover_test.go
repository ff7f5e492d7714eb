package e2e

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// operator runs commands against a cluster.
type operator struct {
	t   *testing.T
	env map[string]string
}

// operate starts a cluster, and returns its nodes and an operator who knows only the first.
func operate(t *testing.T, options ...locustest.Option) (operator, []*locustest.Node) {
	nodes := locustest.New(t, options...).Nodes
	return operator{t, map[string]string{"LOCUS_ADDR": nodes[0].Addr()}}, nodes
}

func (d operator) ok(args ...string) string {
	d.t.Helper()
	a := locus(d.t, d.env, args...)
	require.Zero(d.t, a.code, "%v: %s", args, a.err)
	return a.out
}

// shows waits until a command prints something, and returns the whole output.
func (d operator) shows(pattern string, args ...string) (out string) {
	d.t.Helper()
	require.EventuallyWithT(d.t, func(c *assert.CollectT) {
		a := locus(d.t, d.env, args...)
		out = a.out + a.err
		require.Regexp(c, pattern, out)
	}, 90*time.Second, 200*time.Millisecond)
	return out
}

func (d operator) plan(lost string) (plan client.RecoveryPlan, file string) {
	text, file := d.ok("recover", "plan", "--lost", lost), filepath.Join(d.t.TempDir(), "plan.json")
	require.NoError(d.t, json.Unmarshal([]byte(text), &plan))
	require.NoError(d.t, os.WriteFile(file, []byte(text), 0o600))
	return plan, file
}

func (d operator) recover(lost string) client.RecoveryPlan {
	plan, file := d.plan(lost)
	d.ok("recover", "apply", file, "--confirm", plan.ClusterID, "--timeout", "2m")
	return plan
}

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

func TestRecoverFromADeletedSecondNode(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		var logs [2]strings.Builder
		d, nodes := operate(t, locustest.Nodes(2), locustest.Configure(func(i int, o *server.Options) {
			o.Logger = slog.New(slog.NewTextHandler(&logs[i], &slog.HandlerOptions{Level: slog.LevelWarn}))
		}))
		d.ok("put", "a", "1")
		require.Contains(t, d.shows("needs both nodes", "status"), "survives   no failure")
		require.NoError(t, nodes[1].Stop(t.Context()))
		require.Contains(t, logs[1].String(), "a cluster of two nodes needs both")
		require.Contains(t, logs[1].String(), "keep its data directory")
		require.NotContains(t, d.shows("locus recover plan --lost 2", "status"), "decommission")
		locus(t, d.env, "node", "decommission", "2").fails(t, "needs a quorum")
		d.recover("2")
		d.ok("put", "b", "2")
		require.Equal(t, "a\t1\nb\t2\n", d.ok("scan"))
		d.shows("healthy\nnodes      1 live, 0 suspect, 0 dead", "status")
		require.Contains(t, d.ok("status", "--wait"), "add two nodes")
		d.shows("not healthy in time: it survives no failure", "status", "--survive", "1", "--timeout", "2s")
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
			for _, r := range ranges {
				if r.Keyspace == "single" && len(r.Replicas) == 1 && r.Replicas[0].Store != 1 {
					victim = r.Replicas[0].Store
				}
			}
			return err == nil && victim != 0
		}, 2*time.Minute, 100*time.Millisecond)
		d.shows("no failure of a node, limited by keyspace single", "status")
		nodes[victim-1].Crash()
		d.ok("keyspace", "drop", "dropped")
		require.NotEmpty(t, d.recover(strconv.Itoa(int(victim))).Ranges)
		d.ok("put", "-k", "single", "a", "1")
		require.Equal(t, "a\t1\n", d.ok("scan", "-k", "single"))
		startWaiting(t, server.Options{Listen: freeAddress(t), Join: []string{nodes[0].Addr()}})()
		d.ok("status", "--wait")
		d.shows("3 live, 0 suspect, 0 dead", "status")
	})
}
