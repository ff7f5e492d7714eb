// Package startcmd implements the commands that set up and run nodes: start, init, demo and cert.
package startcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	benchnative "github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/bench/tpcc/locustpcc"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/startcmd/nodelog"
	"github.com/locuskv/locus/cmd/locus/internal/commands/startcmd/otlp"
	"github.com/locuskv/locus/cmd/locus/internal/commands/startcmd/readiness"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
)

// StartCommand returns "locus start".
func StartCommand(env *cli.Env) *cobra.Command {
	var (
		o              server.Options
		level, format  string
		collector      string
		bench, virtual bool
		clockOffset    time.Duration
	)
	c := &cobra.Command{
		Use: "start", Short: "Run a node",
		Long: `Run a node until it receives a signal.

Without --join, a node with an empty directory creates a new cluster. On addresses other than loopback it first listens for
3 s, and creates no cluster if an existing one still looks for a member at this node's address. With --join it asks the
given nodes to add it. For a new cluster of several nodes, give all of them the same --join list, and run "locus init" once.
A directory remembers its cluster, so the flags may stay the same at every start. A new cluster with TLS enforces
permissions, and its administrator is the user root.

SIGINT or SIGTERM, or closing its terminal, stops the node gracefully: it transfers its leases, and needs no recovery at
the next start. A second signal ends it at once. Acknowledged writes are safe in both cases.`,
		Example: "  locus start --insecure\n" +
			"  locus start --insecure --data n2 --listen 127.0.0.1:7401 --join 127.0.0.1:7400\n" +
			"  locus start --listen 10.0.0.5:7400 --join 10.0.0.4:7400 --tls-ca ca.pem --tls-cert n5.pem --tls-key n5.key",
		Args: cli.ExactArgs(0),
	}
	f := c.Flags()
	f.BoolVar(&o.Insecure, "insecure", false, "accept connections without certificates, and gossip without a key; only on loopback")
	f.BoolVar(&o.Expose, "expose", false, "with --insecure, listen on 0.0.0.0:7400 or any --listen, for a single node in a container; anyone who can reach the port has full access")
	f.StringVar(&o.Data, "data", server.DefaultData, "data directory; created if missing")
	f.StringVar(&o.CompiledDir, "compiled-dir", "", "cache directory for compiled functions; nodes on one machine may share it (default: in --data; LOCUS_COMPILED_DIR)")
	f.StringVar(&o.Listen, "listen", server.DefaultListen, "HOST:PORT for clients and nodes; port 0 takes a free one")
	f.StringVar(&o.Advertise, "advertise", "", "HOST or HOST:PORT at which others reach this node (default: where it listens)")
	f.StringVar(&o.DialFrom, "dial-from", "", "source IP address for connections to other nodes")
	_ = f.MarkHidden("dial-from") // for tests that cut the connections between nodes on one machine
	f.StringVar(&o.GossipListen, "gossip-listen", "", "HOST:PORT of membership gossip, TCP and UDP (default: the port of --listen + 10000)")
	f.StringVar(&o.GossipAdvertise, "gossip-advertise", "", "IP address at which others gossip with this node (default: that of --advertise, resolved at the start)")
	f.StringVar(&o.HTTPListen, "http-listen", "", "HOST:PORT of health checks, metrics, the HTTP API and the dashboard; uses TLS if it is not on loopback (default: the port of --listen + 20000 on loopback)")
	f.StringVar(&o.RedisListen, "redis-listen", "", "HOST:PORT of the Redis protocol frontend, with TLS unless --insecure (default: none)")
	f.StringVar(&o.RedisKeyspace, "redis-keyspace", "default", "keyspace that Redis clients use")
	f.StringSliceVar(&o.Join, "join", nil, "nodes of the cluster to join, HOST:PORT,...")
	f.StringVar(&o.Region, "region", "", "group of zones that this node is in; once all nodes have one, replicas are spread over the regions first")
	f.StringVar(&o.Zone, "zone", "", "failure domain of this node, such as its rack or data center; once all nodes have one, replicas are spread over the zones")
	f.DurationVar(&o.DeadAfter, "dead-after", server.DefaultDeadAfter, "how long a node may be unresponsive before its replicas are rebuilt elsewhere; the same on all nodes")
	f.DurationVar(&o.CheckPeriod, "check-period", server.DefaultCheckPeriod, "interval between consistency checks of a range's replicas; if negative, only \"locus range check\" runs them")
	f.StringVar(&o.TLSNodeName, "tls-node-name", "", "DNS name that only the certificates of nodes contain (default: node.locus.internal, if this node's has it)")
	f.StringVar(&o.AuditLog, "audit-log", "", "append administrative actions and refusals to this `FILE`, as JSON lines (default: none)")
	f.BoolVar(&o.NewCluster, "new-cluster", false, "create a new cluster immediately, without listening for an old cluster that this node may belong to; only for manual starts")
	f.StringVar(&o.GossipKey, "gossip-key", "", "gossip encryption key: 16, 24 or 32 bytes in base64 (LOCUS_GOSSIP_KEY)")
	f.StringVar(&o.Reads, "reads", "lease", "how reads are confirmed: lease, which spares the quorum if the clocks of caller and node agree, or index, which asks a quorum each time")
	f.Uint64Var(&o.MaxRangeBytes, "range-max-bytes", 0, "bytes of keys and values above which a range is split, at least 32768; the same on all nodes (default: 96 MiB until a keyspace has two ranges per node, then 768 MiB)")
	f.Uint64Var(&o.MaxRangeRequests, "range-max-requests", server.DefaultMaxRangeRequests, "requests per second above which a range on a busy node is split, at least 10; the same on all nodes")
	f.DurationVar(&o.MergeAfter, "merge-after", server.DefaultMergeAfter, "time without writes after which small ranges merge; they always wait for at least 10 minutes")
	f.DurationVar(&o.Retention, "retention", 0, "how long overwritten versions stay readable")
	_ = f.MarkHidden("retention") // for tests that can't wait ten minutes for a merge
	f.DurationVar(&clockOffset, "clock-offset", 0, "add this to the wall clock")
	_ = f.MarkHidden("clock-offset") // for "locus check", whose nodes share a machine
	f.BoolVar(&virtual, "virtual-machine", false, "act as a machine of its own, whose clocks stop when the process is stopped")
	_ = f.MarkHidden("virtual-machine") // for "locus check" too
	f.BoolVar(&o.SmallFiles, "small-files", false, "preallocate little disk space, for tests and trials; the node may not recover from a full disk")
	f.Uint64Var(&o.MinFreeBytes, "min-free-bytes", 0, "free disk space in bytes below which ranges with a replica here reject puts (default: 5%, at least 1 GiB and at most 4 GiB; on small disks 20%, or up to half if a compaction needs it)")
	f.Var((*cli.SizeFlag)(&o.Memory), "memory", "memory budget that sizes all caches and queues, such as 4GiB; the page cache comes on top (default: half of the container's limit, or a quarter of the machine; at least 768MiB)")
	f.StringVar(&o.Compression, "compression", "none", "codec of the engine's new files: none, snappy or zstd; it saves disk space, costs CPU time, and may change at any restart")
	f.Int64Var(&o.ShuffleMemory, "shuffle-memory", 0, "bytes of memory for query sorts and joins; the rest spills to disk (default: a share of --memory, at least 128 MiB)")
	f.Int64Var(&o.ScanCacheBytes, "scan-cache-bytes", 0, "bytes of memory for caching the scanned data and results of functions (default: a share of --memory; negative disables the cache)")
	f.BoolVar(&bench, "bench-functions", false, "also register the native functions of \"locus bench\"")
	_ = f.MarkHidden("bench-functions")
	f.Bool("demo-functions", false, "has no effect; released scripts may pass it")
	_ = f.MarkHidden("demo-functions")
	f.StringVar(&level, "log-level", "warn", "level of the log on standard error: debug, info, warn or error")
	f.StringVar(&format, "log-format", "text", "text, or json: each line on standard error and standard output is a JSON object")
	f.DurationVar(&o.SlowRequestThreshold, "slow-request-threshold", server.DefaultSlowRequestThreshold, "log requests that take at least this long, with the time of each stage; 0 or negative turns this off")
	f.StringVar(&collector, "otlp-endpoint", "", "export the spans of traced requests to the OpenTelemetry collector at this `URL`, with OTLP over HTTP, such as http://localhost:4318 (default: none; OTEL_EXPORTER_OTLP_ENDPOINT)")
	run := func(ctx context.Context) error {
		o.TLS = server.TLSFiles{CA: env.TLS.CA, Cert: env.TLS.Cert, Key: env.TLS.Key}
		o.GossipKey = cmp.Or(o.GossipKey, env.Getenv("LOCUS_GOSSIP_KEY"))
		o.CompiledDir = cmp.Or(o.CompiledDir, env.Getenv(cli.CompiledDirVariable))
		if !f.Changed("listen") {
			o.Listen = "" // the default depends on --expose
		}
		o.SlowRequestThreshold = cmp.Or(o.SlowRequestThreshold, -1) // in Options, 0 selects the default
		o.Version = env.Version
		native := functions.All()
		if bench {
			native = slices.Concat(native, benchnative.All(), locustpcc.Procedures())
		}
		err := setFunctions(&o, native)
		if err == nil {
			err = o.Validate()
		}
		if err != nil {
			return cli.Usage(err)
		}
		provider, stopExport, err := otlp.Configure(ctx, collector, o.Version, o.Logger, env.Getenv)
		if err != nil {
			return cli.Usage(err)
		}
		defer stopExport()
		o.TracerProvider = provider
		if env.Getenv("GOGC") == "" {
			debug.SetGCPercent(nodeGCPercent)
		}
		if env.Getenv("GOMEMLIMIT") == "" {
			debug.SetMemoryLimit(o.HeapLimit())
		}
		if format == string(nodelog.JSON) {
			env.Output = "json" // containers put what is on both streams into one log
		}
		if virtual {
			ctx = machine.With(ctx, machine.Virtual(ctx, o.Data, clockOffset))
		} else if clockOffset != 0 {
			ctx = machine.With(ctx, machine.Skewed(clockOffset))
		}
		return runNode(ctx, env, o)
	}
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		var err error
		if o.Logger, err = newNodeLog(env.Err, level, format); err != nil {
			return cli.Usage(err)
		}
		if err = run(cmd.Context()); err != nil && format == string(nodelog.JSON) {
			o.Logger.Error(cli.ErrorLine(err))
			return cli.Printed(err)
		}
		return err
	}
	return c
}

