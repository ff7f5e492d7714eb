//go:build integration

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf"
)

const (
	seatsPerTenant   = 30
	sellersPerTenant = 3
)

var (
	tenants     = []string{"acme", "globex"}
	events      = []string{"hamlet", "tosca"}
	reserveFunc = client.NewFunc[Order, Seat]("reserve")
)

// TestSalesSurviveACrash lets every seller try to sell every seat of its tenant, and kills the node that leads the seats
// while calls are under way.
func TestSalesSurviveACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := deploy(t, 3)
		confirmed := make(chan Seat)
		var sellers sync.WaitGroup
		for _, tenant := range tenants {
			for i := range sellersPerTenant {
				name := fmt.Sprint(tenant, "-", i)
				db := seller(t, c, name, tenant)
				sellers.Go(func() { sellAll(t, db, name, tenant, confirmed) })
			}
		}
		go func() { sellers.Wait(); close(confirmed) }()

		sold := map[string][]Seat{}
		for seat := range confirmed {
			sold[seat.Tenant] = append(sold[seat.Tenant], seat)
			if seat.Tenant == "acme" && len(sold["acme"]) == seatsPerTenant/2 {
				leaseholder(t, c, "box").Crash()
			}
		}
		time.Sleep(10 * time.Second) // for the trigger

		for _, tenant := range tenants {
			require.Len(t, sold[tenant], seatsPerTenant, "each seat is sold once")
			require.ElementsMatch(t, sold[tenant], records(t, c, seats, tenant))
			require.ElementsMatch(t, totalsOf(sold[tenant]), records(t, c, sales, tenant))
			var want []string
			for _, s := range sold[tenant] {
				want = append(want, fmt.Sprintf("To %s: seat %s for %s is yours.", s.Buyer, s.Seat, s.Event))
			}
			require.ElementsMatch(t, want, mails(t, c, tenant))
		}
	})
}

func TestTotalsFollowRefundsAndDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := deploy(t, 1), t.Context()
		ann := seller(t, c, "ann", "acme")
		for _, seat := range []string{"A0", "A2", "A4"} {
			_, err := reserveFunc.Call(ctx, home(ann, "acme"), Order{"acme", "hamlet", seat, "bob"})
			require.NoError(t, err)
		}
		_, err := ann.Transact(ctx, func(tx *client.Tx) error {
			refund := func(s *Seat) error { s.Buyer = ""; return nil }
			return errors.Join(
				seats.Update(tx.Portable(), refund, "acme", "hamlet", "A0"),
				seats.Delete(tx.Portable(), "acme", "hamlet", "A2"))
		})
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.Equal(t, []Sales{{"acme", "hamlet", 1, 14}}, records(t, c, sales, "acme"))
	})
}

// deploy starts a cluster with the service, and adds the free seats of all tenants.
func deploy(t *testing.T, nodes int) *locustest.Cluster {
	c := locustest.New(t, locustest.Nodes(nodes), locustest.Permissions(), locustest.Functions(
		udf.Procedure("reserve", reserve, udf.Tables("box:seats"), udf.Keyspaces("mail"), udf.AsCaller()),
		udf.Procedure("tally", tally, udf.Tables("box:sales"))))
	ctx := t.Context()
	require.NoError(t, tabledb.Create(ctx, c.DB, seats))
	require.NoError(t, tabledb.Create(ctx, c.DB, sales))
	for _, tenant := range tenants {
		require.NoError(t, queue.Create(ctx, c.DB, "mail", tenant))
		require.NoError(t, tabledb.Insert(ctx, c.DB, seats, freeSeats(tenant)...))
	}
	span, where, err := tabledb.Select(c.DB, seats, "")
	require.NoError(t, err)
	_, err = c.DB.CreateTrigger(ctx, "totals", client.Trigger{On: span, Where: where, Run: "tally", Previous: true})
	require.NoError(t, err)
	require.NoError(t, c.WaitHealthy(ctx))
	return c
}

func freeSeats(tenant string) (list []Seat) {
	for i := range seatsPerTenant {
		list = append(list, Seat{Tenant: tenant, Event: events[i%len(events)], Seat: fmt.Sprint("A", i), Price: 10 + i})
	}
	return list
}

// seller returns the client of a new user with the grants of README.md.
func seller(t *testing.T, c *locustest.Cluster, name, tenant string) *client.DB {
	partition, mail := tuple.MustPack(tenant), []byte(tenant+"/")
	return c.User(t, name,
		client.Grant{Permission: client.PermissionRead, Keyspace: "box", Prefix: partition},
		client.Grant{Permission: client.PermissionWrite, Keyspace: "box", Prefix: partition},
		client.Grant{Permission: client.PermissionRead, Keyspace: "mail", Prefix: mail},
		client.Grant{Permission: client.PermissionWrite, Keyspace: "mail", Prefix: mail},
		client.Grant{Permission: client.PermissionExecute, Function: "reserve", Keyspace: "box", Prefix: partition})
}

func home(db *client.DB, tenant string) client.Home {
	return db.Keyspace("box").Home(tuple.MustPack(tenant))
}

// sellAll tries to sell each seat of a tenant, and reports those that it has sold.
func sellAll(t *testing.T, db *client.DB, name, tenant string, confirmed chan<- Seat) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, s := range freeSeats(tenant) {
		seat, err := reserveFunc.Call(ctx, home(db, tenant), Order{tenant, s.Event, s.Seat, "buyer-of-" + name})
		if refusal, ok := errors.AsType[*client.FunctionError](err); ok && refusal.Code == codeTaken {
			continue
		}
		if assert.NoError(t, err) {
			assert.Equal(t, name, seat.Seller)
			confirmed <- seat
		}
	}
}

func leaseholder(t *testing.T, c *locustest.Cluster, keyspace string) *locustest.Node {
	ranges, err := c.DB.Keyspace(keyspace).Ranges(t.Context())
	require.NoError(t, err)
	store := uint64(ranges[0].Leaseholder)
	return c.Nodes[slices.IndexFunc(c.Nodes, func(n *locustest.Node) bool { return n.StoreID() == store })]
}

// records returns a tenant's records in a table.
func records[T any](t *testing.T, c *locustest.Cluster, from *table.Table[T], tenant string) []T {
	var page table.Page[T]
	_, err := c.DB.View(t.Context(), func(tx *client.ReadTx) (err error) {
		page, err = from.List(tx.Portable(), table.Query{Equal: []any{tenant}})
		return err
	})
	require.NoError(t, err)
	return page.Records
}

func totalsOf(sold []Seat) (list []Sales) {
	for _, event := range events {
		total := Sales{Tenant: sold[0].Tenant, Event: event}
		for _, s := range sold {
			if s.Event == event {
				total.Sold, total.Revenue = total.Sold+1, total.Revenue+s.Price
			}
		}
		list = append(list, total)
	}
	return list
}

// mails claims all jobs in a tenant's queue, and returns their payloads.
func mails(t *testing.T, c *locustest.Cluster, tenant string) (list []string) {
	q, err := queue.Open(t.Context(), c.DB, "mail", tenant, queue.Options{})
	require.NoError(t, err)
	defer q.Close()
	for {
		job, err := q.TryClaim(t.Context())
		if errors.Is(err, queue.ErrNoJob) {
			return list
		}
		require.NoError(t, err)
		list = append(list, string(job.Payload))
	}
}
