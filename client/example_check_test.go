package client_test

import (
	"fmt"

	"github.com/locuskv/locus/client"
)

// CheckRange compares the replicas of a range. This cluster has a single node, so there is nothing to compare.
func ExampleDB_CheckRange() {
	db, ks := newKeyspace("checked", client.KeyspaceOptions{})
	for _, r := range must(ks.Ranges(ctx)) {
		switch check := must(db.CheckRange(ctx, r.ID)); check.Result {
		case client.CheckEqual:
			fmt.Println("all voters agree as of", check.Timestamp)
		case client.CheckUnchecked:
			fmt.Println("unchecked:", check.Reason)
		case client.CheckDamaged, client.CheckUnclear:
			for _, replica := range check.Replicas {
				fmt.Printf("s%d has %d records; damaged: %v\n", replica.Store, replica.Records, replica.Damaged)
			}
			fmt.Printf("see %s on the node of s%d\n", check.File, check.Store)
		}
	}
	// Output: unchecked: the range has only one voter
}

// RepairRange allows the repairs that the cluster does not begin by itself.
func ExampleDB_RepairRange() {
	_, db := startNode()
	damage := must(db.Status(ctx)).Damage
	for _, d := range damage {
		if !d.Repairing {
			fmt.Println("replacing the replicas on", must(db.RepairRange(ctx, d.Range)))
		}
	}
	fmt.Println(len(damage), "damaged replicas")
	// Output: 0 damaged replicas
}

func ExampleNodeChecks() {
	_, db := startNode()
	for _, n := range must(db.Nodes(ctx)) {
		if n.Checks != nil {
			fmt.Println(len(n.Checks.Damaged), "damaged,", len(n.Checks.Unclear), "unclear")
		}
	}
	// Output: 0 damaged, 0 unclear
}
