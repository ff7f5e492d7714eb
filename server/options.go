package server

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/tlsfiles"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rangesize"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/server/checker"
	"github.com/locuskv/locus/server/internal/auth/certs"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/member/memory"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/server/rpc"
	"github.com/locuskv/locus/udf"
)

// Defaults of Options.
const (
	DefaultListen = "127.0.0.1:7400"
	DefaultData   = "locus-data"
	// DefaultDeadAfter is the default of Options.DeadAfter.
	DefaultDeadAfter = 5 * time.Minute
	// DefaultDeadFor is the default that Options.DeadAfter has in the first release.
	//
	// Deprecated: The default is DefaultDeadAfter.
	DefaultDeadFor = 30 * time.Second
	// DefaultCheckPeriod is the default of Options.CheckPeriod.
	DefaultCheckPeriod = checker.DefaultPeriod
	// DefaultMaxRangeBytes is the size at which the first ranges of a keyspace split if Options.MaxRangeBytes is 0.
	DefaultMaxRangeBytes = rangesize.Small
	// DefaultMergeAfter is the default of Options.MergeAfter.
	DefaultMergeAfter = time.Hour
	// DefaultMaxRangeRequests is the default of Options.MaxRangeRequests.
	DefaultMaxRangeRequests = load.DefaultMaxRequests
	// DefaultSlowRequestThreshold is the default of Options.SlowRequestThreshold.
	DefaultSlowRequestThreshold = time.Second

	gossipOffset  = 10000
	httpOffset    = 20000
	maxPort       = 65535
	loopbackHost  = "127.0.0.1"
	exposedListen = "0.0.0.0:7400"
)

