package client_test

import (
	"fmt"

	"github.com/locuskv/locus/client"
)

// A deployment can call Init every time it runs. This node already has a cluster, so nothing is created.
func ExampleInit() {
	addr, _ := startNode()
	_, created, err := client.Init(ctx, client.Options{Addrs: []string{addr}})
	fmt.Println(created, err)
	// Output: false <nil>
}
