package tpcc

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/txn"
)

// Violation is a consistency condition that does not hold.
type Violation struct {
	// Condition is its number in clause 3.3.2, from 1 to 12, or ExactlyOnce.
	Condition int    `json:"condition"`
	Count     int    `json:"count"`
	Example   string `json:"example"`
}

// ExactlyOnce is a condition beyond the specification's: the store has gained one order for each acknowledged New-Order
// and one row of history for each acknowledged Payment, and at most one for each with an unknown outcome.
const ExactlyOnce = 13

// counts has a number of transactions for each kind.
type counts map[app.Kind]int64

// findings is the result of a check.
type findings struct {
	counts     counts // the New-Orders and Payments that the data reflects, including the initial ones
	violations []Violation
}

func (f *findings) violated(condition int, format string, args ...any) {
	i := slices.IndexFunc(f.violations, func(v Violation) bool { return v.Condition == condition })
	if i < 0 {
		i, f.violations = len(f.violations), append(f.violations, Violation{Condition: condition, Example: fmt.Sprintf(format, args...)})
	}
	f.violations[i].Count++
}

func (f *findings) equal(condition int, at txn.Key, what string, a, b int64) {
	if a != b {
		f.violated(condition, "key %s of %s: %s differ: %d and %d", at.Key, at.Keyspace, what, a, b)
	}
}

// checker evaluates the conditions, with the rows of one district in memory at a time.
type checker struct {
	findings
	size
	tx txn.Reader
	// totals and received have the year-to-date total and the sum of the history, by warehouse and district.
	totals, received map[[2]int64]int64
}

// check evaluates conditions 1 to 12 on a snapshot.
func check(ctx context.Context, s Store, size size) (findings, error) {
	c := checker{findings: findings{counts: counts{}}, size: size, totals: map[[2]int64]int64{}, received: map[[2]int64]int64{}}
	err := s.View(ctx, func(tx txn.Reader) error {
		c.tx = tx
		for i := range c.warehouses * app.DistrictsPerWarehouse {
			if err := c.district(i/app.DistrictsPerWarehouse+1, i%app.DistrictsPerWarehouse+1); err != nil {
				return err
			}
		}
		for i := range c.warehouses {
			if err := c.warehouse(i + 1); err != nil {
				return err
			}
		}
		return nil
	})
	return c.findings, err
}

// warehouse checks the totals. REQUIRES: all districts were read, because customers also pay at other warehouses.
func (c *checker) warehouse(w int64) error {
	var row app.Warehouse
	at := app.Key(app.Warehouses, w)
	added, err := app.ReadTotal(c.tx, app.TotalKey(app.Warehouses, w))
	if err := cmp.Or(err, app.Read(c.tx.Get, at, &row)); err != nil {
		return err
	}
	var totals, received int64
	for d := int64(1); d <= app.DistrictsPerWarehouse; d++ {
		id := [2]int64{w, d}
		c.equal(9, app.Key(app.Districts, w, d), "the total and the sum of the history", c.totals[id], c.received[id])
		totals, received = totals+c.totals[id], received+c.received[id]
	}
	c.equal(1, at, "the total and that of the districts", row.YTD+added, totals)
	c.equal(8, at, "the total and the sum of the history", row.YTD+added, received)
	return nil
}

// districtRows has the rows of one district, in key order.
type districtRows struct {
	w, d      int64
	district  app.District
	customers []app.Customer
	history   []app.History
	orders    []app.Order
	newOrders []app.Ref
	lines     []app.OrderLine
}

