// Package doorstest starts the node that all tests of a door share. Only tests import it.
package doorstest

import (
	"context"
	"testing"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
)

// Main runs the tests of a package and returns their exit code, for a TestMain. The node has the example functions and
// those of the package, and a port for Redis's protocol. ready gets the node and a client of it before the first test.
func Main(m *testing.M, ready func(*server.Node, *client.DB), own ...udf.Function) int {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := locustest.Start(ctx, locustest.Functions(append(functions.All(), own...)...),
		locustest.Configure(func(_ int, o *server.Options) { o.RedisListen = "127.0.0.1:0" }))
	if err != nil {
		panic(err)
	}
	defer c.Close()
	ready(c.Nodes[0].Node, c.DB)
	return m.Run()
}