// Options configure a node. The zero value of every field selects a documented default; Validate checks them
// together.
type Options struct {
	// Data is the node's own directory; made if missing. Default "locus-data".
	Data string
	// CompiledDir holds the machine code of WebAssembly modules. Nodes of one machine may share it, so that each
	// module is compiled once there. Its files are executed: nobody else may write to it. Only folders whose names
	// begin with "wazero-" are created and deleted there. Default: in Data.
	CompiledDir string
	// Listen is the host:port of gRPC, for clients and nodes alike. Default 127.0.0.1:7400. Port 0 takes a
	// free one, for gossip and HTTP as well.
	Listen string
	// Advertise is the host or host:port under which others reach this node. Default: where it listens.
	Advertise string
	// DialFrom is the IP address that connections to other nodes come from. Default: the system's choice. It allows a
	// proxy between nodes of one machine to tell them apart ("locus check").
	DialFrom string
	// GossipListen is the host:port of membership gossip (TCP and UDP). Default: Listen's host, its port
	// plus 10000, or minus 10000 where that is past 65535.
	GossipListen string
	// GossipAdvertise is the IP address at which others gossip with this node. Set it if the name in Advertise may be
	// missing or stale when the node starts, as that of a new pod is. Default: the address of Advertise.
	GossipAdvertise string
	// HTTPListen is the host:port of health checks, metrics, profiles, data (package doors/http) and the dashboard. On
	// loopback it takes no TLS. Elsewhere, which Insecure forbids, it does. With permissions, all but the health checks
	// needs a token or a certificate. Default: 127.0.0.1,
	// Listen's port plus 20000, or minus 20000 where that is past 65535.
	HTTPListen string
	// exposedHTTP takes HTTPListen for an address that other machines can reach, in tests.
	exposedHTTP bool
	// RedisListen is the host:port for clients that speak Redis's protocol (package doors/redis), with TLS unless
	// Insecure. Default: none.
	RedisListen string
	// RedisKeyspace is the keyspace that these clients see. Default "default".
	RedisKeyspace string
	// Join are gRPC addresses of nodes of the cluster to join. Empty nodes that all have the same list wait for
	// client.Init. An empty directory without Join begins a cluster by itself.
	Join []string

	// NewCluster begins a cluster at once. Without it, a node that is to begin one listens for 3 s first, unless it
	// is on loopback or at a free port: if a cluster looks for a member at its address, Start fails with
	// *OldClusterError. It is for one start by hand, and not for a service's file: there, a node that loses its data
	// would begin a second cluster. A directory that has a cluster keeps it.
	NewCluster bool

	// Insecure turns TLS off, and no gossip key is required. Such a node listens on loopback only.
	Insecure bool
	// Expose lets a single Insecure node in a container accept gRPC connections from outside. Anyone who can reach the
	// port has full access. Listen then defaults to 0.0.0.0:7400, and all other addresses stay on loopback.
	Expose bool
	// TLS files (PEM). Required without Insecure. A new cluster with TLS enforces permissions, and its administrator is
	// the client certificate with the common name "root".
	TLS TLSFiles
	// TLSNodeName is a DNS name that the certificate of every node must be valid for, besides its host, and that
	// no other certificate has. Permissions require it, and so does a new cluster with TLS.
	// Default: "node.locus.internal", if this node's certificate has that name.
	TLSNodeName string
	// AuditLog is the file to which the node appends its audit log: administrative actions and refusals, as JSON lines.
	// Default: none.
	AuditLog string
	// GossipKey encrypts gossip: base64 of 16, 24 or 32 bytes. Required outside loopback.
	GossipKey string

	// Functions are the native functions that this node offers. May be nil.
	Functions *udf.Registry

	// CapacityBytes is how much this store may hold; 0: what the file system has.
	CapacityBytes uint64
	// MinFreeBytes is how much of the disk must stay free: below it, ranges with a replica here take deletes and no
	// puts. Default: 5% of the capacity, at least 1 GiB and at most 4 GiB; on small disks 20%, or up to
	// half if a compaction needs it.
	MinFreeBytes uint64
	// SmallFiles makes an empty node take about 60 MB of disk instead of 350 MB, for tests and trials. The node is slower
	// with much data, and its reserve may not suffice to delete data once the disk is full.
	SmallFiles bool
	// fileSystem stands in for statfs in tests.
	fileSystem func() (capacity, available uint64, err error)
	// machine is that of the context of Start.
	machine machine.Machine
	// lookup stands in for the machine's resolver in tests.
	lookup lookup
	// advertiseIP is GossipAdvertise or the address of Advertise, once the options are resolved; nil without both.
	advertiseIP net.IP
	// DeadAfter is how long a store may be silent before its replicas are replaced. A shorter time also replaces those
	// of nodes that merely restart; a longer one leaves ranges at two replicas for longer. That of the node with the
	// placement driver counts, so give all nodes the same. Default 5 min.
	DeadAfter time.Duration
	// Zone names what fails together with this node, such as a rack or a data center. Once all nodes have one, the
	// replicas of each range are spread over the zones. Default: none.
	Zone string
	// Region names the group of zones that this node is in. Once all nodes have one, the replicas of each range are spread
	// over the regions first. Default: none.
	Region string
	// CheckPeriod is the time between two comparisons of the replicas of a range that this node leads. A shorter one finds
	// damage earlier, and reads all data more often, with at most a tenth of a core. Default 24 h; at least a second. With a
	// negative value the node compares replicas only when it is asked to.
	CheckPeriod time.Duration
	// TickInterval is the unit of Raft's timeouts: elections take 10 to 20 of it. Default 100 ms.
	TickInterval time.Duration
	// Reads says how a leaseholder confirms a linearizable read. With "lease", the default, it asks no quorum if its lease
	// is valid both by its own clock and by that of a caller on another machine. That assumes that the rates of running
	// clocks differ by at most a twentieth. With "index" it always asks a quorum, and assumes nothing about clocks.
	Reads string
	// HeartbeatInterval is how often the node reports to the placement driver. Default 1 s.
	HeartbeatInterval time.Duration
	// MaxClockOffset is how far another node's clock may lead this one's. Default 500 ms.
	MaxClockOffset time.Duration
	// SnapshotRate bounds the bytes per second of all outgoing snapshots. Default 64 MiB/s.
	SnapshotRate int64
	// MaxRangeBytes is the size, in bytes of user keys and values, above which a range is split. A smaller limit makes
	// more ranges: more parallel work and smaller snapshots, but more memory and a larger map per node. By default it is
	// 96 MiB until a keyspace has two ranges for each node, and 768 MiB from then on.
	MaxRangeBytes uint64
	// MaxRangeRequests is the rate of requests per second above which a range is split, if it lasts for 10 s and the
	// node has more requests than the average of all. So is one that needs a quarter of a core, or more in proportion if
	// this limit is raised. Default 2,500.
	MaxRangeRequests uint64
	// MergeAfter is how long the data of small ranges must be unchanged before they merge automatically. They wait for
	// the retention window in any case. Default 1 hour.
	MergeAfter time.Duration
	// Retention is how long overwritten versions stay readable at least; client.DB.SetRetention keeps them longer.
	// It is meant for tests, and must be the same on all nodes. Default 10 minutes.
	Retention time.Duration
	// loadSampling and loadMinBusy stand in for the constants in tests.
	loadSampling uint32
	loadMinBusy  time.Duration
	// unreadBudget and checkpointTicks stand in for the store's defaults in tests.
	unreadBudget    int64
	checkpointTicks int
	// rangeSizes follows from MaxRangeBytes. Tests scale the default down.
	rangeSizes rangesize.Policy
	// workBytes stands in for the gateway's default in tests.
	workBytes int
	// broadcastBytes stands in for pipeline.MaxJoined in tests.
	broadcastBytes uint64
	// supports stands in for version.Supported in tests, and watchVersion is called with each step of hearVersion.
	supports version.Number
	// regularHeartbeats lets tests make regular heartbeats rarer than HeartbeatInterval can.
	regularHeartbeats time.Duration
	watchVersion      func(step string)
	// watchCompiler wraps the compiler in tests; may be nil.
	watchCompiler func(functions.Compiler) functions.Compiler
	// maxCompiled replaces the default size of the module cache.
	maxCompiled int
	// Memory is the budget, in bytes, from which the node sizes its caches and queues. It does not include the page cache.
	// The three options that follow override their parts. Default: half of the container's memory limit, or else a quarter
	// of the machine's memory; at least 768 MiB. See also HeapLimit.
	Memory int64
	// MemTableBytes sizes the engine's memtables: 15% of it is the largest entry, which has to hold a range's
	// session table twice when it splits. Nodes add up to 4 MiB, so that they flush at different times. Default 64 MiB,
	// or 51 MiB with Compression.
	MemTableBytes int64
	// ScanCacheBytes bounds the cache of the records that functions have scanned, which are read from it when
	// functions run again. Default: a share of Memory; a negative value disables the cache.
	ScanCacheBytes int64
	// ShuffleMemory bounds the memory in which pipelines sort, join and keep rows. What does not fit goes to the disk. More lets
	// more parts work at the same time: one for each 64 MiB. Default: a share of Memory; at least 128 MiB.
	ShuffleMemory int64
	// Compression is the codec of the engine's new files: "none", "snappy" or "zstd". It saves disk space and costs CPU
	// time. It may differ between nodes and between starts, and takes effect from cluster version 20. Default "none".
	Compression string

	// Version is what the node calls itself in status and gossip. Default "dev".
	Version string
	// Logger takes the node's log. Default: slog.Default.
	Logger *slog.Logger
	// SlowRequestThreshold is the duration from which a request is logged as a warning, with the time of each of its
	// stages. Default 1 s. A negative value turns this log off.
	SlowRequestThreshold time.Duration
	// TracerProvider creates the spans of requests that carry a trace context. It must not block, so it should export in
	// batches. The caller shuts it down after the node has stopped. Default: no spans.
	TracerProvider trace.TracerProvider
}

