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
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testflag"
	"github.com/locuskv/locus/internal/testport"
	"github.com/locuskv/locus/internal/version"
	"github.com/locuskv/locus/server/internal/datadir"
	"github.com/locuskv/locus/udf"
)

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
	n, err := Start(context.Background(), Options{
		Data: p.Data, Listen: p.Listen, GossipListen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0", Join: p.Join, Insecure: true, MinFreeBytes: 1, Functions: functions,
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
		n.p.Listen = testport.Reserve(n.t) // a port that the kernel chose could be taken while the node is down
	}
	n.t.Helper()
	n.p.Supports, n.p.KillAt, n.p.Join = supports, killAt, nil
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

// killed waits until the node has killed itself.
func (n *processNode) killed() {
	n.t.Helper()
	ended := make(chan error, 1)
	go func() { ended <- n.cmd.Wait() }()
	select {
	case err := <-ended:
		require.Error(n.t, err)
	case <-time.After(testTimeout):
		n.t.Fatal("the node has not reached the step")
	}
	n.cmd = nil
}

func (n *processNode) kill() {
	if n.cmd != nil {
		_ = n.cmd.Process.Kill()
		_ = n.cmd.Wait()
		n.cmd = nil
	}
}

// TestUpgradeKilledInEachStep raises the version of a cluster of three processes under load. Each kills itself in another
// step. One of them comes back with the older program before its directory is ready: the cluster works, and waits for the
// newer one. In the end all gates are open, nothing is lost, and older programs are refused.
func TestUpgradeKilledInEachStep(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("many starts of three processes")
	}
	for _, from := range []version.Number{version.First, version.Records} {
		t.Run(fmt.Sprint("from ", from), func(t *testing.T) {
			if from != version.First {
				testflag.SoakOnly(t, "the upgrade from the first version has the same steps")
			}
			upgradeKilledInEachStep(t, from, version.Supported)
		})
	}
}

func upgradeKilledInEachStep(t *testing.T, from, to version.Number) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*testTimeout)
	defer cancel()
	base := t.TempDir()
	var nodes []*processNode
	for i := range 3 {
		n := &processNode{t: t, cluster: &nodes, p: testProcess{Data: filepath.Join(base, fmt.Sprint("n", i+1)), Listen: anyPort}}
		nodes = append(nodes, n)
		t.Cleanup(n.kill)
		n.start(from, "")
	}
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.p.Listen)
	}
	db, err := client.Open(ctx, client.Options{Addrs: addrs})
	require.NoError(t, err)
	defer db.Close()
	status := func(what string, ok func(client.Status) bool) {
		t.Helper()
		eventually(t, what, func() bool {
			s, err := db.Status(ctx)
			return err == nil && s.LocalView == nil && ok(s)
		})
	}
	healthy := func(s client.Status) bool {
		return s.LiveNodes == 3 && s.WantedReplicas == 3 && s.UnderReplicated+s.Unavailable == 0
	}
	status("three replicas", healthy)
	load := newUpgradeLoad(db)

	for i, step := range []string{stepHeard, stepMarked, stepRaised} {
		nodes[i].kill()
		nodes[i].start(to, step)
		status("the node is back", healthy)
	}
	status("all support the next version", func(s client.Status) bool { return s.Upgrade.Next == uint32(to) && len(s.Upgrade.Awaited) == 0 })
	require.NoError(t, db.FinishUpgrade(ctx))
	nodes[0].killed()
	nodes[1].killed()
	nodes[1].start(to, "")
	nodes[0].start(from, "")
	status("the first node is awaited", func(s client.Status) bool {
		return healthy(s) && s.Upgrade.Version == uint32(from) && s.Upgrade.Preparing && len(s.Upgrade.Awaited) == 1
	})
	_, err = db.Keyspace("default").Put(ctx, []byte("while it waits"), []byte("x"))
	require.NoError(t, err)
	nodes[0].kill()
	nodes[0].start(to, "")
	nodes[2].killed()
	nodes[2].start(to, "")
	status("the next version", func(s client.Status) bool {
		return healthy(s) && s.Upgrade.Version == uint32(to) && s.Upgrade.Next == 0
	})
	for _, n := range nodes {
		select {
		case <-n.opened:
		case <-ctx.Done():
			t.Fatal("a gate stays closed")
		}
	}
	load.check(ctx, t)

	nodes[2].kill()
	o := testOptions(t, nodes[2].p.Data)
	o.supports = from
	var format *FormatError
	require.ErrorAs(t, tryStart(t, o), &format)
	o = testOptions(t, filepath.Join(base, "new"), addrs[:2]...)
	o.supports = from
	err = tryStart(t, o)
	require.ErrorContains(t, err, fmt.Sprint("does not support cluster version ", to))
	o.supports = to
	require.NoError(t, startNode(t, o).gate.Need(to), "a new node begins at the cluster's version")
}

