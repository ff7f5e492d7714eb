package server

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/base/tlsfiles"
	"github.com/locuskv/locus/internal/base/turn"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/frames"
	"github.com/locuskv/locus/internal/protocol/unsent"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/engine/writebuffer"
	"github.com/locuskv/locus/raftstore/raftlog"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/doors"
	httpdoor "github.com/locuskv/locus/server/doors/http"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/server/gossip"
	"github.com/locuskv/locus/server/history"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/auth/audit"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/auth/callshare"
	"github.com/locuskv/locus/server/internal/compute/fnservice"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/jobhost"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/compute/subscription"
	"github.com/locuskv/locus/server/internal/compute/view"
	"github.com/locuskv/locus/server/internal/dispatch"
	"github.com/locuskv/locus/server/internal/member/alerts"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/member/drain"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/member/recoverer"
	"github.com/locuskv/locus/server/internal/member/speed"
	"github.com/locuskv/locus/server/internal/observe/activity"
	"github.com/locuskv/locus/server/internal/observe/inspect"
	"github.com/locuskv/locus/server/internal/observe/tracing"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/checks"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/server/internal/ranges/replicas"
	"github.com/locuskv/locus/server/internal/ranges/split"
	"github.com/locuskv/locus/server/rpc"
	"github.com/locuskv/locus/server/transport"
	"github.com/locuskv/locus/server/web"
)

// node holds the components of a running node. Other packages see only its handle.
type node struct {
	Node
	o       Options
	log     *slog.Logger
	started time.Time

	dir  *datadir.Dir
	gate version.Gate
	// versionFailure is the last error of hearVersion, which alone uses it.
	versionFailure string
	disk           *datadir.Disk
	loads          *load.Tracker
	engine         *engine.Badger // for its health and statistics: records are accessed through buffered
	buffered       *writebuffer.Engine
	raftLog        raftlog.Log
	clock          *hlc.Clock
	cmap           *clustermap.Map
	dial           []grpc.DialOption // to other nodes, as a node of the cluster
	pool           *rpc.Pool
	peers          *kvclient.Peers
	executor       *raftstore.Pool
	raft           *transport.Transport
	receiver       *transport.Receiver
	store          *raftstore.Store

	auditLog  *audit.Log
	authority *auth.Authority
	keeper    *auth.Keeper
	checker   *authorize.Checker

	splitter   *split.Splitter
	system     *kvclient.Client
	functions  *functions.Manager
	preparer   *functions.Preparer
	moduleGC   *functions.ModuleGC
	catalog    *functions.Catalog
	dispatcher *dispatch.Dispatcher
	procedures *procedure.Runner
	viewRunner *view.Runner
	subscribed *subscription.Service
	tracker    *tracing.Tracker
	alerts     alerts.Board
	unsent     *unsent.Budget // of the answers of Batch streams
	limits     rpc.Limits     // its Connections and Log serve all ports
	speed      speed.Meter
	eraser     raftstore.Eraser
	activity   *activity.Registry
	runner     *rangerun.Runner
	gateway    *gateway.Gateway
	pipelines  *jobhost.Pipelines
	runKeys    *rangerun.Keyring
	finder     *heartbeat.Finder
	driverHost *heartbeat.DriverHost
	reporter   *heartbeat.Reporter
	recovery   *recoverer.Local
	drain      *drain.Drainer
	jobs       *jobhost.Host
	checks     *checks.Host
	history    history.Recorder

	// These are values, so that components which are created before them can be given their methods.
	fnService fnservice.Service
	inspect   inspect.Service

	jobsReady     atomic.Bool // jobs is set
	dispatching   atomic.Bool // dispatcher is set
	diskAdmission *datadir.Admission
	gossip        *gossip.Gossip
	gossiped      atomic.Pointer[map[ids.StoreID]string] // addresses of living members

	listener   machine.Listener
	guard      *rpc.Guard
	creds      peerCredentials
	grpc       *grpc.Server
	frames     frames.Door
	turns      *turn.Turns
	http       *http.Server
	web        machine.Listener
	doorClient *doors.Client
	door       *httpdoor.Door
	page       *web.Pages      // as door
	redisDoor  *redisdoor.Door // nil without Options.RedisListen

	// background is the context of the node's goroutines. cancel ends it, and wg waits for them.
	background context.Context
	cancel     context.CancelFunc
	wg         sync.WaitGroup
	ticking    context.CancelFunc

	replicaCounter replicas.Counter

	ready    atomic.Bool
	caughtUp atomic.Bool // the replicas have applied what they missed before the start
	led      atomic.Bool // since the start, a round of replicaCounter has found a leader for each range
}

