package tryout

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
)

// The environment of a process that RunCluster has started: its data directory, and the node that it joins.
const (
	dataVariable = "LOCUS_EXAMPLE_DATA"
	joinVariable = "LOCUS_EXAMPLE_JOIN"
)

// clusterSize is the smallest number of nodes that survives the loss of one.
const clusterSize = 3

// Cluster is three nodes, each in a process of its own.
type Cluster struct {
	db    *client.DB
	nodes map[string]*exec.Cmd // by address
}

// RunCluster is Run for an example that kills a node. The nodes are copies of this program, so its main must call ServeIfNode first.
func RunCluster(example func(context.Context, *client.DB, *Cluster)) {
	flag.Parse()
	defer report()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	dir := Must(os.MkdirTemp("", "locus-example-"))
	defer os.RemoveAll(dir)

	c := &Cluster{nodes: map[string]*exec.Cmd{}}
	var addrs []string
	for i := range clusterSize {
		node := exec.Command(Must(os.Executable()))
		node.Env = append(os.Environ(), dataVariable+"="+filepath.Join(dir, fmt.Sprint(i)), joinVariable+"="+strings.Join(addrs, " "))
		node.Stderr = os.Stderr
		in, out := Must(node.StdinPipe()), Must(node.StdoutPipe())
		defer in.Close()
		check(node.Start())
		defer kill(node)
		address, err := bufio.NewReader(out).ReadString('\n')
		if err != nil {
			fail("node %d has not started", i+1)
		}
		addrs = append(addrs, strings.TrimSpace(address))
		c.nodes[addrs[i]] = node
	}
	c.db = Must(client.Open(ctx, client.Options{Addrs: addrs}))
	defer c.db.Close()
	example(ctx, c.db, c)
}

// ServeIfNode returns at once, unless RunCluster has started this process. Then it runs a node with the given functions until
// the example has ended.
func ServeIfNode(functions ...udf.Function) {
	dir := os.Getenv(dataVariable)
	if dir == "" {
		return
	}
	defer report()
	node := Must(server.Start(context.Background(), server.Options{
		Data: dir, Listen: "127.0.0.1:0", Join: strings.Fields(os.Getenv(joinVariable)), Insecure: true, Logger: errorLog,
		Functions: Must(udf.NewRegistry(functions...)),
	}))
	fmt.Println(node.Addr())
	_, _ = io.Copy(io.Discard, os.Stdin) // the pipe is closed however the example ends
	os.Exit(0)
}

// AwaitReplicas waits until every range has a replica on each node. From then on any one of them may be killed.
func (c *Cluster) AwaitReplicas(ctx context.Context) {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if s := Must(c.db.Status(ctx)); s.WantedReplicas == clusterSize && s.UnderReplicated == 0 && s.Unavailable == 0 {
			return
		}
	}
	fail("the ranges have not got their replicas within a minute")
}

// KillLeaseholder kills the node that leads the first range of a keyspace, as kill -9 does.
func (c *Cluster) KillLeaseholder(ctx context.Context, ks *client.Keyspace) {
	store := Must(ks.Ranges(ctx))[0].Leaseholder
	for _, n := range Must(c.db.Nodes(ctx)) {
		if n.Store == store {
			kill(c.nodes[n.Address])
			return
		}
	}
	fail("no node leads keyspace %s", ks.Name())
}

// kill ends a process and waits for it. It does nothing if the process has ended.
func kill(node *exec.Cmd) {
	_ = node.Process.Kill()
	_ = node.Wait()
}
