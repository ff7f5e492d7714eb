package pipeline

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/server/shuffle"
)

// The keyspaces of the fake cluster.
var (
	ordersLayout    = keys.Layout{ID: 1}
	customersLayout = keys.Layout{ID: 2}
	targetLayout    = keys.Layout{ID: 3, Partition: keys.PartitionHash}
)

const (
	fakeStores = 4
	fakeTime   = hlc.Timestamp(1 << 40)
)

type record struct{ key, value []byte } // the key is global

// fake is a cluster of real workers with very little memory, over records that never change. While it has faults left, any
// request may find that a store has died, that its range has split or moved, or that its answer is lost.
type fake struct {
	gateway.Cluster // has the methods that no run calls
	t               testing.TB
	records         []record // in order
	partBytes       int
	fetchBytes      uint64 // bounds the rows of one ReadOutput; 0: no bound
	version         version.Number
	broadcastBytes  uint64
	nodes           Nodes // through which runs reach the fake

	mu      sync.Mutex
	rng     *rand.Rand
	faults  int
	chance  float64
	starts  [][]byte // of the ranges, in order
	leaders []ids.StoreID
	workers map[ids.StoreID]*Worker
	dirs    map[ids.StoreID]string
	down    ids.StoreID // this store does not come back
	reads   int         // parts that have read records
	stages  map[locuspb.Stage]int
}

func newFake(t testing.TB, seed uint64, records []record) *fake {
	f := &fake{
		t: t, records: records, version: version.Queries, rng: rand.New(rand.NewPCG(seed, 0)), starts: [][]byte{nil}, leaders: []ids.StoreID{1},
		workers: map[ids.StoreID]*Worker{}, dirs: map[ids.StoreID]string{}, stages: map[locuspb.Stage]int{},
	}
	f.nodes = f
	f.partBytes = []int{1 << 10, 8 << 10, 64 << 10}[seed%3]
	for _, store := range f.Stores() {
		f.restart(store)
	}
	for range 5 {
		f.split()
	}
	return f
}

func (f *fake) restart(store ids.StoreID) {
	f.dirs[store] = f.t.TempDir() // the old process may still write to the old one
	w, err := newWorker(store, fakeNode{f}, 1<<20, 16<<10, shuffle.Options{
		Dir: f.dirs[store], Parts: 2, Kept: 40 << 10, SortBytes: 8 << 10, Disk: largeDisk,
	})
	require.NoError(f.t, err)
	f.workers[store] = w
}

func largeDisk() (available, least uint64, err error) { return 1 << 40, 0, nil }

func (f *fake) anyStore() ids.StoreID {
	for {
		if store := ids.StoreID(1 + f.rng.IntN(fakeStores)); store != f.down {
			return store
		}
	}
}

func (f *fake) split() {
	key := f.records[f.rng.IntN(len(f.records))].key
	if i, found := slices.BinarySearchFunc(f.starts, key, bytes.Compare); !found {
		f.starts, f.leaders = slices.Insert(f.starts, i, key), slices.Insert(f.leaders, i, f.anyStore())
	}
}

// kill lets a store lose its outputs and its leases.
func (f *fake) kill(store ids.StoreID) {
	f.restart(store)
	for i, leader := range f.leaders {
		if leader == store {
			f.leaders[i] = f.anyStore()
		}
	}
}

// reach returns the worker of a store, perhaps after a fault. answered says whether its answer will arrive.
func (f *fake) reach(store ids.StoreID) (w *Worker, answered bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	answered = true
	if f.faults > 0 && f.rng.Float64() < f.chance {
		f.faults--
		victim := f.anyStore()
		switch f.rng.IntN(5) {
		case 0:
			f.split()
		case 1:
			answered = false
		case 2:
			if f.down == 0 {
				f.down = victim
			}
			fallthrough
		default:
			f.kill(victim)
		}
	}
	if store == f.down {
		return nil, false
	}
	return f.workers[store], answered
}

func (f *fake) Stores() []ids.StoreID { return []ids.StoreID{1, 2, 3, fakeStores} }
func (f *fake) Learn([]api.Route)     {}
func (f *fake) Refresh()              {}

