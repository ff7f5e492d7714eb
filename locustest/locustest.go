// Package locustest runs Locus inside a test process, as net/http/httptest does for HTTP servers.
//
//	db := locustest.New(t).DB                    // one node
//	c := locustest.New(t, locustest.Nodes(3))    // a cluster that survives the loss of a node
//
// The nodes are real: they replicate with Raft, store their data in a temporary directory, and listen on loopback ports
// without TLS, unless the option [Permissions] is given. They differ from the defaults of package server only in that
// they tick and send heartbeats more often, discard their log, use small files, and do not insist on free disk space.
//
// Tests that do not stop nodes can share a cluster: call [Start] in TestMain, and give each test its own keyspace with
// [Cluster.Keyspace]. To kill real processes, use package bench/cluster instead.
//
// # Fake time
//
// A cluster that is started in a [testing/synctest] bubble runs on a network in memory, with production's timeouts. Time
// passes only while all goroutines wait, so a minute takes a fraction of a second, and a busy machine causes no timeout.
//
//	synctest.Test(t, func(t *testing.T) {
//		c := locustest.New(t, locustest.Nodes(3))
//		c.Partition(c.Nodes[0])
//		time.Sleep(time.Minute)
//		c.Heal()
//	})
//
// Only such a cluster has [Link], [Cluster.Partition], [Node.Crash] and [Node.SetClockOffset]. Clients other than
// Cluster.DB reach it through [Cluster.Dial]. Computing takes no fake time, so the time limits of functions do not end a
// loop there. The clock stands still while a goroutine of the bubble waits for a real socket, a process or a sync.Mutex.
// Nodes and clients keep ticking and redialing, so stop the former and close the latter to let days pass.
package locustest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/wasm"
)

// Option configures a cluster.
type Option func(*config)

type config struct {
	nodes       int
	places      []Place
	regionDelay time.Duration
	permissions bool
	functions   []udf.Function
	configure   []func(node int, o *server.Options)
}

// Nodes sets the number of nodes. The default is 1.
func Nodes(n int) Option { return func(c *config) { c.nodes = n } }

// Functions registers native functions on every node.
func Functions(functions ...udf.Function) Option {
	return func(c *config) { c.functions = append(c.functions, functions...) }
}

// Configure calls change with the options of each node before its first start. Nodes are numbered from 0.
func Configure(change func(node int, o *server.Options)) Option {
	return func(c *config) { c.configure = append(c.configure, change) }
}

// New is [Start] for a test: it fails the test if the cluster does not start, and closes the cluster when the test ends.
func New(t testing.TB, options ...Option) *Cluster {
	t.Helper()
	c, err := Start(simnet.Context(t), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("locustest: close the cluster: %v", err)
		}
	})
	return c
}

// Deploy deploys the module of an app, as "locus deploy" does. It takes any client, such as [Cluster.DB].
func Deploy(ctx context.Context, db *client.DB, app string, module []byte) error {
	definition, err := wasm.Definition(ctx, module)
	if err == nil {
		_, err = appclient.Deploy(ctx, db, app, appclient.Module{Code: module, Definition: definition}, appclient.Options{})
	}
	return err
}

// Keyspace creates an empty keyspace with a unique name, split into ranges at the given keys. The keyspace exists until
// the cluster is closed.
func (c *Cluster) Keyspace(t testing.TB, splitAt ...string) *client.Keyspace {
	t.Helper()
	var o client.KeyspaceOptions
	for _, key := range splitAt {
		o.SplitAt = append(o.SplitAt, []byte(key))
	}
	name := fmt.Sprint("test", c.keyspaces.Add(1))
	if err := c.DB.CreateKeyspace(t.Context(), name, o); err != nil {
		t.Fatalf("locustest: create a keyspace: %v", err)
	}
	return c.DB.Keyspace(name)
}
