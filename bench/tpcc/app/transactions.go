package app

import (
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/txn"
)

// Values of columns that the transactions look for.
const (
	BadCredit = "BC"
	Original  = "ORIGINAL"
)

const (
	wholeRate       = 10_000 // 100%
	maxCustomerData = 500
	recentOrders    = 20 // that Stock-Level examines
)

// newOrder enters an order and takes its items from stock (clause 2.4).
func (r *Request) newOrder(tx txn.Tx) (*Response, error) {
	var (
		out       Response
		warehouse Warehouse
		district  District
		n         = len(r.Lines)
		reads     = newBatch(2 + n)
		stocked   = newBatch(n)
		writes    = newBatch(4 + n)
		w, d      = r.Warehouse, r.District
	)
	reads.add(Key(Warehouses, w), &warehouse)
	reads.add(Key(Customers, w, d, r.Customer), &out.Customer)
	items := make([]Item, len(r.Lines))
	for i, l := range r.Lines {
		reads.add(Key(Items, l.Item), &items[i])
	}
	if err := reads.read(tx); err != nil {
		return nil, err
	}
	if err := Read(tx.GetForUpdate, Key(Districts, w, d), &district); err != nil {
		return nil, err
	}
	stocks := make(map[[2]int64]*stockCounts, n) // several lines can name the same stock
	for i, l := range r.Lines {
		if id := [2]int64{l.Supplier, l.Item}; items[i] != (Item{}) && stocks[id] == nil {
			stocks[id] = new(stockCounts)
			stocked.add(Key(Stocks, l.Supplier, l.Item), stocks[id])
		}
	}
	if err := stocked.read(tx); err != nil {
		return nil, err
	}

	order := Order{ID: district.NextOrder, Customer: r.Customer, Entered: r.Date, Lines: int64(len(r.Lines)), AllLocal: true}
	district.NextOrder++
	writes.add(Key(Districts, w, d), &district)
	writes.add(Key(Orders, w, d, order.ID), &order)
	writes.add(PlacedKey(w, d, r.Customer, order.ID), &Ref{order.ID})
	writes.add(Key(NewOrders, w, d, order.ID), &Ref{order.ID})
	out.Supplies, out.Lines = make([]Supply, n), make([]OrderLine, n)
	for i, l := range r.Lines {
		item, stock := items[i], stocks[[2]int64{l.Supplier, l.Item}]
		if stock == nil {
			return nil, ErrUnknownItem // only here, because an order that is rolled back must do the same reads
		}
		stock.take(l, w)
		order.AllLocal = order.AllLocal && l.Supplier == w
		out.Lines[i] = OrderLine{Line: l, Order: order.ID, Amount: l.Quantity * item.Price, Info: stock.text(d - 1)}
		writes.add(Key(OrderLines, w, d, order.ID, int64(i+1)), &out.Lines[i])
		brand := strings.Contains(item.Data, Original) && strings.Contains(stock.text(DistrictsPerWarehouse), Original)
		out.Supplies[i] = Supply{item.Name, item.Price, stock.Quantity, brand}
		out.Total += out.Lines[i].Amount
	}
	out.Total = out.Total * (wholeRate - out.Customer.Discount) * (wholeRate + warehouse.Tax + district.Tax) / (wholeRate * wholeRate)
	out.Warehouse = warehouse.Site
	out.District = district.Site
	out.Orders = []Order{order}
	out.Customer.Data = ""
	if err := writes.write(tx); err != nil {
		return nil, err
	}
	return &out, stocked.write(tx)
}

// stockCounts is a Stock whose texts stay encoded, because a New-Order changes none of them, and reads at most two.
type stockCounts struct {
	Quantity, YTD, Orders, RemoteOrders int64
	texts                               []byte
}

func (r *stockCounts) columns(c *codec) {
	c.ints(&r.Quantity, &r.YTD, &r.Orders, &r.RemoteOrders)
	c.rest(&r.texts)
}

// text returns an element of Stock.Info, or Stock.Data, which follows the last.
func (r *stockCounts) text(i int64) string {
	c := codec{decoding: true, data: r.texts}
	n := c.length(0)
	for range i {
		c.at += n
		n = c.length(0)
	}
	return string(c.data[c.at : c.at+n])
}