func (f *fake) Tile(span keys.Span) (pieces []clustermap.Piece) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, start := range f.starts {
		d := &topology.Descriptor{ID: ids.RangeID(i + 1), Span: keys.Span{Start: start}, Replicas: []topology.Replica{{Store: f.leaders[i]}}}
		if i+1 < len(f.starts) {
			d.Span.End = f.starts[i+1]
		}
		if d.Span.Overlaps(span) {
			pieces = append(pieces, clustermap.Piece{Span: d.Span.Intersect(span), Route: api.Route{Descriptor: d, Leaseholder: f.leaders[i]}})
		}
	}
	return pieces
}

var errConnection = &api.RetryError{Reason: "the connection broke"}

func (f *fake) RunPart(ctx context.Context, store ids.StoreID, req *locuspb.RunPartRequest) (*locuspb.RunPartResponse, error) {
	w, answered := f.reach(store)
	if w == nil {
		return nil, errConnection
	}
	resp := w.RunPart(ctx, req)
	f.mu.Lock()
	f.stages[req.Part.Stage]++
	f.mu.Unlock()
	if !answered {
		return nil, errConnection
	}
	return resp, ctx.Err()
}

func (f *fake) ReadOutput(_ context.Context, store ids.StoreID, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
	if f.fetchBytes > 0 {
		req.MaxBytes = min(req.MaxBytes, f.fetchBytes)
	}
	if w, answered := f.reach(store); answered {
		return w.ReadOutput(req), nil
	}
	return nil, errConnection
}

func (f *fake) KeepOutputs(_ context.Context, store ids.StoreID, req *locuspb.KeepOutputsRequest) (*locuspb.KeepOutputsResponse, error) {
	if w, answered := f.reach(store); answered {
		return w.KeepOutputs(req), nil
	}
	return nil, errConnection
}

// fakeNode is what a worker sees of the fake.
type fakeNode struct{ *fake }

func (n fakeNode) Layout(context.Context, ids.KeyspaceID) (keys.Layout, error) {
	return targetLayout, nil
}

func (n fakeNode) Read(_ context.Context, req *locuspb.RunRangeRequest, each func([]byte) error) (*locuspb.RunRangeResponse, error) {
	span, resp := api.SpanFromProto(req.Span), &locuspb.RunRangeResponse{}
	if len(n.Tile(span)) > 1 {
		return nil, &api.EpochMismatchError{}
	}
	n.mu.Lock()
	n.reads++
	n.mu.Unlock()
	first, _ := slices.BinarySearchFunc(n.records, span.Start, func(r record, key []byte) int { return bytes.Compare(r.key, key) })
	var batch []byte
	for _, r := range n.records[first:] {
		if !span.Contains(r.key) {
			break
		}
		if len(batch) >= int(req.WorkBytes) {
			resp.Resume = r.key
			break
		}
		batch = packed.Append(batch, r.key[ordersLayout.HeaderLen():], r.value, 1, 0)
		resp.Records++
	}
	return resp, each(batch)
}

func (f *fake) newRun(def *locuspb.Pipeline) *Run {
	clock := hlc.NewSteadyClock(time.Now, func() time.Duration { return 0 }, time.Second)
	r, err := NewRun(Options{Nodes: f.nodes, Ranges: f, Clock: clock, PartBytes: f.partBytes, Version: f.version, BroadcastBytes: f.broadcastBytes}, "run", def, fakeTime)
	require.NoError(f.t, err)
	f.t.Cleanup(r.Close)
	return r
}

// requireEmpty ends the run, after which no node may keep anything.
func (f *fake) requireEmpty() {
	f.faults, f.down = 0, 0
	End(f.t.Context(), f, "run")
	for store, w := range f.workers {
		stats := w.Stats()
		files, _ := os.ReadDir(f.dirs[store]) // it may not exist
		require.Equal(f.t, []int{0, 0, 0, 0}, []int{int(stats.Memory), int(stats.Disk), len(files), len(w.tables.mu.runs)}, "store %d", store)
	}
}

// lines is a Sink that keeps each row as the text of its cells.
type lines struct {
	columns int
	rows    []string
	onRow   func()
}

func (l *lines) Progress(uint64, uint64) error { return nil }

func (l *lines) Row(cells []byte) error {
	var row []string
	for len(cells) > 0 {
		size, n := binary.Uvarint(cells)
		row, cells = append(row, string(cells[n:n+int(size)])), cells[n+int(size):]
	}
	if len(row) != l.columns {
		return fmt.Errorf("the row %q does not have %d cells", row, l.columns)
	}
	l.rows = append(l.rows, strings.Join(row, " "))
	if l.onRow != nil {
		l.onRow()
	}
	return nil
}
