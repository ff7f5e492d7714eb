package importrules

// module is the path of the module, with which the import paths of all components begin.
const module = "github.com/locuskv/locus/"

// component is a folder with everything below it, except folders that have a rule of their own. Paths are relative to
// the module's root.
type component struct {
	path string
	// knows lists the folders that the component may import, with everything below them (but see leaf). It may always
	// import itself and the folders inside it that have a rule of their own.
	knows []string
	// tests lists what its _test.go files may import in addition.
	tests []string
	// never lists packages, with everything below them, that the component must not import.
	never []string
	// because is the reason for the rule, for the error message.
	because string
}

// leaf stands for every package of internal/ that has no rule of its own: hlc, keys, packed and so on.
const leaf = "internal"

// components is the table of rules. The longest path that fits a file decides.
var components = []component{
	{
		path: "api", knows: with(),
		because: "api has the messages and errors that nodes and clients share: it knows only leaf packages",
	},
	{
		path: leaf, knows: []string{"tuple", "txn"},
		because: "a leaf package knows no component, so that every component may know it",
	},
	{
		path: "internal/protocol/backlog", knows: with("api"), never: []string{"net", "os"},
		because: "restores and stores encode a backlog in one way: it knows api and leaf packages",
	},
	{
		path: "internal/protocol/clientcore", knows: with("api", "internal/protocol/frontier", "internal/protocol/message"), never: []string{"net", "os"},
		because: "the client's core is driven by simulations: it knows api and leaf packages, and does no I/O",
	},
	{
		path: "internal/protocol/coverage", knows: with("api"), never: []string{"net", "os"},
		because: "stores, clients and the simulation judge coverage in one way: it knows api and leaf packages",
	},
	{
		path: "internal/admin/feedread", knows: with("api", "client", "internal/protocol/clientcore", "internal/protocol/frontier", "internal/protocol/rawclient", "internal/protocol/version"), tests: []string{"locustest"},
		because: "changes are read through a client, with its user's rights",
	},
	{
		path: "internal/protocol/rawclient", knows: with("internal/protocol/clientcore"),
		because: "the client imports this package to fill it",
	},
	{
		path: "internal/protocol/frontier", knows: with("api"), never: []string{"net", "os"},
		because: "how far changes are read is counted in one way by clients and triggers: it knows api and leaf packages",
	},
	{
		path: "internal/admin/health", knows: with("client"),
		because: "health is what the client's status says of a cluster, for commands and benchmarks alike",
	},
	{
		path: "internal/admin/inventory", knows: with("client"),
		because: "queues and locks are found as every program can find them, with its user's rights",
	},
	{
		path: "internal/protocol/message", knows: with("api"), never: []string{"net", "os"},
		because: "what a message says is read in one way by clients, nodes and ranges: it knows api and leaf packages",
	},
	{
		path: "internal/protocol/share", knows: with("api"), never: []string{"net", "os"},
		because: "every shared limit is divided by one rule, and refuses with an error of api",
	},
	{
		path: "internal/protocol/tunnel", knows: with("api"),
		because: "clients and nodes open tunnels in one way: it knows api and leaf packages",
	},
	{
		path: "internal/protocol/recovery", knows: with("api"), never: []string{"net", "os"},
		because: "the steps of a recovery follow from surveys alone, so that the simulation takes the same ones",
	},
	{
		path: "internal/protocol/replicacheck", knows: with("api"), never: []string{"net", "os", "google.golang.org/grpc"},
		because: "the checker reaches stores through an interface, so that the simulation runs it too",
	},
	{
		path: "internal/testutil/ophistory", knows: nil, never: []string{"net", "os"},
		because: "the checker of histories knows no cluster, so that simulations and real processes are checked alike",
	},
	{
		path: "internal/protocol/onnode", knows: with("api"), never: []string{"net", "os"},
		because: "the hooks by which a node uses the client depend on neither of them",
	},
	{
		path: "internal/suites/tablemodel", knows: nil, tests: with("bench/cluster", "client", "internal/admin/tableclient", "locustest", "udf"),
		because: "the model of tables is only a test, and uses tables as programs do",
	},
	{
		path: "internal/suites/seams", knows: nil,
		tests:   with("api", "backup", "client", "examples", "internal/admin/tableclient", "lock", "locustest", "queue", "server", "sink", "table", "tuple", "udf"),
		because: "the table of features and events is only a test, and uses the features as programs do",
	},
	{
		path: "internal/suites/roundtrips", knows: nil, tests: with("backup", "client", "examples", "locustest", "server", "table", "udf"),
		because: "the table of round trips is only a test, and uses the operations as programs do",
	},
	{
		path: "txn", knows: nil, never: []string{"net", "os", "fmt", "reflect"},
		because: "the interface of transactions is compiled into clients, nodes and WebAssembly modules",
	},
	{
		path: "tuple", knows: nil, never: []string{"net", "os"},
		because: "keys are encoded in the same way in clients, nodes and WebAssembly modules",
	},
	{
		path: "table", knows: []string{"internal/structures/tables", "tuple", "txn"}, tests: []string{"client", "internal/testutil/simnet", "locustest", "udf"}, never: []string{"net", "os"},
		because: "the same tables work in clients, nodes and WebAssembly modules",
	},
	{
		path: "table/tabledb", knows: with("client", "internal/admin/tableclient", "table"),
		because: "only this part of tables needs a client",
	},
	{
		path: "internal/admin/tableclient", knows: with("client"), tests: []string{"backup", "locustest", "table"},
		because: "Go programs, commands and the HTTP API manage tables in one way, with their user's rights",
	},
	{
		path: "internal/protocol/version", knows: with("api"), never: []string{"net", "os"},
		because: "the cluster's version is asked where something begins, and answers with an error of api",
	},
	{
		path: "raftstore", knows: with("api", "internal/protocol/coverage", "internal/protocol/recovery", "internal/protocol/frontier", "internal/protocol/message", "internal/protocol/version"), tests: []string{"internal/protocol/clientcore"}, never: []string{"net"},
		because: "the store knows api and leaf packages; network, functions and placement reach it through its interfaces",
	},
	{
		path: "raftstore/storesim", knows: with("api", "internal/protocol/coverage", "internal/protocol/recovery", "raftstore", "raftstore/engine", "raftstore/raftlog", "internal/protocol/clientcore", "internal/protocol/frontier", "internal/protocol/message", "internal/protocol/version", "internal/testutil/ophistory", "internal/protocol/replicacheck"), never: []string{"net", "os"},
		because: "the simulation puts stores and clients into one goroutine: no network, no disk",
	},
	{
		path: "raftstore/engine", knows: with(),
		because: "the engine is versioned ordered storage and knows nothing of Raft or ranges",
	},
	{
		path: "raftstore/raftlog", knows: with(),
		because: "the log knows groups and entries, not what they mean",
	},
	{
		path: "raftstore/rowcache", knows: with(), never: []string{"net", "os"},
		because: "the row cache knows keys, sequences and bytes; the store decides what to put into it",
	},
	{
		path: "raftstore/internal/entry", knows: with(), never: []string{"net", "os"},
		because: "what an entry says depends on its bytes only, so that all replicas read the same",
	},
	{
		path: "raftstore/internal/session", knows: with("api", "raftstore/engine", "raftstore/internal/entry"),
		never:   []string{"net", "os"},
		because: "sessions are read from the engine, and change by what the entries of the range write",
	},
	{
		path: "raftstore/internal/merge", knows: with("api", "raftstore/internal/entry"), never: []string{"net", "os"},
		because: "the next step of a merge depends only on descriptors and applied states",
	},
	{
		path: "raftstore/internal/feed",
		knows: with("api", "internal/protocol/message", "raftstore/engine", "raftstore/internal/entry", "raftstore/internal/locks",
			"raftstore/internal/retention", "raftstore/internal/storefmt", "raftstore/internal/tail"),
		never:   []string{"net", "os"},
		because: "change feeds read the engine and the tails, and reach replicas through interfaces",
	},
	{
		path: "raftstore/internal/tail", knows: with("raftstore/internal/entry"), never: []string{"net", "os"},
		because: "a tail has entries and those who wait for them; the store decides what becomes of both",
	},
	{
		path: "raftstore/internal/locks", knows: with("raftstore/internal/entry"), never: []string{"net", "os"},
		because: "locks know what conflicts with what; the store decides who waits",
	},
	{
		path: "raftstore/internal/jobeval", never: []string{"net", "os"},
		knows:   with("api", "internal/protocol/backlog", "internal/protocol/frontier", "internal/protocol/message", "raftstore/internal/entry", "raftstore/internal/storefmt"),
		because: "the steps of jobs see one batch through interfaces, and know neither the store nor its replicas",
	},
	{
		path: "raftstore/internal/reserve", knows: with(), never: []string{"net", "os"},
		because: "whose turn it is depends only on the requests and on the times that the store passes in",
	},
	{
		path: "raftstore/internal/fulldisk", knows: with("raftstore/internal/entry"), never: []string{"net", "os"},
		because: "what a full disk takes is decided from the sizes of writes alone, without reading data or a clock",
	},
	{
		path: "raftstore/internal/footprint", knows: with("api", "raftstore/internal/locks"), never: []string{"net", "os"},
		because: "a transaction is divided by its keys and by the bounds that the caller names, without reading data",
	},
	{
		path: "raftstore/internal/workers", knows: nil, never: []string{"net", "os"},
		because: "workers run steps and do not know what the steps do",
	},
	{
		path: "raftstore/internal/retention", knows: with("api", "raftstore/engine"),
		never:   []string{"net", "os"},
		because: "what is kept depends on times, sequences and the versions in the engine",
	},
	{
		path: "placement", knows: with("api", "internal/protocol/message", "internal/protocol/version"), never: []string{"net", "os"},
		because: "placement decides on values, so that a simulation can run weeks in seconds",
	},
	{
		path: "placement/simulate", knows: with("api", "placement"), never: []string{"net", "os"},
		because: "the model of a cluster knows the planner, and its caller describes the cluster",
	},
	{
		path: "udf", knows: with("api"), tests: []string{"examples"},
		because: "functions see the store through small interfaces that udf declares",
	},
	{
		path: "udf/operators", knows: with("api", "udf"), tests: []string{"examples"},
		because: "the operators are functions like others: they know how functions are declared, and no server",
	},
	{
		path: "docs", knows: nil,
		because: "the tests of the documentation only read files",
	},
	{
		path: "locustest", knows: with("client", "internal/admin/health", "server", "udf"),
		because: "test clusters are embedded nodes, as any program can start them",
	},
	{
		path: "udf/conformance", knows: nil, tests: with("client", "lock", "locustest", "queue", "server", "table", "udf"),
		because: "the guests of all languages are tested on a cluster, as programs use them",
	},
	{
		path: ".", knows: nil,
		because: "the root package only embeds source files",
	},
	{
		path: "udf/guest/guesttest", knows: with("lock", "queue", "table", "udf/guest", "udf/internal"),
		because: "the tests of guests need only packages that are copied into a new project",
	},
	{
		path: "udf/guest", knows: []string{"udf/internal", "internal/record/packed", "internal/structures/undolog", "txn"},
		because: "the guest SDK is compiled into WebAssembly modules and must stay small",
	},
	{
		path: "client", knows: with("api", "internal/protocol/clientcore", "internal/protocol/coverage", "internal/protocol/frontier", "internal/protocol/message", "internal/protocol/onnode", "internal/protocol/rawclient", "internal/protocol/version"), tests: []string{"lock", "locustest", "queue", "server", "table", "udf", "examples"},
		because: "programs that call a cluster must not link a node",
	},
	{
		path: "client/internal/transport", knows: with("api", "internal/protocol/clientcore", "internal/protocol/onnode", "internal/protocol/tunnel", "internal/protocol/version"),
		because: "the transport carries what the client's core decides, and knows nothing of the client's API",
	},
	{
		path: "client/internal/conformance", tests: []string{"bench/cluster", "internal/testutil/httprecord", "internal/testutil/testflag"},
		because: "the suite sees nodes and clients only as processes",
	},
	{
		path: "client/otellocus", knows: with("api", "client"), tests: []string{"locustest", "server", "udf"},
		because: "tracing uses the client's public hook, so that programs that do not trace do not link OpenTelemetry",
	},
	{
		path: "backup", knows: with("api", "client", "internal/protocol/clientcore", "internal/admin/feedread", "internal/protocol/rawclient", "internal/protocol/version", "server/shuffle"), tests: []string{"internal/admin/tableclient", "locustest", "server", "udf"},
		because: "a backup reads the cluster as every program can, with its user's rights",
	},
	{
		path: "backup/internal/jobstate", tests: []string{"backup", "locustest", "udf"},
		knows:   with("api", "backup/internal", "client", "internal/protocol/backlog", "internal/admin/feedread", "internal/protocol/frontier", "internal/protocol/rawclient", "udf/operators"),
		because: "a backlog has the changes that a trigger's condition selects, so the restore evaluates that as a node would",
	},
	{
		path: "backup/s3", knows: []string{"internal/base/parallel", "internal/base/retry"}, tests: []string{"internal/testutil/testflag"},
		because: "a bucket keeps files and does not know what is in them",
	},
	{
		path: "backup/s3/s3test", knows: with("backup/s3/internal/egress"),
		because: "the server of the tests is a program like any other",
	},
	{
		path: "rewind", knows: with("client", "internal/admin/feedread", "internal/admin/inventory", "internal/admin/tableclient", "udf/operators"), tests: []string{"lock", "locustest", "queue", "server", "sink", "table", "udf"},
		because: "a rewind reads and writes as every program can, with its user's rights",
	},
	{
		path: "queue", knows: with("client", "internal/admin/inventory"), tests: []string{"locustest", "udf"},
		because: "producers and workers are clients, and must not link a node",
	},
	{
		path: "lock", knows: with("client"), tests: []string{"locustest", "backup", "server"},
		because: "locks use the cluster as every program can, with its user's rights",
	},
	{
		path: "sink", knows: with("client"), tests: []string{"locustest", "server"},
		because: "a sink reads changes as every program can, with its user's rights: nodes never call out",
	},
	{
		path: "server", knows: with("api", "internal/admin/inventory", "internal/protocol/recovery", "client", "internal/protocol/clientcore", "internal/protocol/frontier", "internal/protocol/message", "internal/protocol/onnode", "internal/protocol/tunnel", "internal/protocol/version", "placement", "raftstore", "udf"), tests: []string{"examples", "internal/admin/health", "internal/admin/tableclient", "locustest", "queue", "sink"},
		because: "server connects the components; programs know it, and it knows no program",
	},
	{
		path: "server/internal/dispatch", knows: with("api", "internal/protocol/message", "internal/protocol/version", "raftstore", "server/clustermap", "server/internal", "udf"),
		tests:   []string{"server/rpc"},
		because: "requests are admitted with the components that the dispatcher is given: it knows neither Node nor the client",
	},
	{
		path:  "server/internal/compute/queryplan",
		knows: with("api", "client", "internal/admin/tableclient", "internal/protocol/version", "server/clustermap", "server/gateway", "udf/operators"), tests: []string{"locustest", "server", "table"},
		because: "indexes are read as every client reads them, with the permissions of the query's user",
	},
	{
		path: "server/jobs", knows: with("api", "internal/protocol/message"), never: []string{"net", "os", "google.golang.org/grpc"},
		because: "what becomes of a job is decided without I/O; package server carries it out",
	},
	{
		path: "server/shuffle", knows: with("api"), never: []string{"net", "google.golang.org/grpc"},
		because: "a shuffle sorts bytes, and reaches other nodes through a function",
	},
	{
		path: "server/pipeline", knows: with("api", "internal/protocol/message", "internal/protocol/version", "raftstore", "server/clustermap", "server/gateway", "server/shuffle", "udf/operators"),
		tests: []string{"udf"}, never: []string{"net", "google.golang.org/grpc"},
		because: "a pipeline reaches nodes through interfaces, so that its tests can fail them; package server connects it",
	},
	{
		path: "server/checker", knows: with("api", "internal/protocol/replicacheck"), never: []string{"net", "google.golang.org/grpc"},
		because: "a node adds only the files of reports to the comparison that the simulation runs too",
	},
	{
		path: "server/events", knows: with("api", "internal/protocol/frontier", "raftstore", "udf"), never: []string{"net", "os", "google.golang.org/grpc"},
		because: "triggers, schedules and windows see their range through an interface; package server connects it",
	},
	{
		path: "server/doors", knows: with("client", "internal/admin/inventory", "internal/admin/tableclient", "lock", "queue"), tests: []string{"table", "locustest", "server", "udf", "examples"}, never: []string{"google.golang.org/grpc"},
		because: "a door is a client and can do only what any program can: with a node's own connections, everybody with curl would be a node (U2)",
	},
	{
		path: "server/doors/doorstest", knows: with("client", "examples", "locustest", "server", "udf"),
		because: "the tests of doors share a node",
	},
	{
		path: "server/history", knows: with("api"), never: []string{"net", "os", "google.golang.org/grpc"},
		because: "the history gets counters and other nodes' samples through functions; package server connects it",
	},
	{
		path: "server/web", knows: with("client", "internal/admin/health", "server/history"), tests: []string{"locustest", "server", "udf", "examples"}, never: []string{"google.golang.org/grpc"},
		because: "the page is a client, like a door, and tells what commands tell",
	},
	{
		path: "cmd", knows: with(".", "api", "backup", "bench", "client", "examples", "internal/admin/health", "internal/admin/inventory", "internal/admin/tableclient", "lock", "placement/simulate", "queue", "raftstore/storesim", "rewind", "server", "sink", "udf"),
		tests:   []string{"table", "locustest", "internal/protocol/version"},
		because: "a command has flags and wiring only: all other work belongs to the components",
	},
	{
		path: "cmd/locus/internal/commands/demo", knows: with("bench/cluster", "client", "cmd/locus/internal", "examples", "internal/admin/health", "queue", "table", "udf"),
		because: "the demo uses a cluster as programs do",
	},
	{
		path: "deploy", knows: nil, tests: []string{"bench/cluster", "client", "internal/testutil/testflag", "locustest", "server", "udf", "internal/testutil/testflag"},
		because: "deploy has files for other programs; its tests compare them with a node",
	},
	{
		path: "examples", knows: []string{"client", "locustest", "queue", "server", "table", "tuple", "txn", "udf"}, tests: []string{"internal/record/packed", "internal/testutil/testflag", "internal/testutil/httprecord"},
		because: "examples show what users can write, and users see no internal package",
	},
	{
		path: "bench", knows: with("api", "backup", "queue", "client", "examples", "internal/admin/health", "internal/admin/tableclient", "lock", "internal/protocol/version", "server", "sink", "table", "tuple", "udf"),
		tests:   []string{"locustest"},
		because: "load generators and checkers see a cluster from outside",
	},
	{
		path:    "bench/functions",
		knows:   with("bench/cluster", "bench/load", "client", "examples", "internal/admin/health", "raftstore/engine", "udf"),
		because: "functions on the nodes are compared with reads through a client, and with the engine's own iterator",
	},
	{
		path: "bench/history", knows: []string{"internal/testutil/ophistory"}, never: []string{"net", "os"},
		because: "histories are recorded and checked without knowing a cluster",
	},
	{
		path: "bench/load", knows: with(), never: []string{"net", "os"},
		because: "the load generator drives any store through its Target: it knows leaf packages, and does no I/O",
	},
	{
		path: "bench/load/locusload", knows: []string{"client", "bench/cluster", "bench/load", "table", "tuple"}, tests: []string{"internal/testutil/simnet", "internal/testutil/testflag", "locustest", "server", "udf", "examples"},
		because: "Locus is measured through the client that users have",
	},
	{
		path: "bench/load/children", knows: with(),
		because: "a child process is one process, whatever it serves",
	},
	{
		path: "bench/load/sidebyside", knows: with("client", "bench/cluster", "bench/internal", "bench/load", "bench/tpcc", "internal/admin/health", "lock"),
		because: "all stores are driven as processes, in the same way",
	},
	{
		path: "bench/tpcc/app", knows: []string{"txn"}, never: []string{"net", "os"},
		because: "the same transactions run in clients, in procedures and on etcd",
	},
}

