package table_test

import (
	"context"
	"fmt"
	"log"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/tuple"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

type Order struct {
	ID       int    `json:"id"`
	Invoice  string `json:"invoice"`
	Customer string `json:"customer"`
	Total    int    `json:"total"`
}

func Example() {
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()
	db := cluster.DB
	orders := table.MustDefine[Order]("orders", []string{"id"},
		table.Index{Name: "by-invoice", Fields: []string{"invoice"}, Unique: true},
		table.Index{Name: "by-customer", Fields: []string{"customer", "total"}})
	check(tabledb.Create(ctx, db, orders))

	for _, o := range []Order{{1, "A-1", "ann", 30}, {2, "A-2", "bob", 5}, {3, "A-3", "ann", 8}, {4, "A-4", "ann", 120},
		{5, "A-5", "ann", 45}, {6, "A-1", "bob", 9}} {
		if _, err := db.Transact(ctx, func(tx *client.Tx) error { return orders.Insert(tx.Portable(), o) }); err != nil {
			fmt.Println(err)
		}
	}

	fmt.Println(must(tabledb.Get(ctx, db, orders, 3)))
	fmt.Println(must(tabledb.GetBy(ctx, db, orders, "by-invoice", "A-2")))

	// Ann's orders of 10 or more, largest first, in pages of two.
	q := table.Query{Index: "by-customer", Equal: []any{"ann"}, From: 10, Reverse: true, Limit: 2}
	for more := true; more; more = q.Cursor != "" {
		page := must(tabledb.List(ctx, db, orders, q))
		fmt.Println(page.Records)
		q.Cursor = page.Next
	}
	// Output:
	// table: duplicate ("A-1") in the unique index "by-invoice" of orders: records (1) and (6)
	// {3 A-3 ann 8}
	// {2 A-2 bob 5}
	// [{4 A-4 ann 120} {5 A-5 ann 45}]
	// [{1 A-1 ann 30}]
}

// The records of a tenant stay together, so each of these inserts is one command.
func Example_partitions() {
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()
	orders := table.MustDefine[Order]("shop:orders", []string{"customer", "id"},
		table.Index{Name: "by-invoice", Fields: []string{"customer", "invoice"}, Unique: true})
	check(tabledb.Create(ctx, cluster.DB, orders))

	for _, o := range []Order{{1, "A-1", "ann", 30}, {1, "A-1", "bob", 5}, {2, "A-1", "ann", 8}} {
		fmt.Println(tabledb.Insert(ctx, cluster.DB, orders, o))
	}
	// Output:
	// <nil>
	// <nil>
	// table: duplicate ("ann", "A-1") in the unique index "by-invoice" of shop:orders: records ("ann", 1) and ("ann", 2)
}

// A new version of a program adds an index. The old version goes on writing, and maintains that index too.
func ExampleTable_AddIndex() {
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()
	db := cluster.DB
	v1 := table.MustDefine[Order]("sales", []string{"id"})
	check(tabledb.Create(ctx, db, v1))
	must(db.Transact(ctx, func(tx *client.Tx) error { return v1.Put(tx.Portable(), Order{ID: 1, Total: 30}) }))

	v2 := table.MustDefine[Order]("sales", []string{"id"}, table.Index{Name: "by-total", Fields: []string{"total"}})
	check(v2.AddIndex(ctx, tabledb.Runner(db), "by-total"))
	must(db.Transact(ctx, func(tx *client.Tx) error { return v1.Put(tx.Portable(), Order{ID: 2, Total: 25}) }))

	must(db.View(ctx, func(tx *client.ReadTx) error {
		for o, err := range v2.Scan(tx.Portable(), table.Query{Index: "by-total", After: 20}) {
			if err != nil {
				return err
			}
			fmt.Println(o.ID, o.Total)
		}
		return nil
	}))
	// Output:
	// 2 25
	// 1 30
}

// An unprotected table accepts a put that bypasses it, which leaves its index incomplete.
func ExampleTable_Repair() {
	cluster := must(locustest.Start(ctx))
	defer cluster.Close()
	db := cluster.DB
	refunds := table.MustDefine[Order]("refunds", []string{"id"}, table.Index{Name: "by-total", Fields: []string{"total"}})
	for _, name := range refunds.Keyspaces() {
		check(db.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
	}
	check(tabledb.Runner(db).Transact(ctx, refunds.Create))
	must(db.Keyspace("refunds").Put(ctx, tuple.MustPack(7), []byte(`{"id":7,"total":12}`)))

	check(refunds.Repair(ctx, tabledb.Runner(db), func(p table.Problem) { fmt.Println("repaired:", p) }))
	check(refunds.Check(ctx, tabledb.Runner(db), func(p table.Problem) { fmt.Println("left:", p) }))
	// Output:
	// repaired: missing entry at (7) in the index "by-total"
}
