package tpcc

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/txn"
)

// firstPayment is what each customer has paid at the start, in cents.
const firstPayment = 10_00

// sizeKey describes the population. It is written last, so an interrupted load is repeated.
var sizeKey = txn.Key{Keyspace: app.Warehouses, Key: []byte("population")}

// populate loads the store, unless an earlier run has, and returns what it contains.
func populate(ctx context.Context, s Store, o *Options) (counts, error) {
	want := fmt.Sprintf("--warehouses %d --scale %v", o.Warehouses, o.Scale)
	var have []byte
	err := s.View(ctx, func(tx txn.Reader) (err error) {
		have, _, err = tx.Get(sizeKey.Keyspace, sizeKey.Key)
		return err
	})
	switch {
	case err != nil:
		return counts{}, err
	case string(have) == want:
		o.Logf("using the data of an earlier run")
		found, err := check(ctx, s, o.size())
		return found.counts, err
	case have != nil:
		return counts{}, fmt.Errorf("the data was loaded with %s: use the same flags, or drop the keyspaces tpcc-*", have)
	}
	o.Logf("loading %s", want)
	if err := s.Load(ctx, population(o)); err != nil {
		return counts{}, err
	}
	customers := o.Warehouses * app.DistrictsPerWarehouse * o.size().customers
	return counts{app.NewOrder: customers, app.Payment: customers},
		s.Load(ctx, func(yield func(txn.Key, []byte) bool) { yield(sizeKey, []byte(want)) })
}

// population yields the initial records (clause 4.3.3.1).
func population(o *Options) iter.Seq2[txn.Key, []byte] {
	return func(yield func(txn.Key, []byte) bool) {
		p := populator{random: o.random(0), date: time.Now().Unix(), yield: yield}
		for i := int64(1); i <= p.items; i++ {
			p.put(app.Key(app.Items, i), &app.Item{Image: p.between(1, 10_000), Price: p.between(1_00, 100_00), Name: p.text(14, 24), Data: p.data()})
		}
		for w := int64(1); w <= p.warehouses && !p.stopped; w++ {
			p.warehouse(w)
		}
	}
}

type populator struct {
	random
	date    int64
	yield   func(txn.Key, []byte) bool
	stopped bool
}

func (p *populator) put(key txn.Key, row app.Row) {
	p.stopped = p.stopped || !p.yield(key, app.Encode(row))
}

func (p *populator) warehouse(w int64) {
	paid := p.customers * firstPayment
	p.put(app.Key(app.Warehouses, w), &app.Warehouse{Site: p.site(), YTD: app.DistrictsPerWarehouse * paid})
	for i := int64(1); i <= p.items; i++ {
		stock := app.Stock{Quantity: p.between(10, 100), Data: p.data()}
		for d := range stock.Info {
			stock.Info[d] = p.text(24, 24)
		}
		p.put(app.Key(app.Stocks, w, i), &stock)
	}
	for d := int64(1); d <= app.DistrictsPerWarehouse; d++ {
		site := p.site()
		p.put(app.Key(app.Districts, w, d), &app.District{Site: site, YTD: paid, NextOrder: p.customers + 1})
		p.put(app.SiteKey(w, d), &site)
		for i, buyer := range p.Perm(int(p.customers)) {
			p.customer(w, d, int64(i+1))
			p.order(w, d, int64(i+1), int64(buyer+1))
		}
	}
}

func (p *populator) customer(w, d, id int64) {
	c := app.Customer{
		ID: id, First: p.text(8, 16), Middle: "OE", Last: p.lastName(loadNameShift), Address: p.address(), Phone: p.from(digits, 16),
		Since: p.date, Credit: "GC", CreditLimit: 50_000_00, Discount: p.between(0, 5000),
		Balance: -firstPayment, YTDPayment: firstPayment, Payments: 1, Data: p.text(300, 500),
	}
	if id <= p.lastNames {
		c.Last = lastName(id - 1)
	}
	if p.percent(10) {
		c.Credit = app.BadCredit
	}
	p.put(app.Key(app.Customers, w, d, id), &c)
	p.put(app.NameKey(w, d, &c), &app.Ref{ID: id})
	p.put(app.Key(app.Histories, w, d, id, 1),
		&app.History{Customer: id, Warehouse: w, District: d, Date: p.date, Amount: firstPayment, Data: p.text(12, 24)})
}

func (p *populator) order(w, d, id, customer int64) {
	o := app.Order{ID: id, Customer: customer, Entered: p.date, Lines: p.between(5, 15), AllLocal: true}
	if id <= p.delivered {
		o.Carrier = p.between(1, 10)
	} else {
		p.put(app.Key(app.NewOrders, w, d, id), &app.Ref{ID: id})
	}
	p.put(app.Key(app.Orders, w, d, id), &o)
	p.put(app.PlacedKey(w, d, customer, id), &app.Ref{ID: id})
	for n := int64(1); n <= o.Lines; n++ {
		l := app.OrderLine{Line: app.Line{Item: p.between(1, p.items), Supplier: w, Quantity: 5}, Order: id, Info: p.text(24, 24)}
		if id <= p.delivered {
			l.Delivered = p.date
		} else {
			l.Amount = p.between(1, 9_999_99)
		}
		p.put(app.Key(app.OrderLines, w, d, id, n), &l)
	}
}
