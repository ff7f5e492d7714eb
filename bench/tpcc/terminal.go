package tpcc

import (
	"slices"
	"time"

	"github.com/locuskv/locus/bench/tpcc/app"
)

// deck is the mix of transactions. A terminal shuffles it for each pass (clause 5.2.4.2).
var deck = append(slices.Repeat([]app.Kind{app.NewOrder, app.Payment}, 10), app.OrderStatus, app.Delivery, app.StockLevel)

// terminal generates the input of one user.
type terminal struct {
	random
	form      Form
	warehouse int64
	district  int64 // only for Stock-Level
	cards     []app.Kind
}

// newTerminal returns terminal n, counted from 0. The terminals are spread evenly over the warehouses.
func newTerminal(r random, form Form, n int64) *terminal {
	return &terminal{random: r, form: form, warehouse: n%r.warehouses + 1, district: n/r.warehouses%app.DistrictsPerWarehouse + 1}
}

func (t *terminal) next() *app.Request {
	w, d := t.warehouse, t.between(1, app.DistrictsPerWarehouse)
	r := &app.Request{
		Kind: t.draw(), Warehouse: w, District: d, Date: time.Now().Unix(), WholeRows: t.form == Plain,
		CustomerWarehouse: w, CustomerDistrict: d, Customer: t.nonUniform(1023, customerShift, 1, t.customers),
	}
	switch r.Kind {
	case app.NewOrder:
		r.Lines = t.lines()
	case app.Payment:
		r.Amount = t.between(1_00, 5_000_00)
		if t.percent(15) {
			r.CustomerWarehouse, r.CustomerDistrict = t.remote(), t.between(1, app.DistrictsPerWarehouse)
		}
	case app.Delivery:
		r.Carrier = t.between(1, 10)
	case app.StockLevel:
		r.District, r.Threshold = t.district, t.between(10, 20)
	}
	if (r.Kind == app.Payment || r.Kind == app.OrderStatus) && t.percent(60) {
		r.LastName = t.lastName(runNameShift)
	}
	return r
}

func (t *terminal) draw() (kind app.Kind) {
	if len(t.cards) == 0 {
		for _, i := range t.Perm(len(deck)) {
			t.cards = append(t.cards, deck[i])
		}
	}
	kind, t.cards = t.cards[0], t.cards[1:]
	return kind
}

func (t *terminal) lines() []app.Line {
	lines := make([]app.Line, t.between(5, 15))
	for i := range lines {
		lines[i] = app.Line{Item: t.nonUniform(8191, itemShift, 1, t.items), Supplier: t.warehouse, Quantity: t.between(1, 10)}
		if t.percent(1) {
			lines[i].Supplier = t.remote()
		}
	}
	if t.percent(1) {
		lines[len(lines)-1].Item = t.items + 1
	}
	return lines
}

// remote returns another warehouse, if there is one.
func (t *terminal) remote() int64 {
	if t.warehouses == 1 {
		return t.warehouse
	}
	return (t.warehouse+t.Int64N(t.warehouses-1))%t.warehouses + 1
}
