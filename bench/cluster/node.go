package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/mailbox"
)

// Timeouts for a busy machine. On two cores shared by eight test runs, a start with recovery takes under 10 s, and an
// orderly stop under 15 s.
const (
	readyWithin = 90 * time.Second
	stopWithin  = 60 * time.Second
)

// loopback is the host of nodes without links.
const loopback = "127.0.0.1"

// Node is one node: its addresses and directory, and while it runs, its process. Its methods are safe for concurrent
// use.
type Node struct {
	cluster              *Cluster
	name, dir, log       string
	listen, gossip, http string
	advertise, from      string // with links: the address that others use, and the IP address that it dials from
	join                 []string
	starts               atomic.Int64 // counts from the node's index, and chooses the offset of its clock

	mu struct {
		sync.Mutex
		binary string // "": that of the cluster
		proc   *process
		block  Block
	}
}

// process is one run of a node.
type process struct {
	*child.Process
	// endExpected says that the process was asked to end, or expected to. Guarded by the node's lock.
	endExpected bool
	// served says that the process has reported that it serves. If it ends before that, Start returns the error, and it
	// is not a crash. Guarded by the node's lock.
	served bool
	// ended is closed when the process has ended and, if nobody had expected that, the cluster's crashes have it.
	ended chan struct{}
}

func (p *process) running() bool {
	if p == nil {
		return false
	}
	return !mailbox.Closed(p.ended)
}

// Block is what a node prints when it serves ("locus start --output json").
type Block struct {
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	Store   uint64 `json:"store"`
	Address string `json:"address"`
	HTTP    string `json:"http"`
	Redis   string `json:"redis"` // empty without --redis-listen
	PID     int    `json:"pid"`
}

// Name returns node1, node2 and so on.
func (n *Node) Name() string { return n.name }

// Addr returns the gRPC address, which is the same after each start. Clients can always reach it.
func (n *Node) Addr() string { return cmp.Or(n.advertise, n.listen) }

// Dir returns the data directory.
func (n *Node) Dir() string { return n.dir }

// Log returns the file with the standard error of all starts.
func (n *Node) Log() string { return n.log }

// Block returns what the node printed at its last start.
func (n *Node) Block() Block {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.block
}

// Running says whether the process is running.
func (n *Node) Running() bool { return n.process().running() }

func (n *Node) process() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.proc
}

// Args returns the arguments that the node is started with.
func (n *Node) Args() []string {
	args := []string{
		"start", "--insecure", "--output", "json", "--data", n.dir,
		"--listen", n.listen, "--gossip-listen", n.gossip, "--http-listen", n.http, "--min-free-bytes", "67108864",
	}
	if n.advertise != "" {
		args = append(args, "--advertise", n.advertise, "--dial-from", n.from)
	}
	if len(n.join) > 0 {
		args = append(args, "--join", strings.Join(n.join, ","))
	}
	if offset := n.cluster.o.ClockOffset; offset != 0 {
		args = append(args, "--clock-offset="+(offset*time.Duration(1-n.starts.Load()%3)).String())
	}
	if n.cluster.o.Virtual {
		args = append(args, "--virtual-machine")
	}
	return append(args, n.cluster.args()...)
}

// SetBinary makes later starts run another binary than Options.Binary.
func (n *Node) SetBinary(path string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.binary = path
}

// Start starts the node and waits until it serves.
func (n *Node) Start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	p, err := n.launch()
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	var block Block
	if err := p.Ready(ctx, &block); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.block, p.served = block, true
	return nil
}

// launch starts the process.
func (n *Node) launch() (*process, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mu.proc.running() {
		return nil, fmt.Errorf("%s runs already", n.name)
	}
	if err := n.noteStart(); err != nil {
		return nil, err
	}
	started, err := child.Spec{
		Name: n.name, Path: cmp.Or(n.mu.binary, n.cluster.o.Binary), Args: n.Args(), Dir: n.cluster.dir, Log: n.log,
		Env: Environment(), Outlives: n.cluster.o.Detached,
	}.Server()
	if err != nil {
		return nil, err
	}
	p := &process{Process: started, ended: make(chan struct{})}
	n.mu.proc = p
	n.starts.Add(1)
	go n.reap(p)
	return p, nil
}