// with lists some components and the leaf packages, including the public ones, tuple and txn.
func with(components ...string) []string {
	return append(components, leaf, "internal/protocol/share", "tuple", "txn")
}

// owner says which components may import some external modules.
type owner struct {
	imports    []string // import paths, with everything below them
	components []string // folders that may import them, with everything below
	tests      bool     // whether every test may
}

// owners lists the external modules that only some components may import, so that replacing a module changes only
// those. All other modules may be imported anywhere.
var owners = []owner{
	{imports: []string{"github.com/dgraph-io/badger", "github.com/dgraph-io/ristretto"}, components: []string{"raftstore/engine"}},
	{imports: []string{"go.etcd.io/raft"}, components: []string{"raftstore"}},
	// Other packages hold B-trees through internal/base/ordered, so that their importers do not compile the trees again.
	{
		imports:    []string{"github.com/tidwall/btree"},
		components: []string{"internal/base/ordered", "raftstore/engine", "raftstore/internal/overlay"}, tests: true,
	},
	{imports: []string{"github.com/hashicorp"}, components: []string{"server"}},
	{imports: []string{"github.com/tetratelabs/wazero"}, components: []string{"udf"}},
	{
		imports:    []string{"github.com/expr-lang/expr", "github.com/DataDog/sketches-go", "github.com/axiomhq/hyperloglog"},
		components: []string{"udf/operators"},
	},
	{imports: []string{"github.com/tidwall/gjson"}, components: []string{"udf/operators", "cmd/locus/internal/files/parquetfile"}},
	{imports: []string{"github.com/parquet-go", "github.com/pierrec/lz4"}, components: []string{"cmd/locus/internal/files/parquetfile"}},
	{imports: []string{"google.golang.org/grpc"}, components: []string{"api", "client", "server", "cmd", "bench", "internal/base/tlsfiles", "internal/protocol/tunnel"}},
	{
		imports:    []string{"go.opentelemetry.io"},
		components: []string{"client/otellocus", "server", "cmd/locus/internal/commands/startcmd/otlp", "examples/tracing"},
	},
	{imports: []string{"github.com/evanw/esbuild"}, components: []string{"cmd/locus/internal/build/jsbuild"}},
	{imports: []string{"go.mongodb.org"}, components: []string{"cmd/locus/internal/files/dump"}},
	{imports: []string{"github.com/minio"}, components: []string{"backup/s3"}},
	{imports: []string{"github.com/robfig/cron"}, components: []string{"server/internal/cron"}},
	{imports: []string{"github.com/HdrHistogram"}, components: []string{"bench/load"}},
	{imports: []string{"github.com/prometheus"}, components: []string{"server", "bench"}},
	{imports: []string{"github.com/spf13", "github.com/vbauerster"}, components: []string{"cmd"}},
	{imports: []string{"github.com/anishathalye/porcupine"}, components: []string{"bench/history", "internal/testutil/ophistory"}, tests: true},
	{imports: []string{"github.com/stretchr/testify", "github.com/cockroachdb/datadriven"}, components: []string{"raftstore/engine/enginetest"}, tests: true},
}
