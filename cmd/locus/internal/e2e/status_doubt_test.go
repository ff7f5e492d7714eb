//go:build integration

package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// The placement driver hears both ends of a cut link, so only the nodes can tell that some ranges have lost a replica.
func TestStatusReportsACutLink(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		env := map[string]string{"LOCUS_ADDR": strings.Join(c.Addrs(), ",")}
		locus(t, env, "keyspace", "create", "k", "--split-into", "6", "--partition", "hash")
		require.Contains(t, locus(t, env, "status", "--survive", "1").out, "state      healthy")
		link := c.Link(c.Nodes[1], c.Nodes[2])
		link.Cut()
		time.Sleep(40 * time.Second)
		out := locus(t, env, "status").out
		require.Regexp(t, `not healthy: .*s\d cannot reach s\d`, out)
		require.Contains(t, out, "survives   no failure")
		link.Heal()
		require.Contains(t, locus(t, env, "status", "--survive", "1").out, "state      healthy")
	})
}

func TestStatusWaitsToSurviveAZoneOrRegion(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		places := []locustest.Place{{Region: "eu", Zone: "a"}, {Region: "eu", Zone: "b"}, {Region: "us", Zone: "a"}}
		env := map[string]string{"LOCUS_ADDR": locustest.New(t, locustest.Places(places...)).Addrs()[0]}
		prints(t, env, `any 1 node\n +the loss of any zone\n +no loss of region eu: that needs nodes in three regions\n`, "status", "--survive", "zone", "--check")
		prints(t, env, `"region_loss": ?{\s*"name": ?"region eu"`, "status", "-o", "json")
		prints(t, env, `zone +region +data\n.* a +eu +[1-9][\d.]* k?B\n`, "node", "list")
		require.Contains(t, locus(t, env, "status", "--survive", "region", "--timeout", "3s").err, "it survives no loss of region eu")
		require.Contains(t, locus(t, env, "status", "--survive", "rack").err, `"zone" or "region"`)
	})
}

// The user's rate limit lets the first requests of the command pass, and not the list of jobs.
func TestStatusReportsACheckThatFailed(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		s := secured{Cluster: locustest.New(t, locustest.Permissions())}
		s.root = s.withCertificate(t, locustest.Admin)
		succeeds(t, s.root, "user create slow")
		succeeds(t, s.root, "user limit slow --requests 2")
		env := s.withCertificate(t, "slow")
		require.Contains(t, succeeds(t, env, "status --timeout 300ms").out, "not healthy: the list of jobs could not be read")
		require.Contains(t, succeeds(t, env, "status").out, "state      healthy")
	})
}

func TestStatusCheckFailsWhileABackupIsBehind(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(1))
		env := map[string]string{"LOCUS_ADDR": c.Addrs()[0]}
		succeeds(t, env, "status --wait --check")
		now, err := c.DB.Snapshot(t.Context())
		require.NoError(t, err)
		position := client.BackupPosition{Name: "b", From: now.Timestamp(), Restorable: now.Timestamp()}
		require.NoError(t, c.DB.AdvanceBackup(t.Context(), position, time.Hour))
		succeeds(t, env, "status --check")
		time.Sleep(12 * time.Minute)
		require.Regexp(t, `"healthy": ?false`, succeeds(t, env, "status --wait --output json").out)
		checked := locus(t, env, "status", "--check")
		require.Equal(t, 1, checked.code)
		require.Contains(t, checked.out, "not healthy: a continuous backup is behind")
	})
}
