package client_test

import (
	"fmt"
	"time"
)

// After all nodes run a new release, its latest cluster version begins. Here there is none that is later.
func ExampleDB_FinishUpgrade() {
	_, db := startNode()
	done(db.FinishUpgrade(ctx))
	upgrade := must(db.Status(ctx)).Upgrade
	fmt.Println(upgrade.Next, upgrade.Preparing, len(upgrade.Awaited))
	// Output: 0 false 0
}

func ExampleDB_SetRetention() {
	_, db := startNode()
	done(db.SetRetention(ctx, 2*time.Hour))
	fmt.Println(must(db.Status(ctx)).Retention)
	// Output: 2h0m0s
}
