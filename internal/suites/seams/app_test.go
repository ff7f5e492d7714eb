//go:build integration

package seams

import (
	"errors"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/salesapp"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/tuple"
)

// appRow is a team that deploys an app with a grant on that app alone, and sells in the reserved partition and in those of
// two tenants. It promises that each sale has all its effects once. In every column, the app also splits and is deployed
// again, both before and after the event.
var appRow = &row{
	name:       salesapp.Name,
	keyspace:   client.KeyspaceOptions{Group: byFirstElement.Group, Protected: true, SplitAt: [][]byte{tuple.MustPack(2)}},
	restricted: true,
	grants:     []client.Grant{client.AppGrant(client.PermissionAdmin, salesapp.Name)},
	run:        runApp,
	expect: expectations{
		restore:       goesOn,
		rename:        endsWith("has no definition"),
		recreate:      endsWith("has no definition"),
		flush:         goesOn,
		recovery:      endsWith(`discarded by "locus recover"`),
		rebuild:       endsWith("cluster was replaced"),
		fullDisk:      goesOn,
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("lacks the permission"),
		expiredToken:  endsWith("expired"),
		endedActivity: goesOn,
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOn,
	},
}

func runApp(c *cell) error {
	const tenants = 3
	told, seat := map[salesapp.Sale]bool{}, int64(0)
	sell := func(db *client.DB) error {
		for tenant := range int64(tenants) {
			seat++
			sale := salesapp.Sale{Tenant: tenant, Seat: seat, Buyer: "ann"}
			undone := closed(c.begun) && !closed(c.over) && c.column.rewinds
			free, err := salesapp.Tickets.Sell(c.ctx, db, sale)
			if err == nil || errors.As(err, new(*client.AmbiguousError)) {
				told[sale] = err == nil && !undone
			}
			if err != nil {
				return err
			}
			assert.True(c, free, "%+v", sale)
		}
		return nil
	}
	// change splits and deploys while the effects of sales are pending.
	change := func(db *client.DB, edition, splitAt int) {
		require.NoError(c, sell(db))
		require.NoError(c, failure(c.adminKeyspace().Split(c.ctx, tuple.MustPack(splitAt))))
		require.NoError(c, salesapp.Tickets.Deploy(c.ctx, db, edition))
		require.NoError(c, sell(db))
	}
	var skipped int64 // the triggers may have missed the sales up to this seat
	audit := func() {
		var effects salesapp.Effects
		for range 60 {
			time.Sleep(time.Second)
			var err error
			effects, err = salesapp.Tickets.Read(c.ctx, c.admin())
			require.NoError(c, err)
			for sale, n := range effects {
				if sale.Seat <= skipped {
					n.Tallies = max(n.Tallies, 1)
					effects[sale] = n
				}
			}
			if effects.Check(told) == nil {
				break
			}
		}
		require.NoError(c, effects.Check(told))
		var counted int64
		for tenant := range int64(tenants) {
			n, err := salesapp.Tickets.Count(c.ctx, c.admin(), tenant)
			require.NoError(c, err)
			counted += n
		}
		require.Len(c, effects, int(counted))
	}

	require.NoError(c, salesapp.Tickets.Deploy(c.ctx, c.db, 0))
	change(c.db, 1, 1)
	var seller <-chan error
	c.event(func() {
		if c.column == restore { // the restore has to bring back the code that fits its index
			require.NoError(c, salesapp.Tickets.Deploy(c.ctx, c.db, 2))
		}
		seller = c.keepDoing(func() error { return sell(c.db) })
	})
	ended := <-seller

	if c.column == recovery { // the sales go on, but the triggers pause, as all others do
		require.NoError(c, ended)
		skipped = seat
		for _, name := range []string{"tickets:tally-seats", "tickets:tally-orders"} {
			c.eventually(name+" has paused", func() bool {
				status, err := c.admin().Job(name).Status(c.ctx)
				ended = status.Err
				return err == nil && status.State == client.JobPaused
			})
			require.NoError(c, c.admin().Job(name).Resume(c.ctx, client.FromNow()))
		}
	}
	if c.column.empties && c.column != flush {
		clear(told)
		require.NoError(c, salesapp.Tickets.Deploy(c.ctx, c.admin(), 1))
	}
	audit()
	change(c.admin(), 3, 0)
	audit()
	return ended
}
