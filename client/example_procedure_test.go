package client_test

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// The same code runs as a procedure on a node, and as a transaction in the client.
func ExampleKeyspace_Home() {
	placeOrder := func(_ context.Context, tx txn.Tx, article string) (string, error) {
		if err := tx.Add("default", []byte("orders"), 1); err != nil {
			return "", err
		}
		number, _, err := tx.Get("default", []byte("orders"))
		if err != nil {
			return "", err
		}
		key := "order/" + string(number)
		return key, tx.Put("default", []byte(key), []byte(article))
	}
	cluster := must(locustest.Start(ctx, locustest.Functions(udf.Procedure("order", placeOrder, udf.Keyspaces("default")))))
	defer cluster.Close()
	db := cluster.DB

	home := db.Keyspace("default").Home([]byte("orders"))
	fmt.Println(client.NewFunc[string, string]("order").Call(ctx, home, "tea"))

	var key string
	_, err := db.Transact(ctx, func(tx *client.Tx) (err error) {
		key, err = placeOrder(ctx, tx.Portable(), "coffee")
		return err
	})
	fmt.Println(key, err)
	// Output:
	// order/1 <nil>
	// order/2 <nil>
}
