//go:build integration

package seams

import (
	"fmt"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
)

type user struct {
	ID    int    `json:"id"`
	Email string `json:"email"`
}

var users = table.MustDefine[user]("table", []string{"id"}, table.Index{Name: "email", Fields: []string{"email"}, Unique: true})

// tableRow is a program that keeps inserting into a table. It promises that the index finds exactly the table's records.
// The columns that empty a keyspace leave that of the index as it is.
var tableRow = &row{
	name:   "table",
	grants: []client.Grant{{Permission: client.PermissionAdmin, Keyspace: "table-indexes"}},
	run:    runTable,
	expect: expectations{
		restore:       goesOn,
		rename:        goesOn,
		recreate:      goesOn,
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

func runTable(c *cell) error {
	// The table is unprotected, so that the columns can empty and replace its keyspace.
	require.NoError(c, tableclient.Create(c.ctx, c.admin(), tables.Of(users), tables.Of(users).Declared()))
	run := tabledb.Runner(c.db)
	var last user
	insert := func() error {
		last = user{last.ID + 1, fmt.Sprintf("%06d@example.com", last.ID+1)}
		return run.Transact(c.ctx, func(tx txn.Tx) error { return users.Insert(tx, last) })
	}
	require.NoError(c, insert())
	first := last
	var writer <-chan error
	c.event(func() { writer = c.keepDoing(insert) })
	ended := <-writer

	var records, indexed table.Page[user]
	require.NoError(c, tabledb.Runner(c.admin()).View(c.ctx, func(r txn.Reader) (err error) {
		if records, err = users.List(r, table.Query{Limit: 5000}); err == nil {
			indexed, err = users.List(r, table.Query{Index: "email", Limit: 5000})
		}
		return err
	}))
	require.Equal(c, records.Records, indexed.Records)
	if ended != nil {
		return ended
	}
	require.Contains(c, records.Records, last)
	err := run.Transact(c.ctx, func(tx txn.Tx) error { return users.Insert(tx, user{-1, first.Email}) })
	if c.column.empties {
		return err // the entry of a record that is gone does not keep its email
	}
	require.ErrorAs(c, err, new(*table.DuplicateError))
	return nil
}
