//go:build integration

package main

func Example() {
	main()
	// Output:
	// the: 100
	// or: 69
	// of: 67
	// and: 46
	// to: 40
	// license: 35
	// work: 34
	// any: 30
	// you: 26
	// for: 24
}
