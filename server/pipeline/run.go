package pipeline

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/server/shuffle"
	"github.com/locuskv/locus/udf/operators"
)

const (
	// keepEvery is how often the nodes hear that a run is alive. It is well below shuffle.Orphaned.
	keepEvery = time.Minute
	// keepTimeout bounds the wait for their answers.
	keepTimeout = 2 * time.Second
	// maxLosses is how often one call makes lost outputs again. Then it returns an error that is retryable.
	maxLosses = 10
)

// Nodes reaches the workers. An error of the connection is retryable.
type Nodes interface {
	// Stores lists the stores of the cluster's nodes, without those that are dead.
	Stores() []ids.StoreID
	RunPart(ctx context.Context, store ids.StoreID, req *locuspb.RunPartRequest) (*locuspb.RunPartResponse, error)
	// ReadOutput is a shuffle.Fetch.
	ReadOutput(ctx context.Context, store ids.StoreID, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error)
	KeepOutputs(ctx context.Context, store ids.StoreID, req *locuspb.KeepOutputsRequest) (*locuspb.KeepOutputsResponse, error)
}

// Options of a Run.
type Options struct {
	Nodes Nodes
	// Owner is the user whose share of the nodes' disks the run takes.
	Owner string
	// Ranges says where records are. Its RunRange is not called.
	Ranges gateway.Cluster
	Clock  *hlc.Clock
	// PartBytes is roughly the most bytes of records or rows that a part reads; the default is 32 MiB. Larger parts make
	// fewer outputs, but more work is lost when one fails.
	PartBytes int
	// Version is that of the cluster. Below version.Queries, a join takes whole records, and is always broadcast.
	Version version.Number
	// BroadcastBytes is the size up to which joined sources are broadcast; the default and the maximum is MaxJoined.
	BroadcastBytes uint64
}

// Run coordinates one execution of a pipeline. It is not safe for concurrent use.
type Run struct {
	o        Options
	name     string
	def      *locuspb.Pipeline
	compiled *operators.Pipeline
	ts       hlc.Timestamp

	joined        []*stage
	planned       bool     // it is decided which joins are shuffled
	scans         []*stage // the stages that read and join the records; the last one is scan
	scan, groups  *stage   // groups is nil if the pipeline has none
	last, compact *stage   // the rows are the outputs of one of these
	stages        []*stage

	stop    context.CancelFunc
	keeping sync.WaitGroup
}

// NewRun begins a run at a timestamp. Runs with the same name must have the same pipeline and timestamp. The version of its
// map function is the one that runs. The caller must call Close.
func NewRun(o Options, name string, def *locuspb.Pipeline, ts hlc.Timestamp) (*Run, error) {
	compiled, err := Compile(def)
	if err != nil {
		return nil, err
	}
	o.PartBytes = cmp.Or(o.PartBytes, 32<<20)
	o.BroadcastBytes = cmp.Or(o.BroadcastBytes, MaxJoined)
	r := &Run{o: o, name: name, def: def, compiled: compiled, ts: ts}
	add := func(s *stage) *stage {
		r.stages = append(r.stages, s)
		return s
	}
	side, scan := locuspb.Stage_STAGE_JOINED, locuspb.Stage_STAGE_SCAN
	if o.Version >= version.Queries && len(def.Joins) > 0 {
		side, scan = locuspb.Stage_STAGE_SIDE, locuspb.Stage_STAGE_PROBE
	}
	for i, j := range def.Joins {
		r.joined = append(r.joined, add(&stage{kind: side, join: uint32(i), span: api.SpanFromProto(j.GetSource().GetSpan())}))
	}
	r.scan = add(&stage{kind: scan, span: api.SpanFromProto(def.GetSource().GetSpan()), inputs: r.joined})
	r.last = r.scan
	r.scans = []*stage{r.scan}
	r.planned = scan == locuspb.Stage_STAGE_SCAN
	if compiled.Grouped() {
		r.groups = add(&stage{kind: locuspb.Stage_STAGE_GROUPS, inputs: []*stage{r.last}})
		r.last = r.groups
	}
	if def.Into != 0 && def.Top > 0 {
		r.last = add(&stage{kind: locuspb.Stage_STAGE_TOP, inputs: []*stage{r.last}})
	}
	r.compact = add(&stage{kind: locuspb.Stage_STAGE_COMPACT, inputs: []*stage{r.last}})

	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.keeping.Go(func() { r.keepAlive(ctx) })
	return r, nil
}

