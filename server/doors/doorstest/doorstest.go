// Package doorstest starts nodes and clients for the tests of the doors. Only tests import it.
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

// Start starts a node that has the example functions and the given ones, and a port for Redis's protocol.
func Start(t testing.TB, own ...udf.Function) *locustest.Cluster {
	t.Helper()
	return locustest.New(t, options(own)...)
}

// Main runs the tests of a package and returns their exit code, for a TestMain. The tests share one node like that of
// Start. ready gets the node and a client of it before the first test.
func Main(m *testing.M, ready func(*server.Node, *client.DB), own ...udf.Function) int {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := locustest.Start(ctx, options(own)...)
	if err != nil {
		panic(err)
	}
	defer c.Close()
	ready(c.Nodes[0].Node, c.DB)
	return m.Run()
}

func options(own []udf.Function) []locustest.Option {
	return []locustest.Option{
		locustest.Functions(append(functions.All(), own...)...),
		locustest.Configure(func(_ int, o *server.Options) { o.RedisListen = "127.0.0.1:0" }),
	}
}