// TestNewClusterBeginsWithItsProgramsVersion: what a new release can do works at once in a new cluster, and older programs
// are refused.
func TestNewClusterBeginsWithItsProgramsVersion(t *testing.T) {
	t.Parallel()
	o := testOptions(t, filepath.Join(t.TempDir(), "data"))
	n := startNode(t, o)
	require.NoError(t, n.gate.Refuse(version.Events))
	db := openClient(t, []*Node{n})
	s, err := db.Status(context.Background())
	require.NoError(t, err)
	require.Equal(t, client.Upgrade{Version: uint32(version.Supported)}, s.Upgrade)
	stopNode(t, n)
	o.supports = version.Records
	var format *FormatError
	require.ErrorAs(t, tryStart(t, o), &format)
}

// TestNothingToFinish: a cluster whose nodes support no later version has nothing that older programs don't know.
func TestNothingToFinish(t *testing.T) {
	t.Parallel()
	o := testOptions(t, filepath.Join(t.TempDir(), "data"))
	o.supports = version.First
	n := startNode(t, o)
	db := openClient(t, []*Node{n})
	require.NoError(t, db.FinishUpgrade(context.Background()))
	s, err := db.Status(context.Background())
	require.NoError(t, err)
	require.Equal(t, client.Upgrade{Version: 1}, s.Upgrade)
	text, err := os.ReadFile(filepath.Join(o.Data, datadir.FormatFile))
	require.NoError(t, err)
	require.Equal(t, "locus data format 1", strings.TrimSpace(string(text)))
	var unavailable *api.UnavailableError
	require.ErrorAs(t, n.gate.Need(version.Records), &unavailable)
}

// TestUpgradeStopsAtWhatMembersSupport: with programs that support version 2, a cluster goes there and has tasks and jobs,
// but nothing of version 3. That takes a newer program and another "locus upgrade finish".
func TestUpgradeStopsAtWhatMembersSupport(t *testing.T) {
	t.Parallel()
	ctx, o := t.Context(), testOptions(t, t.TempDir())
	o.supports = version.First
	stopNode(t, startNode(t, o))
	for _, v := range []version.Number{version.Records, version.Events} {
		o.supports = v
		n := startNode(t, o)
		db := openClient(t, []*Node{n})
		require.NoError(t, n.gate.Refuse(v-1))
		require.ErrorAs(t, n.gate.Refuse(v), new(*api.InvalidArgumentError))
		require.ErrorContains(t, n.gate.Refuse(v), fmt.Sprintf("this needs cluster version %d, and the cluster is at version %d", v, v-1))

		eventually(t, "the upgrade begins", func() bool { return db.FinishUpgrade(ctx) == nil })
		eventually(t, "the gate opens", func() bool { return n.gate.Refuse(v) == nil })
		require.Error(t, n.gate.Refuse(v+1))
		require.Equal(t, v, n.dir.Format())
		require.NoError(t, n.needRecords())
		_, err := db.DeleteSpan(ctx, db.Keyspace("default").Prefix(fmt.Append(nil, v)))
		require.NoError(t, err)
		stopNode(t, n)
	}
}

