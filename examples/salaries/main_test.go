//go:build integration

package main

func Example() {
	main()
	// Output:
	// engineering: 95000
	// sales: 66000
	// reading a record is refused: it needs read on prefix "hal" of keyspace "staff"
	// another span is refused: it needs execute of function "mean-salary" on prefix "h" of keyspace "staff"
	// another argument is refused: it needs execute of function "mean-salary" on keyspace "staff"
}
