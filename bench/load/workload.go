package load

import (
	"fmt"
	"strings"

	"github.com/locuskv/locus/internal/base/lists"
)

// Kind is a kind of operation, as it appears in reports.
type Kind string

// The kinds of operations.
const (
	Get    Kind = "get"    // linearizable read of one loaded key
	Put    Kind = "put"    // overwrite one loaded key
	Insert Kind = "insert" // write a new key
	Scan   Kind = "scan"   // read records in key order
	// ReadModifyWrite reads a key and then writes it. It is not atomic, as in YCSB.
	ReadModifyWrite Kind = "read-modify-write"
	// Increment atomically adds one to a key, which is the same for all clients.
	Increment Kind = "increment"
	// Transfer reads two loaded keys and writes both in one transaction. One is in the lower half of the keys and one in the
	// upper, so with an even number of ranges it always has two of them.
	Transfer Kind = "transfer"
)

// kinds lists all kinds in the order of reports.
var kinds = []Kind{Get, Put, Insert, Scan, ReadModifyWrite, Increment, Transfer}

// The distributions of keys.
const (
	Uniform = "uniform"
	Zipfian = "zipfian"
	Latest  = "latest"
)

// maxScan is the maximum number of records in one scan. The number is uniformly distributed from 1 on, as in YCSB's
// workload E.
const maxScan = 100

// shortScan is the number of records that each scan of the workload scan asks for.
const shortScan = 20

// keyedPut is the workload put with a new idempotency key in the context of each write. Only Locus takes note of it.
const keyedPut = "keyed-put"

// These workloads insert new keys. On Locus they insert records into a table with two indexes, which are local in a
// partitioned table and global in a plain one.
const (
	InsertLocal  = "insert-local"
	InsertGlobal = "insert-global"
)

// workload is a mix of operations.
type workload struct {
	name   string
	choice string
	parts  []part
}

// part is a share of the operations.
type part struct {
	kind    Kind
	percent int // the parts of a workload add up to 100
}

// workloads lists all workloads. Those of YCSB are the core workloads of "Benchmarking Cloud Serving Systems with YCSB"
// (Cooper et al., SoCC 2010) with one field per record.
var workloads = []workload{
	{"put", Uniform, []part{{Put, 100}}},
	{"get", Uniform, []part{{Get, 100}}},
	{"scan", Uniform, []part{{Scan, 100}}},
	{"mix", Uniform, []part{{Get, 95}, {Put, 5}}},
	{"counter", Uniform, []part{{Increment, 100}}},
	{"transfer", Uniform, []part{{Transfer, 100}}},
	{keyedPut, Uniform, []part{{Put, 100}}},
	{InsertLocal, Uniform, []part{{Insert, 100}}},
	{InsertGlobal, Uniform, []part{{Insert, 100}}},
	{"ycsb-a", Zipfian, []part{{Get, 50}, {Put, 50}}},
	{"ycsb-b", Zipfian, []part{{Get, 95}, {Put, 5}}},
	{"ycsb-c", Zipfian, []part{{Get, 100}}},
	{"ycsb-d", Latest, []part{{Get, 95}, {Insert, 5}}},
	{"ycsb-e", Zipfian, []part{{Scan, 95}, {Insert, 5}}},
	{"ycsb-f", Zipfian, []part{{Get, 50}, {ReadModifyWrite, 50}}},
}

// Workloads returns the names of the workloads.
func Workloads() []string {
	return lists.Map(workloads, func(w workload) string { return w.name })
}

func workloadNamed(name string) (workload, error) {
	for _, w := range workloads {
		if w.name == name {
			return w, nil
		}
	}
	if name == "" {
		return workload{}, fmt.Errorf("--workload is required: %s", strings.Join(Workloads(), ", "))
	}
	return workload{}, fmt.Errorf("--workload %q is none of %s", name, strings.Join(Workloads(), ", "))
}

// kindAt returns the kind of operation for a number from 0 to 99.
func (w workload) kindAt(n int) Kind {
	for _, p := range w.parts {
		if n -= p.percent; n < 0 {
			return p.kind
		}
	}
	return w.parts[len(w.parts)-1].kind
}