// Select narrows what is read of some sources of the pipeline. It must be called before any other method, and only if no
// other run has the same name.
func (r *Run) Select(selections map[*locuspb.Source]*gateway.Selection) {
	narrow := func(s *stage, source *locuspb.Source) {
		if s.selection = selections[source]; s.selection != nil {
			s.span = s.selection.Span
		}
	}
	narrow(r.scan, r.def.GetSource())
	for i, j := range r.def.Joins {
		narrow(r.joined[i], j.GetSource())
	}
}

// Close ends the run's goroutine. Its outputs stay until End is called, or until they are orphans.
func (r *Run) Close() {
	r.stop()
	r.keeping.Wait()
}

// End deletes the outputs of a run on the nodes that answer.
func End(ctx context.Context, nodes Nodes, run string) {
	tell(ctx, nodes, &locuspb.KeepOutputsRequest{Run: run, End: true})
}

func (r *Run) keepAlive(ctx context.Context) {
	for range retry.Ticks(ctx, keepEvery) {
		tell(ctx, r.o.Nodes, &locuspb.KeepOutputsRequest{Run: r.name})
	}
}

// tell sends a request to all nodes, and returns the outputs that they list in time.
func tell(ctx context.Context, nodes Nodes, req *locuspb.KeepOutputsRequest) (outputs []*locuspb.Output) {
	ctx, cancel := context.WithTimeout(ctx, keepTimeout)
	defer cancel()
	stores := nodes.Stores()
	answers := make(chan []*locuspb.Output, len(stores))
	for _, store := range stores {
		go func() {
			resp, _ := nodes.KeepOutputs(ctx, store, req) // a node that does not hear of a run forgets it
			answers <- resp.GetOutputs()
		}()
	}
	for range stores {
		outputs = append(outputs, <-answers...)
	}
	return outputs
}

// Adopt takes over the outputs that the nodes have of earlier runs with the same name.
func (r *Run) Adopt(ctx context.Context) {
	for _, o := range tell(ctx, r.o.Nodes, &locuspb.KeepOutputsRequest{Run: r.name, List: true}) {
		if !r.planned && (o.Stage == locuspb.Stage_STAGE_PROBE || o.Stage == locuspb.Stage_STAGE_MERGE) {
			r.shuffleJoins(o.Shuffled)
		}
		for _, s := range r.stages {
			if s.kind == o.Stage && s.join == o.Join && s.shuffled == o.Shuffled {
				s.add(o)
			}
		}
	}
}

// Rule H3: Only lost outputs are recomputed.
// An output counts as lost only if its node does not confirm it to the coordinator. It is recomputed from the same
// input at the same timestamp. Map functions must therefore be deterministic, and output keys cannot contain
// floating-point sums. A job fails if the checksum of the recomputed keys differs. A client that has already received
// rows from a lost output gets an error.
//
// Without it: a function uses the clock in its key. On the second run, a record falls into a partition that has already
// been read, and is lost.
//
// Tests: TestH3OnlyWhatIsLostIsMadeAgain, TestH3AnOrderByFloatsIsMadeAnew, TestOneBrokenLink,
// TestRowsThatArrivedAreNotRepeated, TestH3AStoreDiesInAMerge, TestH3PositionsAreMadeAnew,
// TestH3AShuffledJoinIsAdopted, TestH3AnOrderKeepsNoPiece; in server/shuffle, TestDamageIsLoss; in server,
// TestQueryRowsGoesOnWithAnotherNode.

// Lost tells the run that some node could not read the outputs on a store. It forgets those that the store does not confirm, so Rows
// makes them again if it needs them (rule H3).
func (r *Run) Lost(ctx context.Context, store ids.StoreID) {
	gone := r.goneFrom(ctx, store)
	for _, s := range r.stages {
		s.outputs = slices.DeleteFunc(s.outputs, gone)
	}
}

