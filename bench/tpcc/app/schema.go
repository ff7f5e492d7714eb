// Package app is the application of the TPC-C benchmark: its tables and its five transactions. It depends only on the
// interface txn.Tx, so the same code runs in a client, in a native procedure, in a WebAssembly guest and on etcd.
//
// Amounts are in cents, rates in hundredths of a percent, and dates in Unix seconds. A null column is 0.
package app

import (
	"strconv"

	"github.com/locuskv/locus/txn"
)

// The keyspaces, one for each table, with the components of their keys.
const (
	Warehouses = "tpcc-warehouse"  // warehouse
	Districts  = "tpcc-district"   // warehouse, district
	Customers  = "tpcc-customer"   // warehouse, district, customer
	Histories  = "tpcc-history"    // the customer's key, and the number of the customer's payment
	Orders     = "tpcc-order"      // warehouse, district, order
	NewOrders  = "tpcc-new-order"  // warehouse, district, order
	OrderLines = "tpcc-order-line" // warehouse, district, order, line
	Items      = "tpcc-item"       // item
	Stocks     = "tpcc-stock"      // warehouse, item
)

// Keyspaces lists all keyspaces.
var Keyspaces = []string{Warehouses, Districts, Customers, Histories, Orders, NewOrders, OrderLines, Items, Stocks}

// DistrictsPerWarehouse is fixed by the specification.
const DistrictsPerWarehouse = 10

// Key returns the key of a row or, with fewer ids, the prefix of several. An id is a letter for its length, its decimal
// digits and a slash, so keys are readable and sort numerically: district 10 of warehouse 2 is "a2/b10/".
func Key(keyspace string, ids ...int64) txn.Key { return tagged(keyspace, "", ids...) }

// TotalKey returns the key of a decimal integer that is part of the year-to-date total of a warehouse or district. The
// total is the sum of this integer and the row's column YTD. See Request.WholeRows.
func TotalKey(keyspace string, ids ...int64) txn.Key { return tagged(keyspace, "ytd/", ids...) }

// SiteKey returns the key of a copy of a district's Site, which can be read without conflicting with new orders.
func SiteKey(w, d int64) txn.Key { return tagged(Districts, "site/", w, d) }

// NameKey returns a customer's key in the index by last and first name. Its value is a Ref.
func NameKey(w, d int64, c *Customer) txn.Key {
	return tagged(Customers, string(namePrefix(w, d, c.Last))+c.First+"/", c.ID)
}

func namePrefix(w, d int64, last string) []byte {
	return append(tagged(Customers, "name/", w, d).Key, last+"/"...)
}

// PlacedKey returns a key of the index of orders by warehouse, district, customer and order. Its value is a Ref.
func PlacedKey(ids ...int64) txn.Key { return tagged(Orders, "placed/", ids...) }

func tagged(keyspace, tag string, ids ...int64) txn.Key {
	key := append(make([]byte, 0, len(tag)+6*len(ids)), tag...)
	for _, id := range ids {
		at := len(key)
		key = strconv.AppendInt(append(key, 0), id, 10)
		key[at] = byte('a' + len(key) - at - 2)
		key = append(key, '/')
	}
	return txn.Key{Keyspace: keyspace, Key: key}
}

// Ref is the id of another row. It is the value of index entries, and of the rows of NewOrders.
type Ref struct{ ID int64 }

func (r *Ref) columns(c *codec) { c.ints(&r.ID) }

// Address is a postal address.
type Address struct{ Street1, Street2, City, State, Zip string }

func (r *Address) columns(c *codec) { c.strings(&r.Street1, &r.Street2, &r.City, &r.State, &r.Zip) }

// Site has the columns of a warehouse or district that never change.
type Site struct {
	Name    string
	Address Address
	Tax     int64
}

func (r *Site) columns(c *codec) {
	c.strings(&r.Name)
	r.Address.columns(c)
	c.ints(&r.Tax)
}

// Warehouse is a row of Warehouses.
type Warehouse struct {
	Site
	YTD int64
}

func (r *Warehouse) columns(c *codec) {
	r.Site.columns(c)
	c.ints(&r.YTD)
}

// District is a row of Districts.
type District struct {
	Site
	YTD, NextOrder int64
}

func (r *District) columns(c *codec) {
	r.Site.columns(c)
	c.ints(&r.YTD, &r.NextOrder)
}

// Customer is a row of Customers.
type Customer struct {
	ID, Since, CreditLimit, Discount          int64
	Balance, YTDPayment, Payments, Deliveries int64
	First, Middle, Last, Phone, Credit, Data  string
	Address                                   Address
}

func (r *Customer) columns(c *codec) {
	c.ints(&r.ID, &r.Since, &r.CreditLimit, &r.Discount, &r.Balance, &r.YTDPayment, &r.Payments, &r.Deliveries)
	c.strings(&r.First, &r.Middle, &r.Last, &r.Phone, &r.Credit, &r.Data)
	r.Address.columns(c)
}

// History is a row of Histories. Warehouse and District received the payment, and need not be the customer's.
type History struct {
	Customer, Warehouse, District, Date, Amount int64
	Data                                        string
}

func (r *History) columns(c *codec) {
	c.ints(&r.Customer, &r.Warehouse, &r.District, &r.Date, &r.Amount)
	c.strings(&r.Data)
}

// Order is a row of Orders.
type Order struct {
	ID, Customer, Entered, Carrier, Lines int64
	AllLocal                              bool
}

func (r *Order) columns(c *codec) {
	c.ints(&r.ID, &r.Customer, &r.Entered, &r.Carrier, &r.Lines)
	c.bool(&r.AllLocal)
}

// Line is a quantity of an item from a supplying warehouse.
type Line struct{ Item, Supplier, Quantity int64 }

func (r *Line) columns(c *codec) { c.ints(&r.Item, &r.Supplier, &r.Quantity) }

// OrderLine is a row of OrderLines.
type OrderLine struct {
	Line
	Order, Delivered, Amount int64
	Info                     string
}

func (r *OrderLine) columns(c *codec) {
	r.Line.columns(c)
	c.ints(&r.Order, &r.Delivered, &r.Amount)
	c.strings(&r.Info)
}

// Item is a row of Items.
type Item struct {
	Image, Price int64
	Name, Data   string
}

func (r *Item) columns(c *codec) {
	c.ints(&r.Image, &r.Price)
	c.strings(&r.Name, &r.Data)
}

// Stock is a row of Stocks.
type Stock struct {
	Quantity, YTD, Orders, RemoteOrders int64
	Info                                [DistrictsPerWarehouse]string
	Data                                string
}

func (r *Stock) columns(c *codec) {
	c.ints(&r.Quantity, &r.YTD, &r.Orders, &r.RemoteOrders)
	for i := range r.Info {
		c.strings(&r.Info[i])
	}
	c.strings(&r.Data)
}
