package locustest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/health"
	"github.com/locuskv/locus/internal/base/boottime"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/guestcache"
)

// timeout limits a start and each request of Cluster.DB. It is long so that a busy machine does not fail a test.
const timeout = 2 * time.Minute

// Cluster is one or more nodes in this process. Parallel tests may share it, as long as none of them restarts a node.
type Cluster struct {
	// DB is a client that knows all nodes. Close closes it.
	DB *client.DB
	// Nodes lists the nodes in the order in which they joined.
	Nodes []*Node

	cfg          config
	functions    *udf.Registry
	started      int // how many nodes were started, also removed ones
	clientRegion string

	dir       string
	clients   machine.Machine // of DB
	keyspaces atomic.Uint64   // how many keyspaces Keyspace has created

	ownsNetwork bool // the network was created for this cluster, and not for its test

	issuer       issuer // only with Permissions
	nodeFiles    server.TLSFiles
	certificates atomic.Uint64
}

// Node is a member of a Cluster. Its Stop method shuts it down, and Restart brings it back.
type Node struct {
	*server.Node
	// Options are used by the next Restart.
	Options server.Options

	host *simnet.Host // nil in real time
}

// Start starts a cluster and waits until every range has its replicas and a leaseholder. ctx limits only the start. The
// caller must call Close. Start is meant for TestMain and for examples; tests use [New].
func Start(ctx context.Context, options ...Option) (*Cluster, error) {
	cfg := config{nodes: 1}
	for _, option := range options {
		option(&cfg)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c := &Cluster{cfg: cfg, clients: machine.From(ctx)}
	if c.network() == nil && boottime.InFakeTime() {
		c.clients, c.ownsNetwork = simnet.New().Clients(), true
	}
	if err := c.start(machine.With(ctx, c.clients)); err != nil {
		return nil, errors.Join(fmt.Errorf("locustest: %w", err), c.Close())
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context) (err error) {
	cfg := c.cfg
	if cfg.nodes < 1 {
		return fmt.Errorf("a cluster needs at least one node, not %d", cfg.nodes)
	}
	if c.functions, err = udf.NewRegistry(cfg.functions...); err != nil {
		return err
	}
	if c.dir, err = os.MkdirTemp("", "locustest-"); err != nil {
		return err
	}
	var adminFiles client.TLSFiles
	if cfg.permissions {
		if c.nodeFiles, err = c.createCA(); err != nil {
			return err
		}
		if adminFiles, err = c.Certificate(Admin, certificateLifetime); err != nil {
			return err
		}
	}
	for i := range cfg.nodes {
		var at Place
		if len(cfg.places) > 0 {
			at = cfg.places[i%len(cfg.places)]
		}
		if _, err := c.AddNode(ctx, at); err != nil {
			return err
		}
	}
	if c.DB, err = client.Open(ctx, client.Options{Addrs: c.Addrs(), TLSFiles: adminFiles, Timeout: timeout}); err != nil {
		return err
	}
	return c.WaitHealthy(ctx)
}

// newNode chooses the options and the host of a node that is to join the cluster.
func (c *Cluster) newNode(number int) (*Node, error) {
	data := filepath.Join(c.dir, fmt.Sprint(number))
	n := &Node{Options: server.Options{
		Data: data, CompiledDir: os.Getenv(guestcache.Variable), MinFreeBytes: 1, SmallFiles: true, Join: c.Addrs(), Insecure: true,
		Logger: slog.New(slog.DiscardHandler),
	}}
	o := &n.Options
	if network := c.network(); network != nil {
		n.host = network.Host(data)
		o.Listen = network.FreeAddress()
		o.GossipListen = network.FreeAddress()
		o.HTTPListen = network.FreeAddress()
		return n, nil
	}
	// With port 0, the kernel could give the ports of a stopped node to another socket.
	addrs, err := child.FreeAddresses(3)
	if err != nil {
		return nil, err
	}
	o.Listen = addrs[0]
	o.GossipListen = addrs[1]
	o.HTTPListen = addrs[2]
	o.TickInterval, o.HeartbeatInterval = 30*time.Millisecond, 100*time.Millisecond
	return n, nil
}

// Dial opens a connection to any port of a node, from where the cluster's clients are. In fake time, a client that the
// test opens itself needs it as client.Options.Dial, and so do HTTP and Redis clients.
func (c *Cluster) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return c.clients.Dial(ctx, nil, addr)
}

// Addrs returns the gRPC addresses of all nodes, including stopped ones, for client.Options.
func (c *Cluster) Addrs() []string {
	return lists.Map(c.Nodes, (*Node).Addr)
}

// WaitHealthy waits until all nodes are up, and every range has its replicas and a leaseholder. In fake time it
// gives up after ten minutes, because go test's own timeout would take much longer to end the wait.
func (c *Cluster) WaitHealthy(ctx context.Context) error {
	if c.network() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*server.DefaultDeadAfter)
		defer cancel()
	}
	_, err := health.Await(ctx, health.WithHeartbeats(c.DB.Status, c.DB.Nodes), uint64(len(c.Nodes)))
	return err
}

// Close closes the client, stops the nodes and removes their data.
func (c *Cluster) Close() (err error) {
	if c.DB != nil {
		err = c.DB.Close()
	}
	for _, n := range c.Nodes {
		err = errors.Join(err, n.Stop(context.Background()))
	}
	if c.ownsNetwork {
		simnet.Settle()
	}
	return errors.Join(err, os.RemoveAll(c.dir))
}

// Restart stops the node if it is running, and starts it again with the same data and addresses. It must not run
// at the same time as another Restart of the node, or as Cluster.Close.
func (n *Node) Restart(ctx context.Context) error {
	if err := n.Stop(ctx); err != nil {
		return err
	}
	return n.start(ctx)
}

func (n *Node) start(ctx context.Context) error {
	if n.host != nil {
		n.host.Boot()
		ctx = machine.With(ctx, n.host)
	}
	node, err := server.Start(ctx, n.Options)
	if err != nil {
		return err
	}
	n.Node = node
	if n.host != nil {
		n.Options.RedisListen = node.RedisAddr() // so that a restart keeps a port that the network chose
	}
	return nil
}