// goneFrom asks a store for its outputs, and returns a test for those that it does not have. If it does not answer, it has none.
func (r *Run) goneFrom(ctx context.Context, store ids.StoreID) func(*locuspb.Output) bool {
	limited, cancel := context.WithTimeout(ctx, keepTimeout)
	defer cancel()
	resp, _ := r.o.Nodes.KeepOutputs(limited, store, &locuspb.KeepOutputsRequest{Run: r.name, List: true})
	has := make(map[uint64]bool)
	for _, o := range resp.GetOutputs() {
		has[o.Id] = true
	}
	return func(o *locuspb.Output) bool {
		return ids.StoreID(o.Store) == store && o.Rows > 0 && !has[o.Id] && ctx.Err() == nil
	}
}

// Rows does what is left of all stages, and returns the outputs that have the rows. They are shuffle.Few. After an error it can
// be called again, and keeps what is done.
func (r *Run) Rows(ctx context.Context) (rows []*locuspb.Output, err error) {
	err = r.despiteLosses(ctx, func() error {
		rows, err = r.rows(ctx, nil)
		return err
	})
	return rows, err
}

func (r *Run) rows(ctx context.Context, to Sink) ([]*locuspb.Output, error) {
	if r.compact.done() {
		return listed(r.compact.outputs), nil
	}
	if r.def.Into == 0 && !r.last.done() {
		// Rows that are made again may differ in the last bit of a float by which they are ordered, and then belong to another piece.
		r.compact.outputs = nil
	}
	if err := r.complete(ctx, r.last, to); err != nil {
		return nil, err
	}
	if shuffle.Few(r.last.outputs) {
		return listed(r.last.outputs), nil
	}
	err := r.complete(ctx, r.compact, to)
	return listed(r.compact.outputs), err
}

// despiteLosses repeats f as long as it fails with a *shuffle.LostError.
func (r *Run) despiteLosses(ctx context.Context, f func() error) error {
	for losses := 1; ; losses++ {
		var lost *shuffle.LostError
		if err := f(); !errors.As(err, &lost) {
			return err
		}
		r.Lost(ctx, lost.Store)
		if losses > maxLosses {
			return &api.UnavailableError{Reason: lost.Error()}
		}
	}
}

// complete does what is left of a stage, and before that of those which it needs. to may be nil.
//
// Rule H2: A stage finishes before the next one starts.
// A part that has reserved its memory therefore never waits for another part. It acquires its join tables first and its
// memory second (Worker.run). Finished outputs have a separate budget, and readers of the final rows reserve nothing.
//
// Without it: two queries deadlock, each holding the memory that the other's readers need.
//
// Tests: TestStoresDie, TestTables.
func (r *Run) complete(ctx context.Context, s *stage, to Sink) error {
	if s.done() {
		return nil
	}
	if s == r.scan {
		if err := r.planJoins(ctx, to); err != nil {
			return err
		}
	}
	for _, in := range s.needs() {
		if err := r.complete(ctx, in, to); err != nil {
			return err
		}
	}
	if s == r.scans[0] && !r.compiled.Sorted() {
		// The positions of rows depend on the bounds of the parts, which may differ when records are read again.
		for _, merge := range r.scans[1:] {
			merge.outputs = nil
		}
	}
	if s.readsRecords() {
		return r.read(ctx, s, reading{bytes: r.o.PartBytes, to: to})
	}
	return r.shuffle(ctx, s)
}

// HasRead reports whether the summary is of all records. After Adopt it may not be, although all rows are there.
func (r *Run) HasRead() bool {
	return !slices.ContainsFunc(r.scans, func(s *stage) bool { return !s.done() }) && (r.groups == nil || r.groups.done())
}

// Summary returns the JSON of the query's result without rows, as far as the records were read.
func (r *Run) Summary() ([]byte, error) {
	joined := make([][][]byte, 0, len(r.joined))
	for _, s := range r.joined {
		if !s.done() {
			break
		}
		joined = append(joined, s.summaries())
	}
	var scans [][]byte
	for _, s := range r.scans {
		scans = append(scans, s.summaries()...)
	}
	out, err := r.compiled.Summary(scans, joined)
	if err != nil {
		return nil, err
	}
	for _, w := range r.scans[0].warnings {
		out.Notes = append(out.Notes, "function "+r.def.Map+": "+w)
	}
	if r.groups != nil {
		for _, o := range r.groups.outputs {
			out.Groups += o.Offered
		}
	}
	return json.Marshal(out)
}
