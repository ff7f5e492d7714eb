package cluster

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/parallel"
)

// Options configures the nodes. Without Args, nodes get only the flags that they need.
type Options struct {
	// Binary is the locus binary to run.
	Binary string
	// Args are further arguments of each "locus start".
	Args []string
	// In is the directory in which the cluster's directory is created. Default: the system's directory for temporary
	// files.
	In string
	// Data is the directory with the nodes' data. Default: the cluster's directory, which also has their logs.
	Data string
	// Links puts proxies between the nodes (see Cluster.Links). It requires all addresses of 127.0.0.0/8 to be local,
	// as on Linux.
	Links bool
	// RTT is added to each round trip between nodes, and between clients and nodes. On Linux it implies Links. Other systems
	// lack the addresses for that, so there gossip, for which no request waits, is not delayed.
	RTT time.Duration
	// Name appears in the name of the cluster's directory. Default: "cluster".
	Name string
	// Detached lets the nodes keep running if this process ends without calling Close.
	Detached bool
	// ClockOffset sets the wall clock of one node in three ahead by so much, and that of another behind. Each start of a
	// node gives it the next of these offsets, so clocks also jump. Released binaries do not support it.
	ClockOffset time.Duration
	// Virtual makes each node act as a virtual machine of its own. If Node.Pause stops it for a second or more, its clocks
	// stand still too. Released binaries do not support it.
	Virtual bool
}

// NoSplits returns args followed by the flags that turn automatic splits off, for measurements with a fixed number of ranges.
func NoSplits(args ...string) []string {
	const unlimited = "1000000000000"
	return append(args, "--range-max-bytes", unlimited, "--range-max-requests", unlimited)
}

// Cluster is a set of nodes and the directory with all of their files. Its methods are safe for concurrent use.
type Cluster struct {
	o     Options
	dir   string
	links *Links // nil: none

	mu struct {
		sync.Mutex
		args    []string // additional arguments of each start
		nodes   []*Node
		crashes []string
	}
}

// Make creates a cluster without nodes, in a new directory. The caller must call Close or Remove.
func Make(o Options) (*Cluster, error) {
	dir, err := os.MkdirTemp(o.In, "locus-"+cmp.Or(o.Name, "cluster")+"-")
	if err != nil {
		return nil, fmt.Errorf("cluster: making a directory: %w", err)
	}
	o.Data = cmp.Or(o.Data, dir)
	o.Links = o.Links || o.RTT > 0 && runtime.GOOS == "linux"
	c := &Cluster{o: o, dir: dir}
	c.mu.args = o.Args
	if o.Links || o.RTT > 0 {
		c.links = NewLinks(o.RTT)
	}
	return c, nil
}

// Close kills the running nodes. The directory stays.
func (c *Cluster) Close() error {
	err := KillAll(c.Nodes()...)
	if c.links != nil {
		c.links.Close()
	}
	return err
}

// Remove closes the cluster and removes its directory.
func (c *Cluster) Remove() error {
	if err := c.Close(); err != nil {
		return err
	}
	return os.RemoveAll(c.dir)
}

// Add creates a node without starting it. The first node begins the cluster, and the others join the nodes before them.
func (c *Cluster) Add() (*Node, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name := fmt.Sprintf("node%d", len(c.mu.nodes)+1)
	n := &Node{cluster: c, name: name, dir: filepath.Join(c.o.Data, name), log: filepath.Join(c.dir, name+".log")}
	if err := c.place(n, len(c.mu.nodes)); err != nil {
		return nil, err
	}
	n.starts.Store(int64(len(c.mu.nodes)))
	for _, other := range c.mu.nodes {
		n.join = append(n.join, other.Addr())
	}
	c.mu.nodes = append(c.mu.nodes, n)
	return n, nil
}

// place assigns addresses to a node. With links, these are behind the node's proxy.
func (c *Cluster) place(n *Node, index int) error {
	host := loopback
	if c.o.Links {
		host = hostOf(index)
	}
	var err error
	for _, a := range []struct {
		addr *string
		host string
	}{{&n.listen, host}, {&n.gossip, host}, {&n.http, loopback}} {
		if *a.addr, err = child.FreeAddress(a.host); err != nil {
			return err
		}
	}
	if c.o.Links {
		n.from = host
		n.advertise, err = c.links.add(index, n.listen, n.gossip)
	} else if c.links != nil {
		n.from = host
		n.advertise, err = c.links.Front(n.listen)
	}
	return err
}

// Start adds and starts n nodes, all at once: the nodes that join wait for the first.
func (c *Cluster) Start(ctx context.Context, n int) error {
	nodes := make([]*Node, 0, n)
	for range n {
		node, err := c.Add()
		if err != nil {
			return err
		}
		nodes = append(nodes, node)
	}
	return StartAll(ctx, nodes...)
}

// StartAll starts nodes concurrently and waits until all of them serve.
func StartAll(ctx context.Context, nodes ...*Node) error {
	return each(nodes, func(n *Node) error { return n.Start(ctx) })
}

// StopAll stops nodes in an orderly way, concurrently, and waits until they have ended.
func StopAll(ctx context.Context, nodes ...*Node) error {
	return each(nodes, func(n *Node) error { return n.Stop(ctx) })
}

// KillAll kills nodes concurrently.
func KillAll(nodes ...*Node) error { return each(nodes, (*Node).Kill) }

func each(nodes []*Node, f func(*Node) error) error {
	return parallel.All(len(nodes), func(i int) error { return f(nodes[i]) })
}

// Nodes returns the nodes in the order in which they were added.
func (c *Cluster) Nodes() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]*Node(nil), c.mu.nodes...)
}

// SetArgs replaces Options.Args. It takes effect when a node is started the next time.
func (c *Cluster) SetArgs(args ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.args = args
}

func (c *Cluster) args() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.args
}

// Addrs returns the gRPC addresses of all nodes.
func (c *Cluster) Addrs() []string {
	return lists.Map(c.Nodes(), (*Node).Addr)
}

// Links returns the proxies between the nodes; nil without Options.Links and Options.RTT.
func (c *Cluster) Links() *Links { return c.links }

// RTT returns Options.RTT.
func (c *Cluster) RTT() time.Duration { return c.o.RTT }

// Dir returns the directory with the logs, and by default the data, of all nodes.
func (c *Cluster) Dir() string { return c.dir }

// Crashes describes the nodes that ended unexpectedly.
func (c *Cluster) Crashes() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]string(nil), c.mu.crashes...)
}

// Err returns the Crashes as an error, or nil if there were none.
func (c *Cluster) Err() error {
	if crashes := c.Crashes(); len(crashes) > 0 {
		return fmt.Errorf("nodes crashed: %s", strings.Join(crashes, "; "))
	}
	return nil
}

func (c *Cluster) crashed(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.crashes = append(c.mu.crashes, what)
}

// Command runs a locus command against the cluster and returns its output.
func (c *Cluster) Command(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, c.o.Binary, args...)
	cmd.Env = append(Environment(), "LOCUS_ADDR="+strings.Join(c.Addrs(), ","))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("cluster: locus %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return out, nil
}