func (c *checker) district(w, d int64) error {
	var (
		r     = &districtRows{w: w, d: d}
		added int64
		errs  [7]error
	)
	errs[0] = app.Read(c.tx.Get, app.Key(app.Districts, w, d), &r.district)
	added, errs[1] = app.ReadTotal(c.tx, app.TotalKey(app.Districts, w, d))
	r.customers, errs[2] = app.ReadAll[app.Customer](c.tx, app.Key(app.Customers, w, d))
	r.history, errs[3] = app.ReadAll[app.History](c.tx, app.Key(app.Histories, w, d))
	r.orders, errs[4] = app.ReadAll[app.Order](c.tx, app.Key(app.Orders, w, d))
	r.newOrders, errs[5] = app.ReadAll[app.Ref](c.tx, app.Key(app.NewOrders, w, d))
	r.lines, errs[6] = app.ReadAll[app.OrderLine](c.tx, app.Key(app.OrderLines, w, d))
	if err := cmp.Or(errs[:]...); err != nil {
		return err
	}
	c.totals[[2]int64{w, d}] = r.district.YTD + added
	c.counts[app.NewOrder] += int64(len(r.orders))
	c.counts[app.Payment] += int64(len(r.history))
	c.orderNumbers(r)
	c.balances(r, c.orders(r))
	return nil
}

func (c *checker) orderNumbers(r *districtRows) {
	at := app.Key(app.Districts, r.w, r.d)
	var highest int64
	if n := len(r.orders); n > 0 {
		highest = r.orders[n-1].ID
	}
	c.equal(2, at, "the last number issued and the highest order", r.district.NextOrder-1, highest)
	if n := len(r.newOrders); n > 0 {
		first, last := r.newOrders[0].ID, r.newOrders[n-1].ID
		c.equal(2, at, "the last number issued and the highest new order", r.district.NextOrder-1, last)
		c.equal(3, at, "the extent and the number of the new orders", last-first+1, int64(n))
	}
}

// orders compares the orders with their lines, and returns the amount that was delivered to each customer.
func (c *checker) orders(r *districtRows) (delivered map[int64]int64) {
	lines, isNew := map[int64][]app.OrderLine{}, map[int64]bool{}
	for _, l := range r.lines {
		lines[l.Order] = append(lines[l.Order], l)
	}
	for _, o := range r.newOrders {
		isNew[o.ID] = true
	}
	delivered = map[int64]int64{}
	var declared int64
	for _, o := range r.orders {
		at := app.Key(app.Orders, r.w, r.d, o.ID)
		if (o.Carrier == 0) != isNew[o.ID] {
			c.violated(5, "order %s must either have a carrier or be a new order", at.Key)
		}
		declared += o.Lines
		c.equal(6, at, "the declared and the stored lines", o.Lines, int64(len(lines[o.ID])))
		for _, l := range lines[o.ID] {
			if (l.Delivered == 0) != (o.Carrier == 0) {
				c.violated(7, "order %s has carrier %d and a line with delivery date %d", at.Key, o.Carrier, l.Delivered)
			}
			if l.Delivered != 0 {
				delivered[o.Customer] += l.Amount
			}
		}
	}
	c.equal(4, app.Key(app.Districts, r.w, r.d), "the declared and the stored lines", declared, int64(len(r.lines)))
	return delivered
}

func (c *checker) balances(r *districtRows, delivered map[int64]int64) {
	paid := map[int64]int64{}
	for _, h := range r.history {
		paid[h.Customer] += h.Amount
		c.received[[2]int64{h.Warehouse, h.District}] += h.Amount
	}
	var deliveries int64
	for _, u := range r.customers {
		at := app.Key(app.Customers, r.w, r.d, u.ID)
		c.equal(10, at, "the balance and the deliveries minus the history", u.Balance, delivered[u.ID]-paid[u.ID])
		c.equal(12, at, "the balance plus the payments, and the deliveries", u.Balance+u.YTDPayment, delivered[u.ID])
		deliveries += u.Deliveries
	}
	// As specified, condition 11 holds only until the first Delivery, so the customers' deliveries are added.
	c.equal(11, app.Key(app.Districts, r.w, r.d), "the orders that are not new, and the deliveries",
		int64(len(r.orders)-len(r.newOrders)), c.delivered+deliveries)
}
