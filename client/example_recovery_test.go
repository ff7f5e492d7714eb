package client_test

import (
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// One of two nodes is gone for good, so no range has a majority.
func ExampleDB_ApplyRecovery() {
	c := must(locustest.Start(ctx, locustest.Nodes(2)))
	defer c.Close()
	db, ks := c.DB, c.DB.Keyspace("default")
	must(ks.Put(ctx, []byte("greeting"), []byte("hello")))
	lost := client.StoreID(c.Nodes[1].StoreID())
	done(c.Nodes[1].Stop(ctx))

	plan := must(db.PlanRecovery(ctx, lost))
	done(db.ApplyRecovery(ctx, plan, nil))
	fmt.Printf("%s\n", must(ks.Get(ctx, []byte("greeting"))).Value)
	// Output: hello
}
