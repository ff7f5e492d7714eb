// Command seats writes to a table at an address in each way that a Go program can, and prints the errors.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
)

type seat struct {
	Tenant string   `json:"tenant"`
	Seat   string   `json:"seat"`
	Tags   []string `json:"tags"`
}

func main() {
	ctx := context.Background()
	db, err := client.Open(ctx, client.Options{Addrs: os.Args[1:2]})
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	seats, run := table.MustDefine[seat](os.Args[2], []string{"tenant", "seat"}), tabledb.Runner(db)
	fmt.Println(run.Transact(ctx, func(tx txn.Tx) error { return seats.Put(tx, seat{"acme", "A1", []string{"aisle"}}) }))
	fmt.Println(run.Transact(ctx, func(tx txn.Tx) error { return seats.Put(tx, seat{"other", "A1", []string{"aisle"}}) }))
	fmt.Println(run.Transact(ctx, func(tx txn.Tx) error { return seats.Delete(tx, "other", "A1") }))
	fmt.Println(seats.Repair(ctx, run, func(table.Problem) {}))
}