// nodeGCPercent is how much a node's heap may grow between two collections, in percent. Most of the heap is memtables
// and cached rows, whose bytes hold no pointers. They cost the collector nothing, but at Go's default of 100 the heap
// may grow by their size again before the next collection. Measured with three nodes under puts with 1,000,000 keys, on
// two cores: 330 to 990 MB per node at 100; 200 to 540 MB at 40, with 0.4% instead of 0.2% of the CPU spent on
// collecting.
const nodeGCPercent = 40

func newNodeLog(w io.Writer, level, format string) (*slog.Logger, error) {
	var least slog.Level
	if err := least.UnmarshalText([]byte(level)); err != nil {
		return nil, fmt.Errorf("--log-level %q must be debug, info, warn or error", level)
	}
	l, err := nodelog.New(w, nodelog.Format(format), least)
	if err != nil {
		return nil, fmt.Errorf("--log-format %w", err)
	}
	return l, nil
}

// setFunctions sets the node's native functions.
func setFunctions(o *server.Options, native []udf.Function) error {
	registry, err := udf.NewRegistry(native...)
	if err != nil {
		return err
	}
	o.Functions = registry
	return nil
}

// errSecondSignal reports that a second signal ended the node without an orderly stop.
var errSecondSignal = errors.New("stopped at once by a second signal; the next start recovers")

