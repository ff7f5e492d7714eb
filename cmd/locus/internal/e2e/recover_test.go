package e2e

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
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
