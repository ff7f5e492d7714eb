//go:build integration

package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/admincmd"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/rpc"
)

// Rule O10: a range without a verdict does not end the command with success.
func TestRangeCheckOnOneNode(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		got := locus(t, env, "range", "check", "1")
		require.Equal(t, answer{"range 1: unchecked: the range has only one voter\n", "ranges: 1 unchecked\n", cli.StatusUnavailable}, got)
		locus(t, env, "range", "check", "99").fails(t, "the cluster has no range 99")
		locus(t, env, "range", "check", "x").fails(t, `"x" is not a valid range ID`)
		locus(t, env, "range", "check", "1", "-k", "default").fails(t, "either range IDs or --keyspace")
		locus(t, env, "range", "check", "-k", "missing").fails(t, "missing")
	})
}

// checkOf returns the result of a command that checks one range.
func checkOf(t *testing.T, env map[string]string, args ...string) (check admincmd.RangeCheckJSON) {
	got := locus(t, env, append([]string{"range", "check", "--output", "json"}, args...)...)
	require.NoError(t, json.Unmarshal([]byte(got.out), &check), "%+v", got)
	return check
}

func TestRangeCheckAndRepair(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		cluster := locustest.New(t, locustest.Nodes(3))
		nodes := make(map[client.StoreID]*locustest.Node)
		for _, n := range cluster.Nodes {
			nodes[client.StoreID(n.StoreID())] = n
		}
		env := map[string]string{"LOCUS_ADDR": strings.Join(cluster.Addrs(), ",")}
		await := func(text string, args ...string) {
			t.Helper()
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				got := locus(t, env, args...)
				require.Contains(c, got.out+got.err, text)
			}, 2*time.Minute, 100*time.Millisecond)
		}
		await("3 replicas each wanted, 0 with fewer", "status")
		await("ranges: 3 equal\n", "range", "check")

		// mark tells a replica of the default keyspace that it is damaged, as a check would.
		mark := func(store client.StoreID) (id string) {
			check := checkOf(t, env, "-k", "default")
			require.Equal(t, client.CheckEqual, check.Result)
			var ranges []admincmd.RangeJSON
			require.NoError(t, json.Unmarshal([]byte(locus(t, env, "range", "list", "-k", "default", "--output", "json").out), &ranges))
			options := append(rpc.DialOptions(insecure.NewCredentials()), grpc.WithContextDialer(cluster.Dial))
			conn, err := grpc.NewClient("passthrough:///"+nodes[store].Addr(), append(options, rpc.Identify(nodes[store].ClusterID())...)...)
			require.NoError(t, err)
			defer conn.Close()
			for _, r := range check.Replicas {
				if r.Store == store {
					_, err = locuspb.NewNodeClient(conn).DigestRange(t.Context(), &locuspb.DigestRangeRequest{
						Kind: locuspb.DigestRangeRequest_VERDICT, RangeId: uint64(check.Range), ReplicaId: r.ID, BoundsEpoch: ranges[0].BoundsEpoch,
						Timestamp: math.MaxInt64, Result: locuspb.CheckResult_CHECK_RESULT_DAMAGED, Damaged: []uint64{r.ID},
					})
					require.NoError(t, err)
				}
			}
			return fmt.Sprint(check.Range)
		}
		id := mark(2) // the cluster repairs the first store by itself
		await("range "+id+": equal on s1 s2 s3\n", "range", "check", id)
		mark(3)
		await("not healthy: 1 damaged replica waits for repair", "status")
		await("\ndamage     on s3 in range "+id+": ", "status")
		got := locus(t, env, "range", "check", id)
		require.Equal(t, cli.StatusFailed, got.code)
		require.Contains(t, got.out, "range "+id+": damaged on s3\n")
		got = locus(t, env, "range", "check", id, "--repair")
		require.Zero(t, got.code, "%+v", got)
		require.True(t, strings.HasSuffix(got.out, "range "+id+": equal on s1 s2 s3\n"), got.out)
		await("state      healthy", "status")
	})
}
