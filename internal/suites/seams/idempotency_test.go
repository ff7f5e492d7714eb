//go:build integration

package seams

import (
	"strconv"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// idempotencyRow is a program that adds to two counters in different ranges, and repeats each transaction under its
// idempotency key until it has a result. It promises that each takes effect once. The keys are forgotten with their
// keyspace, and after an hour.
var idempotencyRow = &row{
	name: "idempotency",
	run:  runIdempotency,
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

func runIdempotency(c *cell) error {
	a, z := c.ks.Key([]byte("a")), c.ks.Key([]byte("z"))
	add := func(n int) (string, error) {
		sum, _, err := client.TransactOnce(client.WithIdempotencyKey(c.ctx, strconv.Itoa(n)), z, func(tx *client.Tx) (string, error) {
			tx.Add(a, 1)
			tx.Add(z, 1)
			item, err := tx.Get(z)
			return string(item.Value), err
		})
		return sum, err
	}
	done := 0
	next := func() error {
		_, err := add(done)
		if err == nil {
			done++
		}
		return err
	}
	require.NoError(c, next())
	var caller <-chan error
	c.event(func() { caller = c.keepDoing(next) })
	if err := <-caller; err != nil {
		return err
	}
	sum := c.get("z")
	require.Equal(c, sum, c.get("a"))
	if !c.column.rewinds && !c.column.empties {
		require.Equal(c, strconv.Itoa(done), sum)
	}
	if c.column == merge { // the outcome was in the absorbed range
		first, err := add(0)
		require.NoError(c, err)
		require.Equal(c, "1", first)
	}
	return nil
}
