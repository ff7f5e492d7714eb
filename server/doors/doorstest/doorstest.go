// Package doorstest starts nodes and clients for the tests of the doors. Only tests import it.
package doorstest

import (
	"testing"

	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
)

// Start starts a node that has the example functions and the given ones, and a port for Redis's protocol.
func Start(t testing.TB, own ...udf.Function) *locustest.Cluster {
	t.Helper()
	return locustest.New(t, locustest.Functions(append(functions.All(), own...)...),
		locustest.Configure(func(_ int, o *server.Options) { o.RedisListen = "127.0.0.1:0" }))
}
