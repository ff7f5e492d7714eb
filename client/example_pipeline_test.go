package client_test

import (
	"fmt"

	"github.com/locuskv/locus/client"
)

// airports creates a small keyspace to join with.
func airports(name string) *client.Keyspace {
	_, ks := newKeyspace(name, client.KeyspaceOptions{})
	must(ks.Put(ctx, []byte("JFK"), []byte(`{"city":"New York"}`)))
	must(ks.Put(ctx, []byte("LAX"), []byte(`{"city":"Los Angeles"}`)))
	return ks
}

// Rows may be any number. The nodes order them, on their disks if need be.
func ExampleDB_QueryRows() {
	db, ks := bookings("rows")
	for row, err := range db.QueryRows(ctx, ks.All(), client.Query{Where: "delay > 0", Select: []string{"key", "delay"}, By: "to asc, delay desc"}) {
		fmt.Println(row, err)
	}
	// Output:
	// [LAX/2001-01-01/0001 20] <nil>
	// [DEN/2001-01-01/0001 5] <nil>
	// [DEN/2001-01-02/0001 40] <nil>
}

func ExampleJoin() {
	db, ks := bookings("joined")
	q := client.Query{
		Joins:   []client.Join{{Span: airports("joined-airports").All(), As: "a", On: "to == a.key", Left: true}},
		GroupBy: []string{"a.city"},
	}
	for row, err := range db.QueryRows(ctx, ks.All(), q) {
		fmt.Println(row, err)
	}
	// Output:
	// [<nil> 2] <nil>
	// [Los Angeles 2] <nil>
	// [New York 2] <nil>
}

func ExampleOnSummary() {
	db, ks := bookings("summary")
	before := func(r *client.QueryResult) { fmt.Println(r.Columns[0].Name) }
	after := func(r *client.QueryResult) { fmt.Println(r.Records, r.Missing) }
	for row, err := range db.QueryRows(ctx, ks.All(), client.Query{Aggregates: []string{"max(dealy)"}}, client.OnSummary(before, after)) {
		fmt.Println(row, err)
	}
	// Output:
	// max(dealy)
	// [<nil>] <nil>
	// 6 [{dealy delay}]
}

// The rows of a query become records, which the next query can read.
func ExampleDB_QueryInto() {
	db, ks := bookings("into")
	_, reports := newKeyspace("reports", client.KeyspaceOptions{})
	q := client.Query{
		Joins:   []client.Join{{Span: airports("into-airports").All(), As: "a", On: "to == a.key"}},
		GroupBy: []string{"a.city as city"}, Aggregates: []string{"mean(delay) as late"},
	}
	job := must(db.QueryInto(ctx, ks.All(), q, reports, "city/{city}"))
	done(job.Wait(ctx))
	for item, err := range reports.Scan(ctx, reports.All()) {
		fmt.Println(string(item.Key), string(item.Value), err)
	}
	// Output:
	// city/Los Angeles {"city":"Los Angeles","late":18.5} <nil>
	// city/New York {"city":"New York","late":5.0} <nil>
}

func ExampleDB_Select_warnings() {
	db, ks := bookings("select-warnings")
	warn := client.OnSummary(nil, func(r *client.QueryResult) { fmt.Println(r.Missing) })
	for row, err := range db.Select(ctx, ks.All(), client.Query{Where: "dealy > 15"}, warn) {
		fmt.Println(row, err)
	}
	// Output: [{dealy delay}]
}