// settings are the variables that commands take settings from. They are meant for the user's own cluster.
var settings = []string{
	"LOCUS_ADDR=", "LOCUS_KEYSPACE=", "LOCUS_TLS_CA=", "LOCUS_TLS_CERT=", "LOCUS_TLS_KEY=", "LOCUS_GOSSIP_KEY=",
	"LOCUS_TOKEN=", "LOCUS_TOKEN_FILE=",
}

// Environment returns this process's environment without the settings of another cluster.
func Environment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		return slices.ContainsFunc(settings, func(name string) bool { return strings.HasPrefix(v, name) })
	})
}

// noteStart separates the starts of a node in its log.
func (n *Node) noteStart() error {
	log, err := os.OpenFile(n.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(log, "--- %s starts at %s\n", n.name, time.Now().Format(time.RFC3339Nano))
	return errors.Join(err, log.Close())
}

// reap waits until the process has ended, and reports an unexpected end.
func (n *Node) reap(p *process) {
	status := p.Status()
	n.mu.Lock()
	expected := p.endExpected || !p.served
	n.mu.Unlock()
	if !expected {
		n.cluster.crashed(fmt.Sprintf("%s: %v: %s", n.name, status, n.LastLines(1)))
	}
	close(p.ended)
}

// requestEnd marks the process as expected to end, and sends it a signal if there is one. It returns nil if the process
// does not run.
func (n *Node) requestEnd(s os.Signal) (*process, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.mu.proc
	if !p.running() {
		return nil, nil
	}
	p.endExpected = true
	if s != nil {
		if err := p.Signal(s); err != nil {
			return nil, fmt.Errorf("cluster: %w", err)
		}
	}
	return p, nil
}

// Kill ends the process with SIGKILL and waits until it has ended. It does nothing if the node does not run.
func (n *Node) Kill() error {
	p, err := n.requestEnd(os.Kill)
	if p == nil || err != nil {
		return err
	}
	<-p.ended
	return nil
}

// Stop stops the node with SIGTERM and waits. It fails unless the exit status is 0.
func (n *Node) Stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopWithin)
	defer cancel()
	p, err := n.requestEnd(terminate)
	if p == nil || err != nil {
		return err
	}
	select {
	case <-p.ended:
	case <-ctx.Done():
		return fmt.Errorf("cluster: %s did not stop: %w", n.name, ctx.Err())
	}
	if err := p.Status(); err != nil {
		return fmt.Errorf("cluster: %s stopped with %w: %s", n.name, err, n.LastLines(1))
	}
	return nil
}

// ExpectEnd announces that the process is about to end by itself, because the test gives it a reason to. The returned
// function waits for the end and returns the exit status.
func (n *Node) ExpectEnd() (wait func(context.Context) (status int, err error), err error) {
	p, err := n.requestEnd(nil)
	if err != nil {
		return nil, err
	}
	if p == nil {
		return nil, fmt.Errorf("cluster: %s does not run", n.name)
	}
	return func(ctx context.Context) (int, error) {
		select {
		case <-p.ended:
			return p.ExitCode(), nil
		case <-ctx.Done():
			return 0, fmt.Errorf("cluster: %s goes on: %w", n.name, context.Cause(ctx))
		}
	}, nil
}

// Pause suspends the process (SIGSTOP) until Resume.
func (n *Node) Pause() error { return n.signal(pause) }

// Resume continues a paused process.
func (n *Node) Resume() error { return n.signal(resume) }

func (n *Node) signal(s os.Signal) error {
	p := n.process()
	if !p.running() {
		return fmt.Errorf("cluster: %s does not run", n.name)
	}
	return p.Signal(s)
}
