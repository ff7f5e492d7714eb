//go:build integration

package features

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/check"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/locustest"
)

// TestCheckAsRestrictedUser runs all workloads with grants only on names that begin with "check-", which proves that the
// check changes nothing else. It must see an outage, and leave nothing behind, also after a refusal or an interruption.
func TestCheckAsRestrictedUser(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, c, contents := checkedCluster(t, locustest.Nodes(3), locustest.Permissions(), locustest.Functions(functions.All()...))
		before := contents()
		with := func(grants ...client.Grant) check.Options { // they add to the earlier ones
			o := client.Options{Addrs: c.Addrs(), TLSFiles: client.TLSFiles{CA: c.CA()}, Token: client.StaticToken(c.Token(t, "ann", grants...))}
			return check.Options{Existing: &o, Time: 6 * time.Second, Clients: 1}
		}

		// A check whose calls are all refused must not pass.
		o := with(client.Grant{Permission: client.PermissionAdmin, Keyspace: "check-*"}, client.AppGrant(client.PermissionAdmin, "check-*"))
		_, err := check.Run(ctx, o)
		require.ErrorIs(t, err, client.ErrPermission)
		require.ErrorContains(t, err, "counter")
		require.Equal(t, before, contents())

		o = with(client.Grant{Permission: client.PermissionExecute, Function: "counter", Keyspace: "check-*"})
		interrupted, interrupt := context.WithCancel(ctx)
		o.Started, o.History = interrupt, t.TempDir()
		_, err = check.Run(interrupted, o)
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, before, contents())
		saved, err := check.Recheck(o.History, "")
		require.NoError(t, err, "an interrupted run must save its history")
		require.Contains(t, saved.RunError, "canceled")

		var notes []string
		o.Started = c.Nodes[2].Crash
		o.History = ""
		o.Note = func(text string) { notes = append(notes, text) }
		s, err := check.Run(ctx, o)
		require.NoError(t, err, s.Errors)
		require.Contains(t, notes, "All workloads are running. Inject your faults within the next 6s.")
		x := s.Transactions
		require.Positive(t, min(int64(s.Operations.Calls), x.Transfers, x.Appends, x.TableWrites, x.Jobs, s.App.Sales), "%+v", s)
		require.Positive(t, s.Faults[check.Down])
		require.Positive(t, s.Uncompared, "this user cannot compare replicas, so the check must not call them equal")
		require.Equal(t, before, contents())
	})
}
