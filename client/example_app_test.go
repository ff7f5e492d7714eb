package client_test

import (
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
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
