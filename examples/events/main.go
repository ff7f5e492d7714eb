// Command events runs a small shop on a node of Locus in this process:
//
//	orders --trigger--> stock (per product) --+
//	       --window---> sales (per product ---+--> a watcher prints both
//	                    and 2 seconds)
//
// The program only puts orders. The cluster does the rest, exactly once for each order, also if nodes fail.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf"
)

type order struct {
	Product string `json:"product"`
	Count   int    `json:"count"`
}

// ordered is the trigger's function. It runs where the order is. The product's stock may be on another node, so it sends a call
// there.
func ordered(_ context.Context, tx udf.Tx, c udf.Change) (any, error) {
	if c.Deleted {
		return nil, nil
	}
	var o order
	if err := json.Unmarshal(c.Value, &o); err != nil {
		return nil, err // after three attempts the order becomes a dead task, and the trigger goes on
	}
	return nil, udf.Send(tx, "stock", []byte(o.Product), "take", o.Count)
}

// take lowers the stock of the product that it is called on.
func take(_ context.Context, tx udf.Tx, count int) (int, error) {
	value, _, err := tx.Get(tx.Call().Key)
	if err != nil {
		return 0, err
	}
	left, err := strconv.Atoi(string(value))
	if err != nil {
		return 0, fmt.Errorf("there is no stock of %s", tx.Call().Key)
	}
	return left - count, tx.Put(tx.Call().Key, []byte(strconv.Itoa(left-count)))
}

func main() {
	size := flag.Duration("window", 2*time.Second, "length of the windows of sales; a real shop would take 1m")
	flag.Parse()
	run(os.Stdout, *size)
}

func run(out io.Writer, window time.Duration) {
	ctx := context.Background()
	node := must(locustest.Start(ctx, locustest.Functions(udf.ReadWrite("ordered", ordered), udf.ReadWrite("take", take))))
	defer node.Close()
	db := node.DB

	keyspace := func(name string) *client.Keyspace {
		return must(db.Keyspace(name), db.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
	}
	orders, stock, sales := keyspace("orders"), keyspace("stock"), keyspace("sales")
	must(stock.Put(ctx, []byte("tea"), []byte("100")))
	must(stock.Put(ctx, []byte("mug"), []byte("100")))

	// These two are jobs of the cluster. They go on without this program, and creating them again changes nothing.
	must(db.CreateTrigger(ctx, "keep-stock", client.Trigger{On: orders.All(), Run: "ordered"}))
	must(db.CreateWindow(ctx, "count-sales", client.Window{
		On: orders.All(), Into: sales, Size: window,
		Query: client.Query{GroupBy: []string{"product"}, Aggregates: []string{"sum(count) as sold"}},
	}))

	// Each watcher prints changes until it has seen the effects of all orders.
	const products, rounds, sold = 2, 4, 1 + 2 + 3 + 4
	var watchers sync.WaitGroup
	defer watchers.Wait()
	watch := func(ks *client.Keyspace, enough func(client.Change) bool) {
		w := must(ks.Watch(ctx, ks.All()))
		watchers.Go(func() {
			defer w.Close()
			for c, err := range w.Changes() {
				fmt.Fprintf(out, "%s  %s = %s\n", ks.Name(), must(c, err).Key, c.Value)
				if enough(c) {
					return
				}
			}
		})
	}
	finished, counted := 0, 0
	watch(stock, func(c client.Change) bool {
		if string(c.Value) == strconv.Itoa(100-sold) {
			finished++
		}
		return finished == products
	})
	watch(sales, func(c client.Change) bool {
		var result struct{ Sold int }
		counted += must(&result, json.Unmarshal(c.Value, &result)).Sold
		return counted == products*sold
	})

	for count := 1; count <= rounds; count++ {
		for _, product := range []string{"tea", "mug"} {
			key, value := fmt.Appendf(nil, "%d-%s", count, product), must(json.Marshal(order{product, count}))
			fmt.Fprintf(out, "order  %s = %s\n", key, value)
			must(orders.Put(ctx, key, value))
		}
		time.Sleep(window / 2) // so that the orders fall into several windows
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // deferred calls still run, so the node stops and its directory is removed
	}
	return v
}
