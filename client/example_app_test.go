package client_test

import (
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
)

func ExampleDB_App() {
	_, db := startNode()
	type Order struct {
		ID int `json:"id"`
	}
	_, err := client.NewFunc[Order, any]("reserve").Call(ctx, db.App("concerts"), Order{ID: 7})
	if refused, ok := errors.AsType[*client.FunctionError](err); ok {
		fmt.Println(refused.Code, refused.Message, refused.Data)
	} else {
		fmt.Println(err) // "locus deploy" has not run yet
	}
	// Output:
	// locus: function "concerts:reserve" not found
}

func ExampleAppGrant() {
	fmt.Println(client.AppGrant(client.PermissionAdmin, "tickets").Command("team"))
	// Output:
	// locus grant admin --app tickets --to team
}

// The log of an app has the calls of all its functions that have failed or logged something.
func ExampleDB_AppLog() {
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()
	db := cluster.DB
	done(locustest.Deploy(ctx, db, "theater", appguest.Module(`{"functions": [{"name": "reserve"}]}`, "reserve=!1sold out")))
	for seat := range 3 {
		_, _ = client.NewFunc[int, any]("reserve").Call(ctx, db.App("theater"), seat)
	}

	fmt.Println(len(must(db.AppLog(ctx, "theater", nil)).Calls), "calls")
	for _, call := range must(db.AppErrors(ctx, "theater")).Calls {
		fmt.Println("the latest error is in", call.Function)
	}
	// Output:
	// 3 calls
	// the latest error is in theater:reserve
}
