// Command shop sells from a stock on three nodes of Locus, and kills one of them in the middle. An order and the stock are in two
// keyspaces and change in one transaction, so they add up at every moment.
//
//	go run ./examples/shop
package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/internal/tryout"
)

const (
	inStock   = 100 // of each product, at the beginning
	customers = 8
	attempts  = 40 // orders of each customer: together they want more than there is
)

var products = []string{"mug", "pot", "tea"}

var errSoldOut = errors.New("sold out")

type shop struct {
	db            *client.DB
	stock, orders *client.Keyspace
}

// order takes one piece of a product from the stock and records who gets it, or does neither.
func (s shop) order(ctx context.Context, product, id string) error {
	_, err := s.db.Transact(ctx, func(tx *client.Tx) error { // runs again if another order has changed the stock meanwhile
		stock := s.stock.Key([]byte(product))
		item, err := tx.Get(stock)
		if err != nil {
			return err
		}
		left, err := strconv.Atoi(string(item.Value))
		if err != nil {
			return err
		}
		if left == 0 {
			return errSoldOut // nothing is written
		}
		tx.Put(stock, []byte(strconv.Itoa(left-1))) // the busiest key comes first, because its range needs no lock
		tx.Put(s.orders.Key([]byte(id)), []byte(product), client.IfAbsent())
		return nil
	})
	return err
}

// count returns the pieces in stock and the orders, both as of one moment.
func (s shop) count(ctx context.Context) (left, ordered int) {
	tryout.Must(s.db.Transact(ctx, func(tx *client.Tx) error {
		left, ordered = 0, 0
		for item, err := range tx.Scan(s.stock.All()) {
			if err != nil {
				return err
			}
			left += tryout.Must(strconv.Atoi(string(item.Value)))
		}
		for _, err := range tx.Scan(s.orders.All()) {
			if err != nil {
				return err
			}
			ordered++
		}
		return nil
	}))
	return left, ordered
}

func sell(ctx context.Context, db *client.DB, cluster *tryout.Cluster) {
	s := shop{db, tryout.Keyspace(ctx, db, "stock", client.KeyspaceOptions{}), tryout.Keyspace(ctx, db, "orders", client.KeyspaceOptions{})}
	for _, product := range products {
		tryout.Must(s.stock.Put(ctx, []byte(product), []byte(strconv.Itoa(inStock))))
	}
	cluster.AwaitReplicas(ctx)
	fmt.Printf("%d in stock, and %d customers order %d\n", inStock*len(products), customers, customers*attempts)

	answers := make(chan error)
	for c := range customers {
		go func() {
			for i := range attempts {
				answers <- s.order(ctx, products[(c+i)%len(products)], fmt.Sprintf("customer-%d/%d", c, i))
			}
		}()
	}
	confirmed := 0
	for i := range customers * attempts {
		if err := <-answers; !errors.Is(err, errSoldOut) {
			confirmed = tryout.Must(confirmed+1, err)
		}
		if i == customers*attempts/2 { // the orders of other customers are under way
			cluster.KillLeaseholder(ctx, s.stock)
			left, ordered := s.count(ctx)
			fmt.Printf("killed the node that leads the stock; stock plus orders: %d\n", left+ordered)
		}
	}
	left, ordered := s.count(ctx)
	fmt.Printf("%d orders were confirmed, and %d refused as sold out\n", confirmed, customers*attempts-confirmed)
	fmt.Printf("%d in stock + %d ordered = %d\n", left, ordered, left+ordered)
}

func main() {
	tryout.ServeIfNode()
	tryout.RunCluster(sell)
}
