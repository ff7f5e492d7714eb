package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/locuskv/locus/internal/child"
)

// nodes is the number of nodes of the demo: the fewest that lose no data and stay available when one is killed.
const nodes = 3

// cluster is the node processes and the directory with all of their files.
type cluster struct {
	dir string
	// compiled is the directory of compiled functions. The nodes share it, so that each function is compiled once.
	compiled string
	procs    []*process
	pids     [nodes]atomic.Int64 // 0: not running; also read by the goroutine that samples memory
}

// newCluster creates the directory. It starts no process.
func newCluster(bin, parent, compiled string, keep bool) (*cluster, error) {
	dir, err := os.MkdirTemp(parent, "locus-demo-")
	if err != nil {
		return nil, fmt.Errorf("making the demo's directory: %w", err)
	}
	c := &cluster{dir: dir, compiled: cmp.Or(compiled, filepath.Join(dir, "compiled"))}
	for i := range nodes {
		name := fmt.Sprintf("node %d", i+1)
		c.procs = append(c.procs, &process{
			name: name, bin: bin, keep: keep,
			log: filepath.Join(dir, fmt.Sprintf("node%d.log", i+1)),
		})
	}
	return c, nil
}

// start starts the first node, which creates the cluster, and then the others, which join it.
func (c *cluster) start(ctx context.Context) error {
	for i := range c.procs {
		if err := c.startNode(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// startNode starts a node: on free ports the first time, and on the same ports later.
func (c *cluster) startNode(ctx context.Context, i int) error {
	p := c.procs[i]
	listen, gossip, http := p.ready.Address, p.ready.Gossip, p.ready.HTTP
	if listen == "" {
		free, err := child.FreeAddresses(3) // ports that the kernel chooses could be taken while the node is down
		if err != nil {
			return err
		}
		listen, gossip, http = free[0], free[1], free[2]
	}
	p.args = []string{
		"start", "--insecure", "--output", "json", "--data", filepath.Join(c.dir, fmt.Sprintf("node%d", i+1)),
		"--compiled-dir", c.compiled, "--listen", listen, "--gossip-listen", gossip, "--http-listen", http,
		"--min-free-bytes", "268435456", // the demo is short, so it may use a disk that is too full for a server
	}
	var join []string
	for j, other := range c.procs {
		if j != i && other.Running() {
			join = append(join, other.ready.Address)
		}
	}
	if len(join) > 0 {
		p.args = append(p.args, "--join", strings.Join(join, ","))
	}
	err := p.start(ctx)
	if p.Running() {
		c.pids[i].Store(int64(p.PID()))
	}
	return err
}

// killNode ends a node with SIGKILL.
func (c *cluster) killNode(i int) {
	c.procs[i].Kill()
	c.pids[i].Store(0)
}

// byStore returns the index of the node with a store.
func (c *cluster) byStore(id uint64) (int, error) {
	for i, p := range c.procs {
		if p.ready.StoreID == id {
			return i, nil
		}
	}
	return 0, fmt.Errorf("no node of the demo has store %d", id)
}

// addresses returns the nodes' gRPC addresses.
func (c *cluster) addresses() []string {
	out := make([]string, 0, len(c.procs))
	for _, p := range c.procs {
		out = append(out, p.ready.Address)
	}
	return out
}

// running returns the process ids of the running nodes. It is safe for concurrent use.
func (c *cluster) running() []int {
	var out []int
	for i := range c.pids {
		if pid := c.pids[i].Load(); pid != 0 {
			out = append(out, int(pid))
		}
	}
	return out
}

// close kills every node and removes the directory.
func (c *cluster) close() error {
	for i := range c.procs {
		c.killNode(i)
	}
	if err := os.RemoveAll(c.dir); err != nil {
		return fmt.Errorf("removing the demo's directory: %w", err)
	}
	return nil
}

// diskUsage returns the disk space that the files of the cluster use, in bytes.
func (c *cluster) diskUsage() (int64, error) {
	var sum int64
	err := filepath.WalkDir(c.dir, func(_ string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return ignoreMissing(err)
		}
		info, err := d.Info()
		if err != nil {
			return ignoreMissing(err)
		}
		sum += allocated(info)
		return nil
	})
	return sum, err
}

// ignoreMissing ignores files that a node removed during the walk.
func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
