package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/txn"
)

// Kind is one of the five transactions.
type Kind string

// The transactions.
const (
	NewOrder    Kind = "new-order"
	Payment     Kind = "payment"
	OrderStatus Kind = "order-status"
	Delivery    Kind = "delivery"
	StockLevel  Kind = "stock-level"
)

// Kinds lists the transactions.
var Kinds = []Kind{NewOrder, Payment, OrderStatus, Delivery, StockLevel}

// ReadOnly says whether the transaction writes nothing.
func (k Kind) ReadOnly() bool { return k == OrderStatus || k == StockLevel }

// ErrUnknownItem rolls back a New-Order. The specification makes this happen to one in a hundred.
var ErrUnknownItem = errors.New("the order names an item that does not exist")

// CodeUnknownItem is the code with which a procedure reports ErrUnknownItem.
const CodeUnknownItem = 100

// Request is what a terminal enters. Each kind uses only some of the fields.
type Request struct {
	Kind                      Kind
	Warehouse, District, Date int64
	// The customer is selected by LastName or, if that is empty, by id.
	CustomerWarehouse, CustomerDistrict, Customer int64
	LastName                                      string

	Lines     []Line // New-Order
	Amount    int64  // Payment
	Carrier   int64  // Delivery
	Threshold int64  // Stock-Level

	// WholeRows makes a Payment rewrite the rows of its warehouse and district, as a direct translation of the
	// relational schema does, and so conflict with every New-Order of the warehouse. Otherwise it adds to the TotalKeys.
	WholeRows bool
}

func (r *Request) columns(c *codec) {
	c.strings((*string)(&r.Kind), &r.LastName)
	c.ints(&r.Warehouse, &r.District, &r.Date, &r.CustomerWarehouse, &r.CustomerDistrict, &r.Customer)
	c.ints(&r.Amount, &r.Carrier, &r.Threshold)
	c.bool(&r.WholeRows)
	list(c, &r.Lines)
}

// Response is what a terminal displays. Each kind sets only some of the fields.
type Response struct {
	Warehouse, District Site
	Customer            Customer
	Orders              []Order // the order that was placed or looked up, or those that were delivered
	Lines               []OrderLine
	Supplies            []Supply // New-Order: one for each line
	Total               int64    // New-Order: the price after discount and taxes
	LowStock            int64    // Stock-Level
}

func (r *Response) columns(c *codec) {
	r.Warehouse.columns(c)
	r.District.columns(c)
	r.Customer.columns(c)
	list(c, &r.Orders)
	list(c, &r.Lines)
	list(c, &r.Supplies)
	c.ints(&r.Total, &r.LowStock)
}

// Supply describes an ordered item and its remaining stock.
type Supply struct {
	Name        string
	Price, Left int64
	Brand       bool
}

func (r *Supply) columns(c *codec) {
	c.strings(&r.Name)
	c.ints(&r.Price, &r.Left)
	c.bool(&r.Brand)
}

// Run runs a request of any kind.
func (r *Request) Run(tx txn.Tx) (*Response, error) {
	switch r.Kind {
	case NewOrder:
		return r.newOrder(tx)
	case Payment:
		return r.payment(tx)
	case Delivery:
		return r.delivery(tx)
	}
	return r.View(tx)
}

// View runs a request of a read-only kind.
func (r *Request) View(tx txn.Reader) (*Response, error) {
	switch r.Kind {
	case OrderStatus:
		return r.orderStatus(tx)
	case StockLevel:
		return r.stockLevel(tx)
	}
	return nil, fmt.Errorf("%q is not a read-only transaction", r.Kind)
}

// Procedure returns the body of a procedure that takes an encoded Request and returns an encoded Response. It returns
// unknownItem in place of ErrUnknownItem.
func Procedure(unknownItem error) func(context.Context, txn.Tx, []byte) ([]byte, error) {
	return procedure((*Request).Run, unknownItem)
}

// GroupedProcedure is like Procedure, but finds the tables in the keyspace Groups.
func GroupedProcedure(unknownItem error) func(context.Context, txn.Tx, []byte) ([]byte, error) {
	return procedure((*Request).runInGroups, unknownItem)
}

// View is like Procedure, but returns the body of a view for the read-only kinds.
func View() func(context.Context, txn.Reader, []byte) ([]byte, error) {
	return procedure((*Request).View, nil)
}

// GroupedView is like View, but finds the tables in the keyspace Groups.
func GroupedView() func(context.Context, txn.Reader, []byte) ([]byte, error) {
	view := func(r *Request, tx txn.Reader) (*Response, error) { return r.View(ReadGroups(tx, r.Warehouse)) }
	return procedure(view, nil)
}

func procedure[Tx txn.Reader](
	run func(*Request, Tx) (*Response, error), unknownItem error,
) func(context.Context, Tx, []byte) ([]byte, error) {
	return func(_ context.Context, tx Tx, argument []byte) ([]byte, error) {
		var r Request
		if err := Decode(argument, &r); err != nil {
			return nil, fmt.Errorf("decoding the request: %w", err)
		}
		response, err := run(&r, tx)
		if errors.Is(err, ErrUnknownItem) {
			return nil, unknownItem
		} else if err != nil {
			return nil, err
		}
		const usualBytes, lineBytes = 400, 64
		c := codec{data: make([]byte, 0, usualBytes+lineBytes*len(response.Lines))}
		return c.encode(response), nil
	}
}