// What Options.Reads may be.
const (
	readLease = "lease"
	readIndex = "index"
)

// readMode returns Reads in the form that the store takes.
func (o Options) readMode() raftstore.ReadMode {
	if o.Reads == readIndex {
		return raftstore.ReadIndex
	}
	return raftstore.ReadLease
}

// TLSFiles name PEM files: the authority that signs nodes and clients, and this node's certificate and
// key, which serve both as server and as client.
type TLSFiles struct{ CA, Cert, Key string }

func (f TLSFiles) empty() bool { return f == TLSFiles{} }

// withDefaults fills in what was left out.
func (o Options) withDefaults() Options {
	o.Data = cmp.Or(o.Data, DefaultData)
	if o.Expose {
		o.Listen = cmp.Or(o.Listen, exposedListen)
		o.Advertise = cmp.Or(o.Advertise, loopbackHost)
	}
	o.Listen = cmp.Or(o.Listen, DefaultListen)
	o.Version = cmp.Or(o.Version, "dev")
	o.Reads = cmp.Or(o.Reads, readLease)
	if host, port, err := splitAddress(o.Listen); err == nil {
		if o.Expose {
			host = loopbackHost
		}
		o.GossipListen = cmp.Or(o.GossipListen, net.JoinHostPort(host, strconv.Itoa(follow(port, gossipOffset))))
		o.HTTPListen = cmp.Or(o.HTTPListen, net.JoinHostPort(loopbackHost, strconv.Itoa(follow(port, httpOffset))))
	}
	o.DeadAfter = cmp.Or(o.DeadAfter, DefaultDeadAfter)
	o.CheckPeriod = cmp.Or(o.CheckPeriod, DefaultCheckPeriod)
	o.SlowRequestThreshold = cmp.Or(o.SlowRequestThreshold, DefaultSlowRequestThreshold)
	o.TickInterval = cmp.Or(o.TickInterval, 100*time.Millisecond)
	o.HeartbeatInterval = cmp.Or(o.HeartbeatInterval, time.Second)
	o.loadMinBusy = cmp.Or(o.loadMinBusy, load.DefaultMinBusy)
	o.supports = cmp.Or(o.supports, version.Supported)
	if o.watchVersion == nil {
		o.watchVersion = func(string) {}
	}
	o.SnapshotRate = cmp.Or(o.SnapshotRate, 64<<20)
	o.MergeAfter = cmp.Or(o.MergeAfter, DefaultMergeAfter)
	if o.MaxRangeBytes != 0 {
		o.rangeSizes = rangesize.Policy{Small: o.MaxRangeBytes}
	} else if o.rangeSizes.Small == 0 {
		o.rangeSizes = rangesize.Policy{Small: rangesize.Small, Large: rangesize.Large}
	}
	o.MaxRangeRequests = cmp.Or(o.MaxRangeRequests, DefaultMaxRangeRequests)
	o.loadSampling = cmp.Or(o.loadSampling, load.DefaultSampling)
	if engine.Compression(o.Compression).Enabled() {
		// The buffer of a flush grows by doubling, and with 64 MiB the compressed copies would make it double once more.
		o.MemTableBytes = cmp.Or(o.MemTableBytes, leastMemTable)
	}
	o.MemTableBytes = cmp.Or(o.MemTableBytes, 64<<20)
	if o.Memory == 0 {
		o.Memory = memory.Default()
	}
	plan := o.memoryPlan()
	o.ShuffleMemory, o.ScanCacheBytes = cmp.Or(o.ShuffleMemory, plan.Shuffle), cmp.Or(o.ScanCacheBytes, plan.ScanCache)
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return o
}

