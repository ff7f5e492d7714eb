package server

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/udf"
)

// TestKilledProcessesKeepAcknowledgedWrites kills the first of three processes under load, and then all of them at once.
// The integration tests of bench/kill do much more, with the real binary.
func TestKilledProcessesKeepAcknowledgedWrites(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(context.Background(), 3*testTimeout)
	defer cancel()
	nodes, db := startProcesses(t, t.TempDir(), version.Supported)
	load := newSteadyLoad(db)
	load.awaitWrites(t)
	nodes[0].kill()
	load.awaitWrites(t)
	nodes[0].start(version.Supported, "")
	load.awaitWrites(t)
	for _, n := range nodes {
		n.kill()
	}
	for _, n := range nodes {
		n.start(version.Supported, "")
	}
	load.check(ctx, t)
}

// startProcesses starts three nodes in processes of their own, and returns a client once each range has three replicas.
func startProcesses(t *testing.T, base string, supports version.Number) ([]*processNode, *client.DB) {
	var nodes []*processNode
	var addrs []string
	for i := range 3 {
		n := &processNode{t: t, cluster: &nodes, p: testProcess{Data: filepath.Join(base, fmt.Sprint("n", i+1)), Listen: anyPort}}
		nodes = append(nodes, n)
		t.Cleanup(n.kill)
		n.start(supports, "")
		addrs = append(addrs, n.p.Listen)
	}
	db, err := client.Open(t.Context(), client.Options{Addrs: addrs, Timeout: testTimeout})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	awaitProcesses(t, db, "three replicas", threeHealthy)
	return nodes, db
}

// awaitProcesses waits until the placement driver reports a status that ok accepts.
func awaitProcesses(t *testing.T, db *client.DB, what string, ok func(client.Status) bool) {
	t.Helper()
	eventually(t, what, func() bool {
		s, err := db.Status(t.Context())
		return err == nil && s.LocalView == nil && ok(s)
	})
}

func threeHealthy(s client.Status) bool {
	return s.LiveNodes == 3 && s.WantedReplicas == 3 && s.UnderReplicated+s.Unavailable == 0
}

// testProcess is what a process of its own is told to run: a node that supports a version, and kills itself in a step.
type testProcess struct {
	Data, Listen string
	Join         []string
	Supports     version.Number
	KillAt       string
}

const processVariable = "LOCUS_TEST_PROCESS"

// runProcess is the main function of such a process. It prints the node's address, and "open" once its gate is at
// the version that it supports. It ends with its standard input.
func runProcess(text string) error {
	var p testProcess
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return err
	}
	functions, err := udf.NewRegistry(addToKey)
	if err != nil {
		return err
	}
	n, err := start(context.Background(), Options{
		Data: p.Data, Listen: p.Listen, GossipListen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0", Join: p.Join, Insecure: true, MinFreeBytes: 1, SmallFiles: true, Functions: functions,
		TickInterval: 30 * time.Millisecond, HeartbeatInterval: 200 * time.Millisecond, supports: p.Supports,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
		watchVersion: func(step string) {
			if step == p.KillAt {
				self, _ := os.FindProcess(os.Getpid())
				_ = self.Kill()
				select {}
			}
		},
	})
	if err != nil {
		return err
	}
	fmt.Println(n.Addr())
	go func() {
		for n.gate.Need(p.Supports) != nil {
			time.Sleep(5 * time.Millisecond)
		}
		fmt.Println("open")
	}()
	_, err = io.Copy(io.Discard, os.Stdin)
	return errors.Join(err, n.Stop(context.Background()))
}

// processNode is a node in a process of its own. Each start of it has the same address.
type processNode struct {
	t       *testing.T
	p       testProcess
	cmd     *exec.Cmd
	stdin   io.Closer
	opened  chan struct{}
	cluster *[]*processNode
}

func (n *processNode) start(supports version.Number, killAt string) {
	if n.p.Listen == anyPort {
		n.p.Listen = testflag.ReservePort(n.t) // a port that the kernel chose could be taken while the node is down
	}
	n.t.Helper()
	n.p.Supports = supports
	n.p.KillAt = killAt
	n.p.Join = nil
	for _, other := range *n.cluster {
		if other != n && other.p.Listen != anyPort {
			n.p.Join = append(n.p.Join, other.p.Listen)
		}
	}
	text, err := json.Marshal(n.p)
	require.NoError(n.t, err)
	self, err := os.Executable()
	require.NoError(n.t, err)
	cmd := exec.Command(self)
	cmd.Env, cmd.Stderr = append(os.Environ(), processVariable+"="+string(text)), testWriter{n.t}
	n.stdin, err = cmd.StdinPipe()
	require.NoError(n.t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(n.t, err)
	require.NoError(n.t, cmd.Start())
	lines := bufio.NewScanner(out)
	require.True(n.t, lines.Scan(), "the node has not started")
	n.cmd, n.p.Listen = cmd, lines.Text()
	opened := make(chan struct{})
	n.opened = opened
	go func() {
		if lines.Scan() {
			close(opened)
		}
	}()
}

const anyPort = "127.0.0.1:0"

func (n *processNode) kill() {
	if n.cmd != nil {
		_ = n.cmd.Process.Kill()
		_ = n.cmd.Wait()
		n.cmd = nil
	}
}

// steadyLoad writes records until check is called and more than 100 are written. It counts the acknowledged ones.
type steadyLoad struct {
	db      *client.DB
	stop    context.CancelFunc
	wg      sync.WaitGroup
	written atomic.Int64 // keys 0 to written-1
	err     error
}

func newSteadyLoad(db *client.DB) *steadyLoad {
	ctx, stop := context.WithCancel(context.Background())
	l := &steadyLoad{db: db, stop: stop}
	l.wg.Go(func() {
		for (ctx.Err() == nil || l.written.Load() <= 100) && l.err == nil {
			// With its own deadline, so that the end of the load does not cut a write off.
			limited, cancel := context.WithTimeout(context.Background(), testTimeout)
			if _, l.err = db.Keyspace("default").Put(limited, fmt.Append(nil, "load/", l.written.Load()), []byte("x")); l.err == nil {
				l.written.Add(1)
			}
			cancel()
		}
	})
	return l
}

// awaitWrites waits until 30 more writes are acknowledged.
func (l *steadyLoad) awaitWrites(t *testing.T) {
	t.Helper()
	want := l.written.Load() + 30
	eventually(t, "writes are acknowledged", func() bool { return l.written.Load() >= want })
}

func (l *steadyLoad) check(ctx context.Context, t *testing.T) {
	t.Helper()
	l.stop()
	l.wg.Wait()
	require.NoError(t, l.err)
	written := int(l.written.Load())
	require.Greater(t, written, 100)
	for i := range written {
		_, err := l.db.Keyspace("default").Get(ctx, fmt.Append(nil, "load/", i))
		require.NoError(t, err, "record %d of %d", i, written)
	}
}

// addToKey adds a number to its key.
var addToKey = udf.ReadWrite("add", func(_ context.Context, tx udf.Tx, by int) (int, error) {
	value, _, err := tx.Get(tx.Call().Key)
	if err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(string(value))
	if err != nil {
		return 0, err
	}
	return n + by, tx.Put(tx.Call().Key, []byte(strconv.Itoa(n+by)))
})
