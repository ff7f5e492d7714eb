package client_test

import (
	"context"
	"errors"
	"fmt"
	"time"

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

func ExampleFunc_Send() {
	greet := func(_ context.Context, tx udf.Tx, name string) (any, error) {
		return nil, tx.Put(tx.Call().Key, []byte("welcome, "+name))
	}
	cluster := must(locustest.Start(ctx, locustest.Functions(udf.ReadWrite("greet", greet))))
	defer cluster.Close()
	ks := cluster.DB.Keyspace("default")

	must(cluster.DB.Transact(ctx, func(tx *client.Tx) error {
		tx.Put(ks.Key([]byte("users/ann")), []byte("Ann"))
		client.NewFunc[string, any]("greet").Send(tx, ks.Key([]byte("inbox/ann")), "Ann")
		return nil
	}))

	for { // the call follows the commit
		if item, err := ks.Get(ctx, []byte("inbox/ann")); !errors.Is(err, client.ErrNotFound) {
			fmt.Println(string(item.Value), err)
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	// Output: welcome, Ann <nil>
}
