//go:build integration

package locustpcc

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf/guestcache"
)

func TestAllForms(t *testing.T) {
	guestcache.Share()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(1), locustest.Functions(Procedures()...))
		o := tpcc.Defaults()
		o.Scale = 0.01
		o.Warmup = 0
		o.Duration = testflag.Size(30*time.Millisecond, time.Second)
		o.Rows = nil
		for _, form := range tpcc.Forms {
			o.Rows = append(o.Rows, tpcc.Row{Form: form, Terminals: 8})
		}
		report, err := Run(t.Context(), c.DB, o)
		require.NoError(t, err)
		require.Len(t, report.Results, len(tpcc.Forms))
		require.Empty(t, report.Violations)
		for _, r := range report.Results {
			require.Empty(t, r.Errors, r.Form)
		}

		inTables, err := open(t.Context(), c.DB, app.Keyspaces, client.KeyspaceOptions{})
		require.NoError(t, err)
		inGroups, err := openGroups(t.Context(), c.DB, &o)
		require.NoError(t, err)

		// A short run need not reach every kind of transaction.
		for _, form := range tpcc.Forms {
			var s tpcc.Store = inTables
			if form.InGroups() {
				s = inGroups
			}
			r := app.Request{
				Warehouse: 1, District: 2, CustomerWarehouse: 1, CustomerDistrict: 2, Customer: 3, Date: 4, Amount: 5, Carrier: 6,
				Threshold: 101, Lines: []app.Line{{Item: 7, Supplier: 2, Quantity: 8}},
			}
			got := make(map[app.Kind]*app.Response)
			for _, r.Kind = range app.Kinds {
				got[r.Kind], err = s.Do(t.Context(), form, &r)
				require.NoError(t, err, "%s %s", form, r.Kind)
			}
			require.Equal(t, got[app.NewOrder].Lines, got[app.OrderStatus].Lines, form)
			require.Equal(t, got[app.NewOrder].Customer.Balance-r.Amount, got[app.OrderStatus].Customer.Balance, form)
			require.NotEmpty(t, got[app.Delivery].Orders, form)
			require.Positive(t, got[app.StockLevel].LowStock, form)
			r.Kind, r.Lines[0].Item = app.NewOrder, 1_000_000
			_, err = s.Do(t.Context(), form, &r)
			require.ErrorIs(t, err, app.ErrUnknownItem, form)
		}
		o.Rows = tpcc.Rows{{Form: tpcc.Native, Terminals: 1}, {Form: tpcc.Grouped, Terminals: 1}}
		report, err = Run(t.Context(), c.DB, o)
		require.NoError(t, err)
		require.Empty(t, report.Violations)
	})
}