// take supplies a line of an order of warehouse w, and restocks if fewer than ten would be left.
func (r *stockCounts) take(l Line, w int64) {
	if r.Quantity -= l.Quantity; r.Quantity < 10 {
		r.Quantity += 91
	}
	r.YTD += l.Quantity
	r.Orders++
	if l.Supplier != w {
		r.RemoteOrders++
	}
}

// payment credits a customer, and adds the amount to the totals of a warehouse and a district (clause 2.5).
func (r *Request) payment(tx txn.Tx) (*Response, error) {
	id, err := r.customerID(tx)
	if err != nil {
		return nil, err
	}
	var out Response
	c := &out.Customer
	cw := r.CustomerWarehouse
	cd := r.CustomerDistrict
	if err := Read(tx.GetForUpdate, Key(Customers, cw, cd, id), c); err != nil {
		return nil, err
	}
	if out.Warehouse, out.District, err = r.addToTotals(tx); err != nil {
		return nil, err
	}
	c.Balance -= r.Amount
	c.YTDPayment += r.Amount
	c.Payments++
	shown := ""
	if c.Credit == BadCredit {
		c.Data = fmt.Sprintf("%d %d %d %d %d %d|%s", id, cd, cw, r.District, r.Warehouse, r.Amount, c.Data)
		c.Data, shown = c.Data[:min(len(c.Data), maxCustomerData)], c.Data[:min(len(c.Data), 200)]
	}
	var writes batch
	writes.add(Key(Customers, cw, cd, id), c)
	writes.add(Key(Histories, cw, cd, id, c.Payments), &History{
		Customer: id, Warehouse: r.Warehouse, District: r.District, Date: r.Date, Amount: r.Amount,
		Data: out.Warehouse.Name + "    " + out.District.Name,
	})
	err = writes.write(tx)
	c.Data = shown
	return &out, err
}

// addToTotals adds a payment to its warehouse and district, and returns their sites.
func (r *Request) addToTotals(tx txn.Tx) (warehouse, district Site, err error) {
	var (
		w    Warehouse
		d    District
		rows batch
	)
	rows.add(Key(Warehouses, r.Warehouse), &w)
	if r.WholeRows {
		rows.add(Key(Districts, r.Warehouse, r.District), &d)
	} else {
		rows.add(SiteKey(r.Warehouse, r.District), &d.Site)
	}
	if err := rows.read(tx); err != nil {
		return Site{}, Site{}, err
	}
	if r.WholeRows {
		w.YTD += r.Amount
		d.YTD += r.Amount
		return w.Site, d.Site, rows.write(tx)
	}
	if err := tx.Add(Warehouses, TotalKey(Warehouses, r.Warehouse).Key, r.Amount); err != nil {
		return Site{}, Site{}, err
	}
	return w.Site, d.Site, tx.Add(Districts, TotalKey(Districts, r.Warehouse, r.District).Key, r.Amount)
}

// customerID returns the request's customer. Of several with the last name, it is the middle one by first name.
func (r *Request) customerID(tx txn.Reader) (int64, error) {
	if r.LastName == "" {
		return r.Customer, nil
	}
	named, err := scan[Ref](tx, Customers, txn.Prefix(namePrefix(r.CustomerWarehouse, r.CustomerDistrict, r.LastName)))
	if err != nil {
		return 0, err
	}
	if len(named) == 0 {
		return 0, fmt.Errorf("no customer is named %s", r.LastName)
	}
	return named[(len(named)-1)/2].ID, nil
}

