package check

import (
	"context"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
)

// target is the cluster that a load runs on.
type target struct {
	// cluster has the processes of the nodes. It is nil for an existing cluster, whose nodes have no native functions
	// for the check, and which the check must not disturb.
	cluster *cluster.Cluster
	options client.Options // of the clients of an existing cluster
	http    []string       // Options.HTTP
	rtt     time.Duration  // Options.RTT
	scratch scratch
	dir     string // for the files that describe a violation
}

func ownTarget(c *cluster.Cluster) target { return target{cluster: c, rtt: c.RTT(), dir: c.Dir()} }

// existing says whether the cluster belongs to the user.
func (t target) existing() bool { return t.cluster == nil }

// clientOptions returns the addresses and credentials of the cluster.
func (t target) clientOptions() client.Options {
	if t.existing() {
		return t.options
	}
	return client.Options{Addrs: t.cluster.Addrs()}
}

// open returns a client whose operations may take as long as any recovery. attempt is the timeout of one attempt; 0 is
// the default.
func (t target) open(ctx context.Context, attempt time.Duration) (conn, error) {
	o := t.clientOptions()
	o.Timeout = opTimeout
	o.Retry.Attempt = attempt
	db, err := client.Open(ctx, o)
	return conn{db, t.scratch}, err
}

// conn is a client that translates the names of keyspaces with scratch.name. Code that uses the embedded DB directly,
// or passes it on, must translate names itself.
type conn struct {
	*client.DB
	scratch
}

func (c conn) Keyspace(name string) *client.Keyspace { return c.DB.Keyspace(c.name(name)) }

func (c conn) CreateKeyspace(ctx context.Context, name string, o client.KeyspaceOptions) error {
	return c.DB.CreateKeyspace(ctx, c.name(name), o)
}