// start runs the steps that the package comment lists, and undoes them if one fails.
func start(ctx context.Context, o Options) (*node, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o, err := o.withDefaults().resolve(ctx)
	if err != nil {
		return nil, err
	}
	creds, err := o.credentials()
	if err != nil {
		return nil, err // before any data is touched
	}
	o.TLSNodeName = creds.own.NodeName()
	n := &node{o: o, started: o.machine.Now(), creds: creds, cmap: &clustermap.Map{}}
	if host, ok := o.machine.(interface{ DelaySync() }); ok {
		n.speed.Fault = host.DelaySync
	}
	n.Node = Node{httpSecure: o.exposesHTTP(), shutDown: n.stop, failed: make(chan struct{}), stopped: make(chan struct{})}
	n.log = n.o.Logger
	n.limitClients()
	n.background, n.cancel = context.WithCancel(context.Background())
	steps := []func(context.Context) error{
		n.listen, n.openDirectory, n.openAuthority, n.listenForOldCluster, n.identify, n.assemble, n.openStore, n.startGossip, n.serve, n.startLoops, n.openDoors, n.serveHTTP,
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			n.abandon()
			return nil, err
		}
	}
	n.gossipAddress, n.hasLeft = n.gossip.Address(), n.reporter.HasLeft
	n.ready.Store(true)
	go n.stopWhenLeft()
	go n.stopWithEngine()
	n.log.Info("node started", "cluster", n.ident.ClusterID, "node", n.ident.NodeID, "store", n.ident.StoreID,
		"address", n.address, "http", n.httpAddress, "gossip", n.gossipAddress)
	return n, nil
}

// fail records a failure that ends the node.
func (n *node) fail(err error) {
	n.mu.Lock()
	first := n.mu.failure == nil
	if first {
		n.mu.failure = err
	}
	n.mu.Unlock()
	if first {
		n.ready.Store(false)
		close(n.failed) // Wait returns the failure
	}
}

// failure returns why the node has failed; nil if it has not.
func (n *node) failure() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.failure
}

// listen binds the addresses first, so that one that is in use is noticed before any data is touched.
func (n *node) listen(context.Context) error {
	var err error
	if n.listener, err = n.o.machine.Listen(n.o.Listen); err != nil {
		return &ListenError{Address: n.o.Listen, Use: "gRPC", Cause: bindCause(err)}
	}
	if n.web, err = n.o.machine.Listen(n.o.HTTPListen); err != nil {
		return &ListenError{Address: n.o.HTTPListen, Use: "HTTP", Cause: bindCause(err)}
	}
	if n.o.RedisListen != "" {
		if n.redis, err = n.o.machine.Listen(n.o.RedisListen); err != nil {
			return &ListenError{Address: n.o.RedisListen, Use: "Redis", Cause: bindCause(err)}
		}
	}
	// Gossip binds its port itself, later. Whether it is free is checked here; port 0 needs no check.
	if _, port, _ := splitAddress(n.o.GossipListen); port != 0 {
		probe, err := n.o.machine.Listen(n.o.GossipListen)
		if err != nil {
			return &ListenError{Address: n.o.GossipListen, Use: "gossip", Cause: bindCause(err)}
		}
		_ = probe.Close()
	}
	n.httpAddress = n.web.Addr().String()
	n.address = n.listener.Addr().String()
	host, port, err := net.SplitHostPort(n.address)
	switch {
	case err != nil:
		return err
	case n.o.Advertise != "":
		n.address = n.o.advertiseAddress(port)
		if web, port, _ := net.SplitHostPort(n.httpAddress); net.ParseIP(web).IsUnspecified() {
			n.httpAddress = net.JoinHostPort(n.o.host(), port)
		}
	case net.ParseIP(host).IsUnspecified():
		n.log.Warn("other machines can't reach this node at its address; give --advertise", "address", n.address)
	}
	return nil
}

// bindCause removes the address from an error of Listen, because ListenError names it already.
func bindCause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}
	return err
}

// openStore opens the replicas. From here on Raft could send messages, but none comes in yet.
func (n *node) openStore(context.Context) error {
	s, err := raftstore.Open(n.storeOptions())
	if corrupt := (*raftstore.CorruptStoreError)(nil); errors.As(err, &corrupt) {
		return &DirectoryError{Path: n.dir.Path, Cause: fmt.Errorf("its files contradict each other, as in a copy that was made while the node was running: "+
			"start with an empty directory and --join, and the cluster copies the data back (%w)", err)}
	}
	if err != nil {
		return err
	}
	n.store = s
	n.connectStore(s)
	return nil
}