// follow derives a port from the gRPC port; port 0 gives 0.
func follow(port, offset int) int {
	switch {
	case port == 0:
		return 0
	case port+offset > maxPort:
		return port - offset
	default:
		return port + offset
	}
}

// Validate checks the options together. The error is one line that names the option.
func (o Options) Validate() error {
	o = o.withDefaults()
	addresses := []struct{ name, value string }{
		{"--listen", o.Listen}, {"--gossip-listen", o.GossipListen}, {"--http-listen", o.HTTPListen},
	}
	if o.RedisListen != "" {
		addresses = append(addresses, struct{ name, value string }{"--redis-listen", o.RedisListen})
	}
	for _, a := range addresses {
		if _, _, err := splitAddress(a.value); err != nil {
			return optionError(a.name, "%q: %v", a.value, err)
		}
	}
	if o.Advertise != "" {
		if _, _, err := splitAddress(o.advertiseAddress("0")); err != nil {
			return optionError("--advertise", "%q: %v", o.Advertise, err)
		}
	}
	if o.MergeAfter < 0 {
		return optionError("--merge-after", "%s is negative", o.MergeAfter)
	}
	if o.Retention != 0 && o.Retention < time.Second {
		return optionError("--retention", "%s is less than a second", o.Retention)
	}
	if o.DialFrom != "" && net.ParseIP(o.DialFrom) == nil {
		return optionError("--dial-from", "%q is not an IP address", o.DialFrom)
	}
	if ip := net.ParseIP(o.GossipAdvertise); o.GossipAdvertise != "" && (ip == nil || ip.IsUnspecified()) {
		return optionError("--gossip-advertise", "%q is not the IP address of a machine", o.GossipAdvertise)
	}
	for _, j := range o.Join {
		if _, port, err := splitAddress(j); err != nil || port == 0 {
			return optionError("--join", "%q is not HOST:PORT of a node", j)
		}
	}
	if o.NewCluster && len(o.Join) > 0 {
		return optionError("--new-cluster", "it conflicts with --join: a node with --join creates a cluster only on \"locus init\"")
	}
	if o.Insecure && o.exposesHTTP() {
		return optionError("--http-listen", "%q is not on loopback, and with --insecure anyone who can reach it could read and write all data; give --tls-ca, --tls-cert and --tls-key instead", o.HTTPListen)
	}
	if o.RedisKeyspace != "" {
		if err := keys.CheckName(o.RedisKeyspace); err != nil {
			return optionError("--redis-keyspace", "%v", err)
		}
	}
	if o.Region != "" {
		if err := keys.CheckRegion(o.Region); err != nil {
			return optionError("--region", "%v", err)
		}
	}
	if o.Zone != "" {
		if err := keys.CheckZone(o.Zone); err != nil {
			return optionError("--zone", "%v", err)
		}
	}
	if o.CheckPeriod > 0 && o.CheckPeriod < time.Second {
		return optionError("--check-period", "%s is less than a second", o.CheckPeriod)
	}
	if o.Reads != readLease && o.Reads != readIndex {
		return optionError("--reads", "%q is neither %s nor %s", o.Reads, readLease, readIndex)
	}
	if !engine.Compression(o.Compression).Valid() {
		return optionError("--compression", "%q is not none, snappy or zstd", o.Compression)
	}
	if err := o.validateNumbers(); err != nil {
		return err
	}
	if err := o.validateSecurity(); err != nil {
		return err
	}
	_, err := o.gossipKey()
	return err
}

