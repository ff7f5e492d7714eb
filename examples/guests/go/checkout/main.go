// Command checkout is a procedure that turns a customer's cart into an order, and returns the order's key. Its home key is
// the name of the customer. ../../c/checkout.c and ../../rust/checkout.rs are the same. All values are decimal integers:
//
//	carts                             CUSTOMER/PRODUCT  the quantity
//	orders                            CUSTOMER/NUMBER   the total price
//	stock, sales, prices, discounts   PRODUCT
package main

import (
	"cmp"
	"context"
	"strconv"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest"
)

// firstOrder gives all order numbers the same length, so that their keys sort numerically.
const firstOrder = 1_000_000_001

var (
	errEmpty   = guest.Error(1, "the cart is empty")
	errSoldOut = guest.Error(2, "sold out")
	errNumber  = guest.Error(3, "a record is not a valid number")
)

func init() {
	guest.Procedure("checkout", checkout, guest.Raw(),
		guest.Keyspaces("carts", "orders", "stock", "sales"), guest.ReadKeyspaces("prices", "discounts"))
}

func checkout(ctx context.Context, tx txn.Tx, _ string) (order []byte, err error) {
	prefix := []byte(string(guest.CallInfo(ctx).Key) + "/")
	span := txn.Prefix(prefix)
	total, empty := int64(0), true
	for line, err := range tx.Scan("carts", span) {
		if err != nil {
			return nil, err
		}
		cost, err := sell(tx, line.Key[len(prefix):], line.Value)
		if err := cmp.Or(err, tx.Delete("carts", line.Key)); err != nil {
			return nil, err
		}
		total, empty = total+cost, false
	}
	if empty {
		return nil, errEmpty
	}
	last := int64(firstOrder - 1)
	span.Reverse, span.Limit = true, 1
	for r, err := range tx.Scan("orders", span) {
		if err != nil {
			return nil, err
		}
		if last, err = number(r.Key[len(prefix):]); err != nil {
			return nil, err
		}
	}
	order = strconv.AppendInt(prefix, last+1, 10)
	return order, tx.Put("orders", order, strconv.AppendInt(nil, total, 10))
}

// sell takes a quantity of a product from the stock, and returns its cost.
func sell(tx txn.Tx, product, wanted []byte) (int64, error) {
	terms, err1 := tx.GetMany(txn.Key{Keyspace: "prices", Key: product}, txn.Key{Keyspace: "discounts", Key: product})
	stock, _, err2 := tx.GetForUpdate("stock", product)
	if err := cmp.Or(err1, err2); err != nil {
		return 0, err
	}
	price, err1 := number(terms[0])
	discount, err2 := number(terms[1])
	quantity, err3 := number(wanted)
	left, err4 := number(stock)
	if err := cmp.Or(err1, err2, err3, err4); err != nil {
		return 0, err
	}
	if left < quantity {
		return 0, errSoldOut
	}
	err := cmp.Or(tx.Put("stock", product, strconv.AppendInt(nil, left-quantity, 10)), tx.Add("sales", product, quantity))
	return quantity * (price - discount), err
}

// number parses an integer from 0 to 2^31-1. A missing record is 0.
func number(value []byte) (int64, error) {
	n, err := strconv.ParseUint(string(value), 10, 31)
	if err != nil && value != nil {
		return 0, errNumber
	}
	return int64(n), nil
}

// main is never called: the host runs init functions only.
func main() {}