// runNode runs a node until a signal arrives or the node fails.
func runNode(ctx context.Context, env *cli.Env, o server.Options) error {
	nodelog.TakeLibraries(o.Logger)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	defer takeHangups(env, signals, o.Logger)()

	// A signal during the start cancels it. The start may take long, for example while the node waits for the nodes of
	// --join.
	starting, cancel := context.WithCancel(ctx)
	defer cancel()
	node, err := startUnlessSignalled(starting, cancel, signals, o)
	if err != nil {
		return err
	}
	if err := announce(env, node, o); err != nil {
		return errors.Join(err, node.Stop(ctx))
	}
	failed := make(chan error, 1)
	go func() { failed <- node.Wait() }()
	select {
	case err := <-failed:
		if node.Left() {
			// Whoever started the node may have closed its output after the first line. The status is 0 all the same.
			cli.CatchSIGPIPE()
			_ = announceLeft(env, node, o)
			return err
		}
		return fmt.Errorf("the node cannot continue: %w", err)
	case <-signals:
	case <-ctx.Done():
	}
	stopped := make(chan error, 1)
	go func() { stopped <- node.Stop(context.WithoutCancel(ctx)) }()
	stopErr, err := awaitOrSecondSignal(stopped, signals)
	return errors.Join(err, stopErr)
}