func (o Options) validateSecurity() error {
	exposed := []struct{ name, value string }{{"--listen", o.Listen}, {"--gossip-listen", o.GossipListen}}
	if o.Advertise != "" {
		exposed = append(exposed, struct{ name, value string }{"--advertise", o.advertiseAddress("0")})
	}
	if o.GossipAdvertise != "" {
		exposed = append(exposed, struct{ name, value string }{"--gossip-advertise", net.JoinHostPort(o.GossipAdvertise, "0")})
	}
	if o.Expose {
		if !o.Insecure {
			return optionError("--expose", "it requires --insecure; with TLS, give --listen and --advertise instead")
		}
		exposed = exposed[1:] // all but --listen
	}
	if o.Insecure {
		if !o.TLS.empty() || o.TLSNodeName != "" {
			return optionError("--insecure", "it conflicts with --tls-ca, --tls-cert, --tls-key and --tls-node-name: give one or the other")
		}
		if o.RedisListen != "" {
			exposed = append(exposed, struct{ name, value string }{"--redis-listen", o.RedisListen})
		}
		for _, a := range exposed {
			if !onLoopback(a.value) {
				return optionError("--insecure", "it allows loopback addresses only, and %s is %q; give --tls-ca, --tls-cert and --tls-key instead", a.name, a.value)
			}
		}
		return nil
	}
	if o.TLS.CA == "" || o.TLS.Cert == "" || o.TLS.Key == "" {
		return optionError("--tls-ca, --tls-cert and --tls-key", "all three are required, and \"locus cert\" makes them (or --insecure, on loopback)")
	}
	for _, a := range exposed {
		if !onLoopback(a.value) && o.GossipKey == "" {
			return optionError("--gossip-key", "it is required because %s is %q, outside loopback", a.name, a.value)
		}
	}
	return nil
}

