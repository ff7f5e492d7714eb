// Command people is an application with one table. TestReleasedTables (bench/kill) builds it once against the packages of
// release 4295ca58, and once against those of this tree.
//
//	people ADDRESS INDEX,... VERB [ARGUMENT...]
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
)

type address struct {
	City string `json:"city"`
}

type person struct {
	ID     int       `json:"id"`
	Email  string    `json:"email"`
	Home   *address  `json:"home,omitempty"`
	Born   time.Time `json:"born"`
	Height float32   `json:"height"`
	Score  float64   `json:"score"`
	Active bool      `json:"active"`
	Photo  []byte    `json:"photo"`
}

var indexes = []table.Index{
	{Name: "by-email", Fields: []string{"email"}, Unique: true},
	{Name: "by-city", Fields: []string{"home.city"}, Sparse: true},
	{Name: "by-born", Fields: []string{"born", "height", "home.city"}},
	{Name: "by-score", Fields: []string{"active", "score", "photo"}},
}

func main() {
	if err := run(os.Args[1], strings.Split(os.Args[2], ","), os.Args[3], os.Args[4:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(address string, declared []string, verb string, args []string) error {
	ctx := context.Background()
	db, err := client.Open(ctx, client.Options{Addrs: []string{address}, Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer db.Close()
	undeclared := func(x table.Index) bool { return !slices.Contains(declared, x.Name) }
	people, run := table.MustDefine[person]("people", []string{"id"}, slices.DeleteFunc(indexes, undeclared)...), tabledb.Runner(db)
	switch verb {
	case "create":
		return tabledb.Create(ctx, db, people)
	case "put":
		var p person
		if err := json.Unmarshal([]byte(args[0]), &p); err != nil {
			return err
		}
		return run.Transact(ctx, func(tx txn.Tx) error { return people.Put(tx, p) })
	case "add-index":
		return people.AddIndex(ctx, run, args[0])
	case "drop-index":
		return people.DropIndex(ctx, run, args[0])
	case "check":
		return people.Check(ctx, run, func(p table.Problem) { fmt.Println(p) })
	case "list": // prints the next cursor, and the IDs of a page
		return run.View(ctx, func(r txn.Reader) error {
			page, err := people.List(r, table.Query{Index: args[0], From: args[1], Cursor: args[2], Limit: 3})
			fmt.Print(page.Next)
			for _, p := range page.Records {
				fmt.Print(" ", p.ID)
			}
			return err
		})
	}
	return fmt.Errorf("unknown verb %q", verb)
}
