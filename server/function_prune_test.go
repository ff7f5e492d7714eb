//go:build integration

package server

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
)

func writingGuest(v byte) []byte { return guestOf("locus 1\nfunction w read-write raw\n", nil, v) }

func versionNumbers(t *testing.T, db *client.DB) (numbers []uint32) {
	d, err := db.DescribeFunction(t.Context(), "w")
	require.NoError(t, err)
	for _, f := range d.Versions {
		numbers = append(numbers, f.Version)
	}
	return numbers
}

func TestU23PruningSparesWhatIsNeeded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, o := t.Context(), testOptions(t, t.TempDir())
		n := startNode(t, o)
		db := openClient(t, []*node{n})
		register := func(from, to byte) {
			for v := from; v <= to; v++ {
				_, err := db.RegisterFunction(ctx, "w", writingGuest(v))
				require.NoError(t, err)
			}
		}
		at := func(v uint32) client.Func[string, string] {
			return client.NewFunc[string, string]("w", client.Raw, client.Version(v))
		}
		ks := db.Keyspace("default")
		key := ks.Key([]byte("k"))
		register(1, 6)
		_, err := at(2).Later(ctx, key, "", client.Delay(30*24*time.Hour))
		require.NoError(t, err)
		schedule, err := db.CreateSchedule(ctx, "yearly", client.Schedule{Cron: "@yearly", Key: key, Run: "w", Version: 4, Argument: "", Codec: client.Raw})
		require.NoError(t, err)
		require.NoError(t, schedule.Cancel(ctx))
		for i := range 20 {
			_, err = ks.Put(ctx, []byte(counterKey(i)), nil)
			require.NoError(t, err)
		}
		job, err := at(5).Apply(ctx, ks.All(), "", client.JobRate(1))
		require.NoError(t, err)
		require.NoError(t, job.Pause(ctx))

		stopNode(t, n) // so that the node forgets what has run
		n = startNode(t, o)
		db = openClient(t, []*node{n})
		key = db.Keyspace("default").Key([]byte("k"))
		_, err = at(3).Call(ctx, key, "")
		require.NoError(t, err)

		register(7, 16)
		require.Equal(t, []uint32{2, 3, 4, 5, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}, versionNumbers(t, db))
		_, err = at(1).Call(ctx, key, "")
		require.ErrorContains(t, err, "version 1 not found: it was removed, or pruned")
		_, err = db.ActivateFunction(ctx, "w", 6)
		require.ErrorContains(t, err, "version 6 not found: it was removed, or pruned")

		// A node that has the list of functions does not get it again.
		answer := func(tag uint64) *locuspb.HeartbeatResponse {
			resp, err := n.driverHost.Heartbeat(ctx, &locuspb.HeartbeatRequest{Node: proto.CloneOf(n.self()), FunctionsTag: tag})
			require.NoError(t, err)
			return resp
		}
		require.Len(t, answer(0).Functions, 14)
		require.Empty(t, answer(n.cmap.FunctionsTag()).Functions)
		list := n.cmap.Functions()
		time.Sleep(3 * n.o.HeartbeatInterval)
		require.Same(t, list[0], n.cmap.Functions()[0])
		require.Same(t, &list[0], &n.cmap.Functions()[0])
	})
}

// An older node would give a token for monitoring all rights of its user, and prune without regard for tasks.
func TestSharedAccessNeedsItsVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, o := t.Context(), testOptions(t, t.TempDir())
		o.supports = version.Sharing - 1
		db := openClient(t, []*node{startNode(t, o)})
		auth := db.Auth().Preparing()
		_, err := auth.CreateUser(ctx, "u", client.Grant{Permission: client.PermissionRead, Keyspace: "*"})
		require.NoError(t, err)
		_, err = auth.CreateMonitorToken(ctx, "u", 0)
		require.ErrorContains(t, err, "needs cluster version 13")
		for _, g := range []client.Grant{
			api.MonitorGrant(""), {Permission: client.PermissionRead, Keyspace: "a*"}, {Permission: client.PermissionExecute, Keyspace: "a", Function: "f*"},
		} {
			_, err = auth.Grant(ctx, "u", g)
			require.ErrorContains(t, err, "needs cluster version 13", g)
		}
		for v := range byte(12) {
			_, err := db.RegisterFunction(ctx, "w", writingGuest(v))
			require.NoError(t, err)
		}
		require.True(t, slices.Contains(versionNumbers(t, db), 1))
	})
}
