//go:build integration

package seams

import (
	"context"
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// subscriptionRow promises that its last result becomes that of the current data, without a further write.
var subscriptionRow = &row{
	name: "subscription",
	functions: []udf.Function{udf.View("subscribed", func(_ context.Context, tx txn.Reader, _ any) (string, error) {
		value, _, err := tx.Get("subscription", []byte("z"))
		return string(value), err
	}, udf.Keyspaces("subscription"))},
	grants:     []client.Grant{{Permission: client.PermissionExecute, Keyspace: "subscription", Function: "subscribed"}},
	restricted: true,
	run:        runSubscription,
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
		revokedGrant:  endsWith("permission"),
		expiredToken:  endsWith("expired"),
		endedActivity: endsWith("was ended by"),
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOn,
	},
}

func runSubscription(c *cell) error {
	var last atomic.Value
	ended := c.spawn(func() (err error) {
		var r client.Result[string]
		for r, err = range client.NewFunc[any, string]("subscribed").Subscribe(c.ctx, c.db, nil) {
			if err == nil {
				last.Store(r.Value)
			}
		}
		return err
	})
	follow := func() {
		want := c.get("z")
		c.eventually("the result is "+want, func() bool { return last.Load() == want || len(ended) > 0 })
	}
	c.put("z", "before")
	follow()
	require.Empty(c, ended)
	c.event(func() {
		if !c.column.full {
			c.put("z", "meanwhile")
		}
		if !c.column.refuses {
			follow()
		}
	})
	follow()
	c.put("z", "after")
	follow()
	if len(ended) == 0 {
		return nil
	}
	err := <-ended
	require.Error(c, err, "the subscription has ended silently")
	return err
}