// takeHangups handles SIGHUP. It comes when a terminal is closed, and then stops a node that was started there. Without a
// terminal it comes from programs such as logrotate, which want files to be opened again. A node has nothing to do then.
func takeHangups(env *cli.Env, signals chan<- os.Signal, log *slog.Logger) (stop func()) {
	switch {
	case signal.Ignored(syscall.SIGHUP): // by nohup
		return func() {}
	case env.In == io.Reader(os.Stdin) && term.IsTerminal(int(os.Stdin.Fd())):
		signal.Notify(signals, syscall.SIGHUP)
		return func() {}
	}
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	go func() {
		for range hangups {
			log.Info("SIGHUP has no effect: certificates are reloaded automatically, and logs go to standard error")
		}
	}()
	return func() {
		signal.Stop(hangups)
		close(hangups)
	}
}

// signalWindow is how long signals count as one. A terminal, a shell and timeout(1) may each pass on the same Ctrl-C or
// SIGTERM, and no person presses the keys twice that fast.
const signalWindow = 300 * time.Millisecond

// awaitOrSecondSignal waits for a result after a first signal. A second signal ends the wait with errSecondSignal.
func awaitOrSecondSignal[T any](result <-chan T, signals <-chan os.Signal) (r T, err error) {
	first := time.Now()
	for {
		select {
		case r = <-result:
			return r, nil
		case <-signals:
			if time.Since(first) > signalWindow {
				return r, errSecondSignal
			}
		}
	}
}

// startUnlessSignalled starts the node. A signal during the start cancels it.
func startUnlessSignalled(ctx context.Context, cancel func(), signals <-chan os.Signal, o server.Options) (*server.Node, error) {
	type started struct {
		node *server.Node
		err  error
	}
	result := make(chan started, 1)
	go func() {
		n, err := server.Start(ctx, o)
		result <- started{n, err}
	}()
	select {
	case r := <-result:
		return r.node, r.err
	case <-signals:
	}
	cancel()
	r, err := awaitOrSecondSignal(result, signals)
	switch {
	case err != nil:
		return nil, err
	case r.err != nil:
		return nil, cli.ErrInterrupted
	}
	return nil, errors.Join(cli.ErrInterrupted, r.node.Stop(context.WithoutCancel(ctx)))
}

// announce prints that the node serves, and its addresses.
func announce(env *cli.Env, n *server.Node, o server.Options) error {
	data, err := filepath.Abs(o.Data)
	if err != nil {
		data = o.Data
	}
	b := readiness.Block{
		Version: o.Version, ClusterID: n.ClusterID(), NodeID: n.NodeID(), StoreID: n.StoreID(),
		Address: n.Addr(), Gossip: n.GossipAddr(), HTTP: n.HTTPAddr(), HTTPS: n.HTTPSecure(), Redis: n.RedisAddr(), Data: data, Insecure: o.Insecure, PID: os.Getpid(),
	}
	if env.JSON() {
		return b.WriteJSON(env.Out)
	}
	return b.WriteText(env.Out)
}

// announceLeft prints that the node has been decommissioned.
func announceLeft(env *cli.Env, n *server.Node, o server.Options) error {
	text := fmt.Sprintf("store %d has been decommissioned and has left the cluster; its directory %s can be deleted. "+
		"The next start needs --join: without it, the node would create a new cluster", n.StoreID(), o.Data)
	return env.PrintResultLine(map[string]any{"msg": text, "store": n.StoreID(), "left": true}, "%s\n", text)
}
