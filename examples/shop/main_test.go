//go:build integration

package main

import (
	"testing"

	"github.com/locuskv/locus/examples/internal/tryout"
)

func TestMain(m *testing.M) {
	tryout.ServeIfNode(procedure)
	m.Run()
}

func Example() {
	main()
	// Output:
	// 300 in stock, and 8 customers order 320
	// killed the node that leads the stock; stock plus orders: 300
	// 300 orders were confirmed, and 20 refused as sold out
	// 0 in stock + 300 ordered = 300
}
