package client_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
)

// A hold with a name replaces the one that an earlier run of the program has left.
func ExampleDB_Activities() {
	_, db := startNode()
	for range 3 {
		must(db.Snapshot(ctx, client.Hold(time.Hour).Named("nightly").ForBackup()))
	}
	holds := must(db.Activities(ctx, client.ActivityFilter{Kind: client.ActivityHold})).Activities
	fmt.Println(holds[0].What, holds[0].Detail)
	// Output: backup nightly
}

func ExampleDB_EndActivities() {
	_, db := startNode()
	ks := db.Keyspace("default")
	w := must(ks.Watch(ctx, ks.All(), client.Hold(time.Minute)))
	defer w.Close()
	for _, a := range must(db.Activities(ctx, client.ActivityFilter{Kind: client.ActivityWatch})).Activities {
		must(db.EndActivities(ctx, a.ID))
	}
	for _, err := range w.Changes() {
		fmt.Println(errors.As(err, new(*client.EndedError)), w.HoldError())
	}
	// Output: true <nil>
}

// The position of a continuous backup stays in the status until it is removed.
func ExampleDB_AdvanceBackup() {
	_, db := startNode()
	at := must(db.Snapshot(ctx)).Timestamp()
	fmt.Println(db.AdvanceBackup(ctx, client.BackupPosition{Name: "offsite", From: at, Restorable: at}, time.Hour))
	b := must(db.Status(ctx)).Backups[0]
	fmt.Println(b.Name, b.Restorable == at)
	must(db.EndActivities(ctx, b.ID))
	fmt.Println(len(must(db.Status(ctx)).Backups))
	// Output:
	// <nil>
	// offsite true
	// 0
}