// OptionError says which option a node can't start with.
type OptionError struct{ Option, Reason string }

func (e *OptionError) Error() string { return "server: " + e.Option + ": " + e.Reason }

func optionError(option, format string, args ...any) error {
	return &OptionError{Option: option, Reason: fmt.Sprintf(format, args...)}
}

// gossipKey decodes GossipKey; nil when there is none.
func (o Options) gossipKey() ([]byte, error) {
	if o.GossipKey == "" {
		return nil, nil
	}
	key, err := base64.StdEncoding.DecodeString(o.GossipKey)
	if err != nil {
		return nil, optionError("--gossip-key", "it is not base64")
	}
	switch len(key) {
	case 16, 24, 32:
		return key, nil
	}
	return nil, optionError("--gossip-key", "it decodes to %d bytes, not to 16, 24 or 32", len(key))
}

// gossipMAC proves to the nodes of a cluster that a joining node has their gossip key, without revealing the key.
// Nil: no key.
func (o Options) gossipMAC(nodeID string) ([]byte, error) {
	key, err := o.gossipKey()
	if err != nil || key == nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(nodeID))
	return mac.Sum(nil), nil
}

// advertiseAddress returns the address that others dial: Advertise, with the port that the node listens on if it
// names none.
func (o Options) advertiseAddress(port string) string {
	if _, _, err := net.SplitHostPort(o.Advertise); err == nil {
		return o.Advertise
	}
	return net.JoinHostPort(o.Advertise, port)
}

// peerCredentials are the server's and the client's side of mutual TLS, or of connections without TLS.
type peerCredentials struct {
	server, client credentials.TransportCredentials
	own            *certs.Certificate // nil without TLS
}

func (o Options) credentials() (peerCredentials, error) {
	if o.Insecure {
		return peerCredentials{server: insecure.NewCredentials(), client: insecure.NewCredentials()}, nil
	}
	own, err := certs.Open(tlsfiles.Paths(o.TLS), o.host(), o.TLSNodeName, o.Logger)
	if bad, ok := errors.AsType[*tlsfiles.Error](err); ok {
		err = &OptionError{Option: bad.Flag, Reason: bad.Reason}
	} else if bad, ok := errors.AsType[*certs.NameError](err); ok {
		err = &OptionError{Option: "--tls-node-name", Reason: bad.Reason}
	}
	if err != nil {
		return peerCredentials{}, err
	}
	return peerCredentials{own: own, server: tlsfiles.Credentials(own.ServerConfig), client: tlsfiles.Credentials(own.ClientConfig)}, nil
}

// host returns the name or the IP address by which others call this node.
func (o Options) host() string {
	address := o.Listen
	if o.Advertise != "" {
		address = o.advertiseAddress("0")
	}
	host, _, _ := splitAddress(address) // it is valid
	return host
}

// dialOptions are those of connections to other nodes.
func (o Options) dialOptions(creds peerCredentials) []grpc.DialOption {
	return append(rpc.DialOptions(creds.client), grpc.WithContextDialer(o.dialer()))
}

// dialer makes direct connections to other nodes.
func (o Options) dialer() rpc.DialFunc {
	return rpc.LimitDial(machine.Dialer(o.machine, net.ParseIP(o.DialFrom)))
}

// splitAddress parses host:port with a numeric port.
func splitAddress(s string) (host string, port int, err error) {
	host, p, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, errors.New("it is not HOST:PORT")
	}
	port, err = strconv.Atoi(p)
	if err != nil || port < 0 || port > maxPort {
		return "", 0, fmt.Errorf("%q is not a port", p)
	}
	return host, port, nil
}

// onLoopback reports whether an address can certainly be reached from this machine only.
func onLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}
