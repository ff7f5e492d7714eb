package client_test

import (
	"errors"
	"fmt"

	"github.com/locuskv/locus/client"
)

// bookings creates a keyspace with a few flights in three ranges.
func bookings(name string) (*client.DB, *client.Keyspace) {
	db, ks := newKeyspace(name, client.KeyspaceOptions{SplitAt: [][]byte{[]byte("JFK"), []byte("LAX/2001-01-02")}})
	for key, value := range map[string]string{
		"DEN/2001-01-01/0001": `{"delay":5,"to":"JFK"}`,
		"DEN/2001-01-02/0001": `{"delay":40,"to":"LAX"}`,
		"JFK/2001-01-01/0001": `{"delay":-3,"to":"LAX"}`,
		"LAX/2001-01-01/0001": `{"delay":20,"to":"DEN"}`,
		"LAX/2001-01-02/0001": `{"to":"DEN"}`,
		"LAX/2001-01-03/0001": `{"delay":"late","to":"JFK"}`,
	} {
		must(ks.Put(ctx, []byte(key), []byte(value)))
	}
	return db, ks
}

// A parameter is one constant, so a user's text needs no quoting.
func ExampleParams() {
	db, ks := bookings("params")
	q := client.Query{Where: "to in $airports", Aggregates: []string{"sum(delay > $late ? 1 : 0)"}}
	for _, late := range []int{0, 15} {
		q.Params = client.Params{"airports": []string{"JFK", "LAX", "O'Hare"}, "late": late}
		fmt.Println(must(db.Query(ctx, ks.All(), q)).Rows)
	}
	// Output:
	// [[2]]
	// [[1]]
}

// Watches, triggers and jobs take a condition whose parameters are bound.
func ExampleParams_Bind() {
	fmt.Println(client.Params{"name": `Ann "Red" Lee`}.Bind("owner == $name"))
	// Output: owner == "Ann \"Red\" Lee" <nil>
}

func ExampleParams_UnmarshalJSON() {
	var params client.Params
	fmt.Println(params.UnmarshalJSON([]byte(`{"ids": [9007199254740993]}`)))
	fmt.Println(params.Bind("id in $ids"))
	// Output:
	// <nil>
	// id in [9007199254740993] <nil>
}

// The nodes filter, group and aggregate the records. Only the groups travel over the network.
func ExampleDB_Query() {
	db, ks := bookings("query")
	r := must(db.Query(ctx, ks.All(), client.Query{
		Key:        "origin/date/seq",
		GroupBy:    []string{"origin"},
		Aggregates: []string{"count()", "mean(delay)", "p95(delay)", "distinct(to)"},
	}))
	for _, c := range r.Columns {
		fmt.Printf("%s ±%.2g%% ±%.2g%%\n", c.Name, 100*c.RelativeError, 100*c.StandardError)
	}
	for _, row := range r.Rows {
		fmt.Println(row...)
	}
	fmt.Println(r.Records, r.Skipped)

	_, err := db.Query(ctx, ks.All(), client.Query{Where: "delay > 'late' + 1"})
	var wrong *client.InvalidArgumentError
	fmt.Println(errors.As(err, &wrong), err)
	// Output:
	// origin ±0% ±0%
	// count() ±0% ±0%
	// mean(delay) ±0% ±0%
	// p95(delay) ±1% ±0%
	// distinct(to) ±0% ±0.81%
	// DEN 2 22.5 40 2
	// JFK 1 -3 -3 1
	// LAX 3 20 20 2
	// 6 [{delay 1 delay is a string, for example "late" (key LAX/2001-01-03/0001)}]
	// true locus: where: expression "delay > 'late' + 1", column 9: + takes a number, and this is a string
}

// Without GroupBy the result has one row. With Top the rows are sorted by a column.
func ExampleDB_Query_top() {
	db, ks := bookings("query-top")
	r := must(db.Query(ctx, ks.All(), client.Query{
		GroupBy: []string{"to"}, Aggregates: []string{"count() as flights", "max(delay)"}, Top: 2, By: "max(delay)",
		Where: "delay != null",
	}))
	for _, row := range r.Rows {
		fmt.Println(row...)
	}
	fmt.Println(r.Groups, "groups")
	// Output:
	// JFK 2 late
	// LAX 2 40
	// 3 groups
}

// topk returns the most frequent values, and by how much their counts may be too small. With few different values the
// counts are exact.
func ExampleDB_Query_topK() {
	db, ks := bookings("query-topk")
	r := must(db.Query(ctx, ks.All(), client.Query{Aggregates: []string{"topk(to, 2)", "topk(key[1], 1)"}}))
	for i, c := range r.Columns {
		top := r.Rows[0][i].(client.TopValues)
		fmt.Println(c.Name, top.Values, top.Error, c.CountError)
	}
	_, err := db.Query(ctx, ks.All(), client.Query{Aggregates: []string{"topk(to, 1000)"}})
	var limit *client.LimitError
	fmt.Println(errors.As(err, &limit), err)
	// Output:
	// topk(to, 2) [{DEN 2} {JFK 2}] 0 0.001
	// topk(key[1], 1) [{2001-01-01 3}] 0 0.001
	// true locus: k of aggregate "topk(to, 1000)" is 1000, more than the limit of 100
}

// Select yields one row per record, here in the order of the keys.
func ExampleDB_Select() {
	db, ks := bookings("select")
	q := client.Query{Where: "delay > 0", Select: []string{"key[0]", "key[1]", "delay * 60"}}
	for row, err := range db.Select(ctx, ks.All(), q, client.KeyOrder()) {
		fmt.Println(row, err)
	}
	// Output:
	// [DEN 2001-01-01 300] <nil>
	// [DEN 2001-01-02 2400] <nil>
	// [LAX 2001-01-01 1200] <nil>
}

// Describe shows which fields the records of a keyspace have, under the names that queries use.
func ExampleKeyspace_Describe() {
	_, ks := bookings("describe")
	d := must(ks.Describe(ctx))
	fmt.Println(d.Records, "records in", d.Ranges, "ranges, all looked at:", d.Complete)
	for _, f := range d.Fields {
		fmt.Println(f.Name, f.Records, f.Types, f.Least, f.Greatest)
	}
	// Output:
	// 6 records in 3 ranges, all looked at: true
	// key[0] 6 [{text 6}] DEN LAX
	// key[1] 6 [{text 6}] 2001-01-01 2001-01-03
	// key[2] 6 [{text 6}] 0001 0001
	// delay 5 [{integer 4} {text 1}] -3 late
	// to 6 [{text 6}] DEN LAX
}

func ExampleKeyspace_DescribeIn() {
	_, ks := bookings("describe-in")
	d := must(ks.DescribeIn(ctx, ks.Prefix([]byte("LAX/"))))
	fmt.Println(d.Fields[0].Name, d.Fields[0].Least, d.Fields[0].Greatest)
	// Output:
	// key[0] LAX LAX
}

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
