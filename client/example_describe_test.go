package client_test

import "fmt"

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
