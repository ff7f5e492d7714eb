package cost

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/locusload"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
)

const (
	nodes     = 3
	valueSize = 128
	// warmUp is the share of a column's operations that are done before it is counted.
	warmUp = 20
)

// Bounds of Options.Operations.
const (
	MinOperations = 1000
	MaxOperations = 1_000_000_000
)

// Options configures Run.
type Options struct {
	Binary string // the locus to run
	Parent string // where the temporary directory is made; empty: the system's place
	// Operations is the number of operations of a column. The column with one client has a fiftieth of it, and those
	// with large values or transfers a quarter.
	Operations int
	// Keys is the number of keys in each keyspace.
	Keys int
	// Only selects the columns whose names contain it.
	Only string
	// Log, if not nil, is called with a line about each next step.
	Log func(string)
}

// Defaults returns the defaults of the command. A million puts fill the memtables of each node several times, so that
// their share of flushes and compactions is in the counts.
func Defaults() Options { return Options{Operations: 1_000_000, Keys: 100_000} }

// Validate checks the options. Its errors use the names of the command's flags.
func (o Options) Validate() error {
	if o.Operations < MinOperations || o.Operations > MaxOperations {
		return fmt.Errorf("--operations %d is not between %d and %d", o.Operations, MinOperations, MaxOperations)
	}
	if len(o.columns()) == 0 {
		return fmt.Errorf("--only %q matches no workload", o.Only)
	}
	return nil
}

func (o Options) columns() []column {
	return slices.DeleteFunc(slices.Clone(columns), func(k column) bool { return !strings.Contains(k.name, o.Only) })
}

// column is a kind of load.
type column struct {
	name    string
	ranges  int
	clients int
	gets    int // in percent; the rest are puts
	share   int // the column has one in so many of Options.Operations
	bulk    int // if not 0, a bulk writer takes the place of the clients, and writes values of this size
	// transfers: each operation is a transaction that exchanges the values of two keys.
	transfers bool
}

var columns = []column{
	{name: "put, 64 ranges, 256 clients", ranges: 64, clients: 256, share: 1},
	{name: "put, 12 ranges, 256 clients", ranges: 12, clients: 256, share: 1},
	{name: "put, 1 range, 256 clients", ranges: 1, clients: 256, share: 1},
	{name: "put, 1 range, 1 client", ranges: 1, clients: 1, share: 50},
	{name: "95% get, 12 ranges, 64 clients", ranges: 12, clients: 64, gets: 95, share: 1},
	{name: "transfer, 64 ranges, 256 clients", ranges: 64, clients: 256, transfers: true, share: 4},
	{name: "bulk, 64 ranges", ranges: 64, bulk: valueSize, share: 1},
	{name: "bulk, 1 range", ranges: 1, bulk: valueSize, share: 1},
	{name: "bulk 1 kB, 64 ranges", ranges: 64, bulk: 1000, share: 4},
	{name: "bulk 1 kB, 1 range", ranges: 1, bulk: 1000, share: 4},
}

// Run starts the nodes, loads the data, and counts.
func Run(ctx context.Context, o Options) (r *Report, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if o.Log == nil {
		o.Log = func(string) {}
	}
	o.Log("starting three nodes")
	c, err := cluster.Launch(ctx, cluster.Options{Binary: o.Binary, In: o.Parent, Args: cluster.NoSplits()}, nodes, time.Minute)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Remove()) }()
	r = &Report{Version: c.Version, System: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.NumCPU(), Operations: o.Operations}
	loaded := make(map[int]bool)
	for _, k := range o.columns() {
		ranges := k.ranges
		if loaded[ranges] {
			continue
		}
		loaded[ranges] = true
		o.Log(fmt.Sprintf("loading %d keys into a keyspace with %d ranges", o.Keys, ranges))
		if err := locusload.Prepare(ctx, c.DB, keyspaceWith(ranges), ranges, nil); err != nil {
			return nil, err
		}
		data := load.Defaults()
		data.Keys, data.ValueSize = o.Keys, valueSize
		if err := locusload.Fill(ctx, c.DB.Keyspace(keyspaceWith(ranges)), data, nil); err != nil {
			return nil, err
		}
	}
	for _, k := range o.columns() {
		o.Log(k.name)
		counts, err := k.count(ctx, o, c.Nodes(), c.DB)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", k.name, err)
		}
		r.Columns = append(r.Columns, Column{Name: k.name, Operations: o.Operations / k.share, PerOperation: counts})
	}
	return r, nil
}

func keyspaceWith(ranges int) string { return fmt.Sprintf("ranges-%d", ranges) }

// count does the column's operations and returns what the nodes did for one. A put is answered when a majority has it, so
// both counts begin when the last replica has come to rest.
func (k column) count(ctx context.Context, o Options, on []*cluster.Node, db *client.DB) (map[string]float64, error) {
	operations := o.Operations / k.share
	ks, work := db.Keyspace(keyspaceWith(k.ranges)), k.work
	if k.bulk != 0 {
		work = k.writeBulk
	}
	if err := work(ctx, db, ks, operations/warmUp, o.Keys); err != nil {
		return nil, err
	}
	_, before, err := countersAtRest(ctx, on)
	if err != nil {
		return nil, err
	}
	if err := work(ctx, db, ks, operations, o.Keys); err != nil {
		return nil, err
	}
	after, _, err := countersAtRest(ctx, on)
	if err != nil {
		return nil, err
	}
	out := make(map[string]float64)
	for name, n := range after {
		out[name] = (n - before[name]) / float64(operations)
	}
	return out, nil
}

// work does a number of operations on random keys. Each client begins the next one when the last one has ended. It
// returns the first error: a repeated operation would be counted twice.
func (k column) work(ctx context.Context, db *client.DB, ks *client.Keyspace, operations, keys int) error {
	target := locusload.NewTransactor(db, ks)
	var begun atomic.Int64
	return parallel.Loop(ctx, k.clients, func(i int) parallel.Step {
		rng, values := rand.New(rand.NewPCG(1, uint64(i))), load.NewValues(uint64(i), valueSize)
		var key []byte
		return func(ctx context.Context) (bool, error) {
			if begun.Add(1) > int64(operations) {
				return false, nil
			}
			n := rng.Uint64N(uint64(keys))
			key = load.AppendKey(key[:0], n)
			if k.transfers {
				other := (n + 1 + rng.Uint64N(uint64(max(1, keys-1)))) % uint64(keys)
				return true, target.Transfer(ctx, key, load.AppendKey(nil, other))
			}
			if rng.IntN(100) < k.gets {
				_, _, err := target.Get(ctx, key)
				return true, err
			}
			return true, target.Put(ctx, key, values.Next())
		}
	})
}

// writeBulk writes records with a bulk writer, in random key order. It cycles through the keys, because the writer
// would combine writes to one key that are close together.
func (k column) writeBulk(ctx context.Context, _ *client.DB, ks *client.Keyspace, operations, keys int) error {
	w := ks.BulkWriter(ctx, client.BulkOptions{})
	order, values := rand.New(rand.NewPCG(1, 0)).Perm(keys), load.NewValues(0, k.bulk)
	var key []byte
	for i := range operations {
		key = load.AppendKey(key[:0], uint64(order[i%keys]))
		if w.Put(key, values.Next()) != nil {
			break // Close returns the error
		}
	}
	return w.Close()
}
