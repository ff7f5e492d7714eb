// Command shop sells from a stock on three nodes of Locus, and kills one of them in the middle. An order and the stock are in two
// keyspaces and change in one transaction, so they add up at every moment. Half of the customers run that transaction in the
// client, and the others call it as a procedure.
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
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

const (
	inStock   = 100 // of each product, at the beginning
	customers = 8
	attempts  = 40 // orders of each customer: together they want more than there is
)

var products = []string{"mug", "pot", "tea"}

const codeSoldOut = 1

var errSoldOut = udf.Error(codeSoldOut, "sold out")

type request struct{ Customer, Product string }

type shop struct {
	db            *client.DB
	stock, orders *client.Keyspace
}

// takeOne takes one piece of a product from the stock and records who gets it, or does neither. It returns the key of the order,
// which depends on what it has read.
func takeOne(_ context.Context, tx txn.Tx, r request) (string, error) {
	value, _, err := tx.GetForUpdate("stock", []byte(r.Product)) // orders of the same product take turns
	if err != nil {
		return "", err
	}
	left, err := strconv.Atoi(string(value))
	if err != nil {
		return "", err
	}
	if left == 0 {
		return "", errSoldOut // nothing is written
	}
	if err := tx.Put("stock", []byte(r.Product), []byte(strconv.Itoa(left-1))); err != nil {
		return "", err
	}
	key := fmt.Sprintf("%s/%03d", r.Product, inStock-left+1)
	return key, tx.Put("orders", []byte(key), []byte(r.Customer))
}

// The nodes run the procedure, and clients call it through the handle.
var (
	procedure = udf.Procedure("take-one", takeOne, udf.Keyspaces("stock", "orders"))
	handle    = client.NewFunc[request, string]("take-one")
)

// orderInClient runs takeOne in this process, with a round trip for each read and one for the commit.
func (s shop) orderInClient(ctx context.Context, r request) error {
	_, err := s.db.Transact(ctx, func(tx *client.Tx) error {
		_, err := takeOne(ctx, tx.Portable(), r)
		return err
	})
	return err
}

// orderOnNode runs takeOne on the node that leads the product's stock, with one round trip in all.
func (s shop) orderOnNode(ctx context.Context, r request) error {
	_, err := handle.Call(ctx, s.stock.Home([]byte(r.Product)), r)
	if failed, ok := errors.AsType[*client.FunctionError](err); ok && failed.Code == codeSoldOut {
		return errSoldOut
	}
	return err
}

// count returns the pieces in stock and the orders, both as of one moment.
func (s shop) count(ctx context.Context) (left, ordered int) {
	tryout.Must(s.db.View(ctx, func(tx *client.ReadTx) error {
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
		order := s.orderInClient
		if c%2 == 1 {
			order = s.orderOnNode
		}
		go func() {
			for i := range attempts {
				answers <- order(ctx, request{fmt.Sprint("customer-", c), products[(c+i)%len(products)]})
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
	tryout.ServeIfNode(procedure)
	tryout.RunCluster(sell)
}
