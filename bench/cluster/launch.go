package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
)

// healthTimeout limits the wait for replicas and leaseholders. It takes far less, even on a busy machine.
const healthTimeout = 3 * time.Minute

// Connected is a running cluster together with a client.
type Connected struct {
	*Cluster
	DB *client.DB
	// Version is the version that the cluster reports.
	Version string
}

// Launch starts a cluster of n nodes and connects to it. The caller must call Remove, unless Launch fails.
func Launch(ctx context.Context, o Options, n int, requestTimeout time.Duration) (c *Connected, err error) {
	c = &Connected{}
	if c.Cluster, err = Make(o); err != nil {
		return nil, err
	}
	if err = c.Start(ctx, n); err == nil {
		err = c.Connect(ctx, requestTimeout)
	}
	if err != nil {
		return nil, errors.Join(err, c.Remove())
	}
	return c, nil
}

// Connect opens DB, and waits until all nodes are live and every range has its replicas and a leaseholder.
// REQUIRES: DB is nil or closed.
func (c *Connected) Connect(ctx context.Context, requestTimeout time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	if c.DB, err = client.Open(ctx, client.Options{Addrs: c.Addrs(), Timeout: requestTimeout}); err != nil {
		return err
	}
	status, err := health.Await(ctx, c.DB.Status, uint64(len(c.Nodes())))
	c.Version = status.Version
	return err
}

// Remove closes the client and removes the cluster. It also reports the nodes that have crashed.
func (c *Connected) Remove() (err error) {
	if c.DB != nil {
		err = c.DB.Close()
	}
	return errors.Join(err, c.Err(), c.Cluster.Remove())
}
