package importrules

import "slices"

// module is the path of the module. All paths in the rules are relative to it, and include the folders below them.
const module = "github.com/locuskv/locus/"

// layers lists the shared packages from the bottom up. Each may import those before it.
var layers = []string{
	"txn", "tuple", "internal/base",
	"internal/ids", "internal/hlc", "internal/keys", "internal/topology",
	"internal/text", "internal/record", "internal/structures",
	"api", "internal/protocol",
	"client", "internal/admin",
}

// upTo returns a layer, those below it, and some more folders.
func upTo(layer string, more ...string) []string {
	return slices.Concat(layers[:slices.Index(layers, layer)+1], more)
}

// outside returns what a program that uses or embeds a cluster may import, and some more folders. Every test may import these.
func outside(more ...string) []string {
	return append(upTo("internal/admin", "backup", "bench", "examples", "internal/testutil", "lock", "locustest", "queue", "rewind",
		"server", "sink", "table", "udf", "internal/tableload"), more...)
}

// component is a folder that may import itself and the folders that it knows.
type component struct {
	path    string
	knows   []string
	because string // the reason, for the error message
}

// components lists what is built on the layers. The longest path that fits a file decides.
var components = []component{
	// The parts of a node do not know each other.
	{"raftstore", upTo("internal/protocol"), "network, functions and placement reach the store through its interfaces"},
	{"raftstore/engine", upTo("internal/record"), "the engine knows nothing of Raft or ranges"},
	{"raftstore/raftlog", upTo("internal/record"), "the log does not know what its entries mean"},
	{"raftstore/storesim", upTo("internal/protocol", "internal/testutil", "raftstore"), "the simulation has only stores and clients' cores"},
	{"placement", upTo("internal/protocol"), "placement decides on values"},
	{"udf", upTo("internal/protocol"), "functions see the store through interfaces that udf declares"},
	{"server", upTo("internal/admin", "placement", "raftstore", "udf"), "server connects the parts, and knows no program"},

	// These are compiled into WebAssembly modules.
	{"table", upTo("internal/structures"), "the same tables work in clients, nodes and guests"},
	{"udf/guest", []string{"internal/record/packed", "internal/structures/undolog", "internal/text/rawjson", "tuple", "txn", "udf/internal"}, "the SDK must stay small"},
	{"udf/guest/guesttest", upTo("internal/structures", "lock", "queue", "table", "udf/guest", "udf/internal"), "it is copied into new projects"},

	// These are clients. With a node's own connections, every user of the HTTP API would have the rights of a node (U2).
	{"server/doors", upTo("internal/admin", "lock", "queue"), isClient},
	{"server/web", upTo("internal/admin", "server/history"), isClient},
	{"backup", upTo("internal/admin", "server/shuffle", "udf/operators"), isClient},
	{"rewind", upTo("internal/admin", "udf/operators"), isClient},
	{"table/tabledb", upTo("internal/admin", "table"), isClient},
	{"lock", upTo("internal/admin"), isClient},
	{"queue", upTo("internal/admin"), isClient},
	{"sink", upTo("internal/admin"), isClient},

	// These are programs and tests.
	{"cmd", outside(".", "placement/simulate", "raftstore/storesim"), "commands have only flags and wiring"},
	{"examples", []string{"client", "locustest", "queue", "server", "table", "tuple", "txn", "udf"}, "users see no internal package"},
	{"bench", outside("raftstore/engine"), isOutside},
	{"internal/tableload", outside(), isOutside},
	{"locustest", outside(), isOutside},
	{"server/doors/doorstest", outside(), isOutside},
	{"backup/s3/s3test", outside(), isOutside},
	{"internal/suites", outside(), isOutside},
	{"internal/testutil", upTo("internal/base"), "the tests of every layer use it"},
	{".", nil, hasFiles},
	{"deploy", nil, hasFiles},
	{"docs", nil, hasFiles},
}

const (
	isClient  = "it is a client, and can do only what any program can"
	isOutside = "it sees a cluster from outside"
	hasFiles  = "it has only files and their tests"
)

const grpc = "google.golang.org/grpc"

// ban keeps some imports out of some folders, except in tests.
type ban struct {
	imports, in, except []string
	because             string
}

var bans = []ban{
	{
		imports: []string{"net", "os", grpc},
		in: []string{
			"txn", "tuple", "table", "internal/record", "internal/protocol", "internal/testutil/ophistory",
			"placement", "raftstore/internal", "raftstore/rowcache", "raftstore/storesim", "server/events", "server/history", "server/jobs",
			"bench/history", "bench/load", "bench/tpcc/app",
		},
		except: []string{
			"internal/protocol/tunnel", "internal/protocol/frames",
			"bench/load/children", "bench/load/locusload", "bench/load/sidebyside",
		},
		because: "it does no I/O, so that simulations and guests can run it",
	},
	{
		imports: []string{"net", grpc}, in: []string{"raftstore", "server/checker", "server/pipeline", "server/shuffle"},
		because: "other nodes reach it through its interfaces",
	},
	{imports: []string{grpc}, in: []string{"server/doors", "server/web"}, except: []string{"server/doors/doorstest"}, because: isClient},
	{imports: []string{"fmt", "reflect"}, in: []string{"txn"}, because: "it is compiled into the smallest guests"},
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
	{imports: []string{"github.com/tidwall/gjson"}, components: []string{"udf/operators", "internal/suites/oversize", "cmd/locus/internal/files/parquetfile"}},
	{imports: []string{"github.com/parquet-go", "github.com/pierrec/lz4"}, components: []string{"cmd/locus/internal/files/parquetfile"}},
	{
		imports: []string{grpc}, tests: true,
		components: []string{
			"api", "client", "server", "cmd", "bench",
			"internal/base/tlsfiles", "internal/protocol/tunnel", "internal/protocol/frames",
		},
	},
	{
		imports:    []string{"go.opentelemetry.io"},
		components: []string{"client/otellocus", "server", "cmd/locus/internal/commands/startcmd/otlp", "examples/tracing"}, tests: true,
	},
	{imports: []string{"github.com/evanw/esbuild"}, components: []string{"cmd/locus/internal/build/jsbuild"}},
	{imports: []string{"go.mongodb.org"}, components: []string{"cmd/locus/internal/files/dump"}},
	{imports: []string{"github.com/coder/websocket"}, components: []string{"server/doors/internal/socket", "bench"}, tests: true},
	{imports: []string{"github.com/minio"}, components: []string{"backup/s3"}},
	{imports: []string{"github.com/robfig/cron"}, components: []string{"internal/text/cron"}},
	{imports: []string{"github.com/HdrHistogram"}, components: []string{"bench/load"}},
	{imports: []string{"github.com/prometheus"}, components: []string{"server", "bench"}},
	{imports: []string{"github.com/spf13", "github.com/vbauerster"}, components: []string{"cmd"}},
	{imports: []string{"github.com/anishathalye/porcupine"}, components: []string{"bench/history", "internal/testutil/ophistory"}, tests: true},
	{imports: []string{"github.com/stretchr/testify", "github.com/cockroachdb/datadriven"}, components: []string{"raftstore/engine/enginetest", "internal/testutil"}, tests: true},
}