// TestUnsupportedVersionIsBeingPrepared: a member with a program for version 2 hears that the cluster is at 2 and prepares 3.
// It must use version 2, or it would refuse tasks and jobs that the other nodes accept. It must not mark its directory for
// version 3, or it would report to be ready for records that it can't read.
func TestUnsupportedVersionIsBeingPrepared(t *testing.T) {
	t.Parallel()
	o := testOptions(t, t.TempDir())
	o.supports = version.First
	stopNode(t, startNode(t, o))
	o.supports = version.Records
	n := startNode(t, o)
	n.hearVersion(&locuspb.ClusterVersion{Number: uint32(version.Records), Preparing: uint32(version.Events)})
	eventually(t, "the gate opens", func() bool { return n.needRecords() == nil })
	require.Equal(t, version.Records, n.dir.Format())
}

// upgradeLoad writes records until check is called and more than 100 are written. It counts the acknowledged ones.
type upgradeLoad struct {
	db      *client.DB
	stop    context.CancelFunc
	wg      sync.WaitGroup
	written int // keys 0 to written-1
	err     error
}

func newUpgradeLoad(db *client.DB) *upgradeLoad {
	ctx, stop := context.WithCancel(context.Background())
	l := &upgradeLoad{db: db, stop: stop}
	l.wg.Go(func() {
		for (ctx.Err() == nil || l.written <= 100) && l.err == nil {
			// With its own deadline, so that the end of the load does not cut a write off.
			limited, cancel := context.WithTimeout(context.Background(), testTimeout)
			if _, l.err = db.Keyspace("default").Put(limited, fmt.Append(nil, "load/", l.written), []byte("x")); l.err == nil {
				l.written++
			}
			cancel()
		}
	})
	return l
}

func (l *upgradeLoad) check(ctx context.Context, t *testing.T) {
	t.Helper()
	l.stop()
	l.wg.Wait()
	require.NoError(t, l.err)
	require.Greater(t, l.written, 100)
	for i := range l.written {
		_, err := l.db.Keyspace("default").Get(ctx, fmt.Append(nil, "load/", i))
		require.NoError(t, err, "record %d of %d", i, l.written)
	}
}

// TestTransactionsBeforeTheirVersion: at version 5 a transaction in one range works, because it leaves nothing that earlier
// programs can't read. One over two ranges is refused with advice, and not repeated until its deadline.
func TestTransactionsBeforeTheirVersion(t *testing.T) {
	t.Parallel()
	ctx, o := t.Context(), testOptions(t, t.TempDir())
	o.supports = version.Pipelines
	stopNode(t, startNode(t, o))
	o.supports = version.Transactions
	n := startNode(t, o)
	db := openClient(t, []*Node{n})
	require.NoError(t, db.CreateKeyspace(ctx, "two", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}))
	ks := db.Keyspace("two")
	putBoth := func(first, second string) error {
		_, err := db.Transact(ctx, func(tx *client.Tx) error {
			tx.Put(ks.Key([]byte(first)), []byte("x"))
			tx.Put(ks.Key([]byte(second)), []byte("x"))
			return nil
		})
		return err
	}
	require.NoError(t, putBoth("a", "b"))
	err := putBoth("c", "z")
	require.IsType(t, &client.InvalidArgumentError{}, err)
	require.ErrorContains(t, err, "this needs cluster version 6, and the cluster is at version 5")
	require.ErrorContains(t, err, "run locus upgrade finish")
	require.Len(t, valuesOf(t, ks), 2)

	eventually(t, "the upgrade begins", func() bool { return db.FinishUpgrade(ctx) == nil })
	eventually(t, "the gate opens", func() bool { return n.gate.Refuse(version.Transactions) == nil })
	require.NoError(t, putBoth("c", "z"))
	require.Len(t, valuesOf(t, ks), 4)
}
