//go:build integration

package seams

import (
	"errors"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

type ticket struct {
	Tenant string `json:"tenant"`
	ID     int    `json:"id"`
	Seat   int    `json:"seat"`
}

var tickets = table.MustDefine[ticket]("tenant:tickets", []string{"tenant", "id"},
	table.Index{Name: "seat", Fields: []string{"tenant", "seat"}, Unique: true})

// tenantRow is a program that keeps inserting into its partition of a protected table, with grants on that partition only.
// It promises that the index finds exactly the table's records, and that the table stays protected.
var tenantRow = &row{
	name: "tenant",
	keyspace: client.KeyspaceOptions{
		Group: byFirstElement.Group, Protected: true, SplitAt: [][]byte{tuple.MustPack("a"), tuple.MustPack("m")},
	},
	restricted: true,
	grants: []client.Grant{
		{Permission: client.PermissionRead, Keyspace: "tenant", Prefix: tuple.MustPack("acme")},
		{Permission: client.PermissionWrite, Keyspace: "tenant", Prefix: tuple.MustPack("acme")},
	},
	run: runTenant,
	expect: expectations{
		restore:       goesOn,
		rename:        endsWith("has no definition"),
		recreate:      endsWith("has no definition"),
		flush:         goesOn,
		recovery:      goesOn,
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

func runTenant(c *cell) error {
	require.NoError(c, tabledb.Create(c.ctx, c.admin(), tickets))
	var last ticket
	insert := func() error {
		last = ticket{"acme", last.ID + 1, last.ID + 1}
		return tabledb.Insert(c.ctx, c.db, tickets, last)
	}
	require.NoError(c, insert())
	first := last
	if c.column.permissions {
		require.ErrorAs(c, tabledb.Insert(c.ctx, c.db, tickets, ticket{Tenant: "acme2"}), new(*client.DeniedError))
	}
	var writer <-chan error
	c.event(func() { writer = c.keepDoing(insert) })
	ended := <-writer

	if errors.Is(ended, table.ErrNotCreated) { // the definition went with the keyspace, and the same program works with a new one
		require.NoError(c, tabledb.Create(c.ctx, c.admin(), tickets))
		require.NoError(c, insert())
		first = last
	}
	for _, name := range tickets.Keyspaces() {
		_, err := c.admin().Keyspace(name).Put(c.ctx, tuple.MustPack("acme", "tickets", 0), []byte("{}"))
		require.ErrorContains(c, err, "protected table")
	}
	run := tabledb.Runner(c.admin())
	require.NoError(c, tickets.Check(c.ctx, run, func(p table.Problem) { c.Errorf("%v", p) }))
	require.NoError(c, run.View(c.ctx, func(r txn.Reader) error {
		found, err := tickets.GetBy(r, "seat", "acme", first.Seat)
		require.Equal(c, first, found)
		if ended == nil {
			_, err = tickets.Get(r, "acme", last.ID)
		}
		return err
	}))
	require.ErrorAs(c, tabledb.Insert(c.ctx, c.admin(), tickets, ticket{"acme", -1, first.Seat}), new(*table.DuplicateError))
	return ended
}