// serve starts to accept gRPC requests.
func (n *node) serve(context.Context) error {
	if n.creds.own != nil {
		for _, fault := range n.creds.own.Files.Faults() {
			n.log.Warn("this node's certificate", "file", n.o.TLS.Cert, "fault", fault)
		}
	}
	if n.dir.Format() >= version.Users { // an earlier driver would never confirm
		n.authority.AwaitConfirmation()
	}
	creds := n.creds.server
	if n.creds.own != nil {
		creds = tlsfiles.Credentials(n.serverTLS)
	}
	calls := callshare.New(authorize.ClaimantOf, n.limits.Connections.Each()/2)
	n.alerts.Watch(calls.Usage)
	n.activity = activity.New(n.ident.StoreID, n.cmap.Named)
	n.wg.Go(func() { n.activity.Run(n.background) })
	creds = n.activity.Credentials(n.frames.Credentials(creds))
	n.grpc = grpc.NewServer(slices.Concat(
		n.limits.ServerOptions(creds),
		n.guard.Options(), activity.Options(), n.checker.Options(), calls.Options(),
	)...)
	authpb.RegisterAuthServer(n.grpc, &authService{n: n})
	locuspb.RegisterLocusServer(n.grpc, &locusService{Service: &n.fnService, n: n})
	locuspb.RegisterNodeServer(n.grpc, &nodeService{Service: &n.fnService, n: n})
	accesspb.RegisterAccessServer(n.grpc, newAccessService(n))
	n.wg.Go(func() {
		if err := n.grpc.Serve(n.listener); err != nil && n.background.Err() == nil {
			n.fail(&ListenError{Address: n.o.Listen, Use: "gRPC", Cause: err})
		}
	})
	return nil
}

// warnAmbiguousCertificate logs that a client has a certificate that a node could use: its owner can act as a node,
// and read and write everything.
//
// The doors of a node are clients with the node's own certificate, which is no cause for a warning.
func (n *node) warnAmbiguousCertificate(c *x509.Certificate) {
	if n.o.TLSNodeName != "" { // the certificate has that name, so it was issued for a node
		return
	}
	hash := sha256.Sum256(c.Raw)
	if slices.ContainsFunc(n.cmap.Nodes(), func(i *locuspb.NodeInfo) bool { return bytes.Equal(i.GetCertificate().GetHash(), hash[:]) }) {
		return
	}
	n.log.Warn("a client certificate could be accepted as a node certificate; limit it to clientAuth, or see --tls-node-name",
		"subject", c.Subject.String(), "serial", c.SerialNumber.Text(16), "hosts", c.DNSNames, "ips", c.IPAddresses)
}

// startLoops starts the goroutines that run for as long as the node does.
func (n *node) startLoops(context.Context) error {
	ticks, stop := context.WithCancel(context.Background())
	n.ticking = stop
	n.wg.Go(func() { n.tick(ticks) })
	prober := &storeProber{options: n.dial, stores: n.silentStores, spawn: n.wg.Go, ctx: n.background, log: n.log}
	n.wg.Go(func() {
		n.driverHost.Run(n.background, func() {
			n.reporter.CheckChanges()
			prober.tick()
			n.countReplicas()
		})
	})
	n.wg.Go(func() { n.reporter.Run(n.background) })
	n.wg.Go(func() { n.askForHeartbeats(n.background, n.driverHost.Awaited) })
	n.wg.Go(func() { n.awaitCatchUp(n.background) })
	n.wg.Go(func() { n.speed.Probe(n.background, n.dir.FS, n.dir.File(datadir.ProbeFile), n.cmap.Nodes) })
	n.wg.Go(func() { n.drain.Run(n.background) })
	n.wg.Go(func() { n.runKeys.Run(n.background) })
	n.wg.Go(func() { n.keeper.Run(n.background) })
	if n.creds.own != nil {
		n.wg.Go(func() { n.creds.own.Watch(n.background, n.log) })
	}
	n.wg.Go(func() { n.preparer.Run(n.background) })
	n.wg.Go(func() { n.jobs.Run(n.background) })
	n.wg.Go(func() { n.jobs.TendHistory(n.background) })
	n.wg.Go(func() { n.pipelines.Run(n.background) })
	n.wg.Go(func() { n.checks.Run(n.background) })
	n.wg.Go(func() { n.tracker.Run(n.background) })
	n.wg.Go(func() { n.history.Run(n.background, func() history.Reading { return takeReading(n) }) })
	n.wg.Go(func() { n.inspect.AssumeKeyspaces(n.background, n.recovery) })
	n.wg.Go(func() { n.inspect.FindOldTransactions(n.background) })
	n.wg.Go(func() { n.alerts.CountMappings(n.background) })
	n.wg.Go(func() { n.disk.Run(n.background, n.reporter.Refresh) })
	return nil
}

// tick drives the store's clock. After a pause of the process there is a single tick, because the ticker drops those
// that were missed. So the pause does not count as silence of the other stores.
func (n *node) tick(ctx context.Context) {
	for range retry.Ticks(ctx, n.o.TickInterval) {
		n.store.Tick()
	}
}
