//go:build integration

package main

func Example() {
	main()
	// Output: 25
}