// orderStatus returns a customer's latest order (clause 2.6).
func (r *Request) orderStatus(tx txn.Reader) (*Response, error) {
	id, err := r.customerID(tx)
	if err != nil {
		return nil, err
	}
	w, d := r.CustomerWarehouse, r.CustomerDistrict
	span := txn.Prefix(PlacedKey(w, d, id).Key)
	span.Limit, span.Reverse = 1, true
	latest, err := scan[Ref](tx, Orders, span)
	if err != nil {
		return nil, err
	}
	if len(latest) == 0 {
		return nil, fmt.Errorf("customer %d has no order", id)
	}
	out := Response{Orders: make([]Order, 1)}
	var reads batch
	reads.add(Key(Customers, w, d, id), &out.Customer)
	reads.add(Key(Orders, w, d, latest[0].ID), &out.Orders[0])
	if err := reads.read(tx); err != nil {
		return nil, err
	}
	out.Customer.Data = ""
	out.Lines, err = ReadAll[OrderLine](tx, Key(OrderLines, w, d, latest[0].ID))
	return &out, err
}

// shipment has the rows that a Delivery changes in one district.
type shipment struct {
	district int64
	order    Order
	lines    []OrderLine
	customer Customer
}

// delivery delivers the oldest new order of each district of a warehouse (clause 2.7).
func (r *Request) delivery(tx txn.Tx) (*Response, error) {
	var (
		out          Response
		orders, rest batch
		w            = r.Warehouse
	)
	shipments, err := takeOldest(tx, w)
	if err != nil {
		return nil, err
	}
	for _, s := range shipments {
		orders.add(Key(Orders, w, s.district, s.order.ID), &s.order)
	}
	if err := orders.read(tx); err != nil {
		return nil, err
	}
	for _, s := range shipments {
		rest.add(Key(Customers, w, s.district, s.order.Customer), &s.customer)
		s.lines = make([]OrderLine, s.order.Lines)
		for i := range s.lines {
			rest.add(Key(OrderLines, w, s.district, s.order.ID, int64(i+1)), &s.lines[i])
		}
	}
	if err := rest.read(tx); err != nil {
		return nil, err
	}
	for _, s := range shipments {
		s.order.Carrier = r.Carrier
		s.customer.Deliveries++
		for i := range s.lines {
			s.lines[i].Delivered = r.Date
			s.customer.Balance += s.lines[i].Amount
		}
		out.Orders = append(out.Orders, s.order)
	}
	if err := orders.write(tx); err != nil {
		return nil, err
	}
	return &out, rest.write(tx)
}

// takeOldest deletes the first row of NewOrders in each district that has one.
func takeOldest(tx txn.Tx, w int64) (shipments []*shipment, err error) {
	for d := int64(1); d <= DistrictsPerWarehouse; d++ {
		span := txn.Prefix(Key(NewOrders, w, d).Key)
		span.Limit = 1
		oldest, err := scan[Ref](tx, NewOrders, span)
		if err != nil {
			return nil, err
		}
		if len(oldest) == 0 {
			continue
		}
		if err := tx.Delete(NewOrders, Key(NewOrders, w, d, oldest[0].ID).Key); err != nil {
			return nil, err
		}
		shipments = append(shipments, &shipment{district: d, order: Order{ID: oldest[0].ID}})
	}
	return shipments, nil
}

// stockLevel counts the recently ordered items of a district whose stock is below a threshold (clause 2.8).
func (r *Request) stockLevel(tx txn.Reader) (*Response, error) {
	w, d := r.Warehouse, r.District
	var district District
	if err := Read(tx.Get, Key(Districts, w, d), &district); err != nil {
		return nil, err
	}
	items, err := scan[firstColumn](tx, OrderLines, txn.Span{
		Start: Key(OrderLines, w, d, max(0, district.NextOrder-recentOrders)).Key,
		End:   Key(OrderLines, w, d, district.NextOrder).Key,
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(items)
	items = slices.Compact(items)
	reads, quantities := newBatch(len(items)), make([]firstColumn, len(items))
	for i, item := range items {
		reads.add(Key(Stocks, w, int64(item)), &quantities[i])
	}
	if err := reads.read(tx); err != nil {
		return nil, err
	}
	var out Response
	for _, quantity := range quantities {
		if int64(quantity) < r.Threshold {
			out.LowStock++
		}
	}
	return &out, nil
}

// firstColumn decodes only the item of an OrderLine, or the quantity of a Stock.
type firstColumn int64

func (r *firstColumn) columns(c *codec) {
	c.ints((*int64)(r))
	c.skipRest()
}
