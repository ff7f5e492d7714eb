//go:build integration

package roundtrips

import (
	"context"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

type seat struct {
	Tenant int `json:"tenant"`
	ID     int `json:"id"`
	Buyer  int `json:"buyer"`
}

// defineSeats returns a table with two indexes, which are local if it is partitioned.
func defineSeats(name string) *table.Table[seat] {
	return table.MustDefine[seat](name, []string{"tenant", "id"},
		table.Index{Name: "by-buyer", Fields: []string{"tenant", "buyer"}, Unique: true},
		table.Index{Name: "by-both", Fields: []string{"tenant", "buyer", "id"}})
}

var seats, plainSeats = defineSeats("box:seats"), defineSeats("seats")

// createBox creates tables. The definitions of the partitioned ones are in another range than their tenants.
func createBox(t *testing.T, db *client.DB, all ...*table.Table[seat]) {
	o := client.KeyspaceOptions{Group: client.GroupRule{Elements: 1}, SplitAt: [][]byte{tuple.MustPack(0), tuple.MustPack(1000)}}
	require.NoError(t, db.CreateKeyspace(t.Context(), "box", o))
	for _, x := range all {
		require.NoError(t, tabledb.Create(t.Context(), db, x))
	}
}

// insert adds a new record of a tenant.
func (w *world) insert(into *table.Table[seat], tenant int) error {
	w.inserted++
	return tabledb.Insert(w.ctx, w.db, into, seat{tenant, w.inserted, w.inserted})
}

func TestATransactionWithinATenantIsOneEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t)
		ctx := t.Context()
		orders := defineSeats("box:orders")
		createBox(t, c.DB, seats, orders)
		entries := func(f func() error) int {
			before := proposedBy(t, c, c.Nodes[0])
			require.NoError(t, f())
			return proposedBy(t, c, c.Nodes[0]) - before
		}
		sell := func(id int) func() error {
			return func() error {
				return tabledb.Runner(c.DB).Transact(ctx, func(tx txn.Tx) error {
					if err := orders.Insert(tx, seat{1, id, id}); err != nil {
						return err
					}
					return seats.Update(tx, func(s *seat) error { s.Buyer = id; return nil }, 1, 1)
				})
			}
		}
		require.NoError(t, tabledb.Insert(ctx, c.DB, seats, seat{1, 1, 0}))
		require.Greater(t, entries(sell(1)), 1, "a tenant's first write to a table reads the definition")
		require.Equal(t, 1, entries(sell(2)))
		require.Equal(t, 1, entries(func() error { return tabledb.Insert(ctx, c.DB, seats, seat{1, 2, 7}, seat{1, 3, 8}) }))
	})
}

// proposedBy returns the number of log entries that a node has proposed.
func proposedBy(t *testing.T, c *locustest.Cluster, node *locustest.Node) int {
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return c.Dial(ctx, address)
	}}}
	synctest.Wait()
	resp, err := web.Get("http://" + node.HTTPAddr() + "/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	n, err := strconv.Atoi(string(regexp.MustCompile(`(?m)^locus_propose_entries_total (\d+)$`).FindSubmatch(text)[1]))
	require.NoError(t, err)
	return n
}
