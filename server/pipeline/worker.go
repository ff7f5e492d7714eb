package pipeline

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/shuffle"
	"github.com/locuskv/locus/udf/operators"
)

// Node is what a Worker needs of its node.
type Node interface {
	// Read passes the first records of a span to each, in packed batches. The response says where they end. If the request names a
	// map function, the records are its outputs.
	Read(ctx context.Context, req *locuspb.RunRangeRequest, each func(batch []byte) error) (*locuspb.RunRangeResponse, error)
	// Layout returns that of a keyspace.
	Layout(ctx context.Context, id ids.KeyspaceID) (keys.Layout, error)
	// ReadOutput is a shuffle.Fetch.
	ReadOutput(ctx context.Context, store ids.StoreID, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error)
}

// LeastMemory is the memory that a worker needs at least.
const LeastMemory = 4 * shuffle.PartMemory

// Worker does parts on one node, and keeps their outputs. It is safe for concurrent use.
type Worker struct {
	self    ids.StoreID
	node    Node
	outputs *shuffle.Store
	tables  *tables
	// runs has the parts under way by run, so that a run with many small ranges does not fill the queue for memory.
	runs *parallel.Quota[string]
	// groupBytes is the memory of the groups that a scan keeps before it passes them on.
	groupBytes int
}

// NewWorker makes a worker. Half of the memory is for parts, a quarter for outputs, and a quarter for the tables of joins (rule
// H4). With these shares nothing waits for memory that only its own progress would free. o has the directory and the disk.
// REQUIRES: memory is at least LeastMemory.
func NewWorker(self ids.StoreID, node Node, memory int64, o shuffle.Options) (*Worker, error) {
	o.Parts, o.Kept = int(memory/2/shuffle.PartMemory), memory/4
	return newWorker(self, node, uint64(memory/4), shuffle.PartMemory/4, o)
}

func newWorker(self ids.StoreID, node Node, tableBytes uint64, groupBytes int, o shuffle.Options) (*Worker, error) {
	outputs, err := shuffle.Open(o)
	return &Worker{
		self: self, node: node, outputs: outputs, tables: newTables(tableBytes), runs: new(parallel.Quota[string]), groupBytes: groupBytes,
	}, err
}

// Stats returns the sizes of the outputs.
func (w *Worker) Stats() shuffle.Stats { return w.outputs.Stats() }

// Usage returns the use of the disk space that runs share.
func (w *Worker) Usage() share.Usage { return w.outputs.Usage() }

// ReadOutput returns the next rows of an output.
func (w *Worker) ReadOutput(req *locuspb.ReadOutputRequest) *locuspb.ReadOutputResponse {
	return w.outputs.Read(req)
}

// KeepOutputs does what the coordinator of a run asks for.
func (w *Worker) KeepOutputs(req *locuspb.KeepOutputsRequest) *locuspb.KeepOutputsResponse {
	if req.End {
		w.tables.drop(func(run string, _ time.Time) bool { return run == req.Run })
	}
	return w.outputs.Keep(req)
}

// Expire deletes what is kept for runs that were last heard of before a time.
func (w *Worker) Expire(before time.Time) {
	w.tables.drop(func(_ string, used time.Time) bool { return used.Before(before) })
	w.outputs.Expire(before)
}

// RunPart does a part. An error is part of the response.
func (w *Worker) RunPart(ctx context.Context, req *locuspb.RunPartRequest) *locuspb.RunPartResponse {
	resp, err := w.run(ctx, req)
	if lost := (*shuffle.LostError)(nil); errors.As(err, &lost) {
		return &locuspb.RunPartResponse{Lost: &locuspb.LostOutputs{Store: uint64(lost.Store), Reason: lost.Reason}}
	} else if err != nil {
		return &locuspb.RunPartResponse{Error: api.ToProto(err)}
	}
	return resp
}

// work is one attempt at a part.
type work struct {
	*Worker
	outputs  *shuffle.Store // that of the Worker, for the run's owner
	part     *locuspb.Part
	compiled *operators.Pipeline
	emit     operators.Emit
	output   *locuspb.Output
}

func (w *Worker) run(ctx context.Context, req *locuspb.RunPartRequest) (*locuspb.RunPartResponse, error) {
	part := req.Part
	compiled, err := Compile(part.GetPipeline())
	if err != nil {
		return nil, err
	}
	leave, err := w.runs.Enter(ctx, part.Run, perStore)
	if err != nil {
		return nil, err
	}
	defer leave()
	p := &work{Worker: w, outputs: w.outputs.For(part.Owner), part: part, compiled: compiled, output: &locuspb.Output{Store: uint64(w.self), Stage: part.Stage, Join: part.Join, Input: part.Span, Shuffled: part.Shuffled}}
	segment := operators.Segment{Next: part.Kinds}
	if p.joins() && len(part.Pipeline.Joins) > 0 {
		var release func()
		if segment.Tables, release, err = p.joinedTables(ctx); err != nil {
			return nil, err
		}
		defer release()
	}
	release, err := w.outputs.Reserve(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	sorter, err := p.openSorter(ctx)
	if err != nil {
		return nil, err
	}
	defer sorter.Close()
	resp := &locuspb.RunPartResponse{}
	switch {
	case part.Stage == locuspb.Stage_STAGE_JOINED && req.Read != nil && int(part.Join) < len(part.Pipeline.Joins):
		resp.Read, err = p.scan(ctx, compiled.NewJoined(int(part.Join), p.emit), req.Read)
	case part.Stage == locuspb.Stage_STAGE_SIDE && req.Read != nil && int(part.Join) < len(part.Pipeline.Joins):
		resp.Read, err = p.scan(ctx, compiled.NewSide(int(part.Join), p.emit), req.Read)
	case part.Stage == locuspb.Stage_STAGE_MERGE && int(part.Join) < len(part.Pipeline.Joins):
		err = p.merge(ctx, segment)
	case (part.Stage == locuspb.Stage_STAGE_SCAN || part.Stage == locuspb.Stage_STAGE_PROBE) && req.Read != nil:
		read := proto.CloneOf(req.Read)
		read.Function = part.Pipeline.Map
		read.Version = part.Pipeline.MapVersion
		read.Argument = part.Pipeline.MapArgument
		resp.Read, err = p.scan(ctx, compiled.NewProbe(segment, read.Span.GetStart(), w.groupBytes, p.emit), read)
	default:
		err = p.piece(ctx)
	}
	if err == nil {
		err = ctx.Err() // the run may have ended, and nobody would delete the output for a long time
	}
	if err == nil {
		resp.Output, err = sorter.Finish(ctx, part.Run, p.output)
	}
	return resp, err
}

// openSorter sets p.emit, and returns the sorter that gets its rows.
func (p *work) openSorter(ctx context.Context) (*shuffle.Sorter, error) {
	def, stage := p.part.Pipeline, p.part.Stage
	// These stages make the rows of the result. With a top, only their best rows can be among the first.
	result := stage == locuspb.Stage_STAGE_GROUPS || p.endsJoins() && !p.compiled.Grouped()
	limit := uint64(0)
	if result && def.Top > 0 {
		limit = def.Offset + def.Top
	}
	sorter := p.outputs.NewSorter(limit)
	summed := func(key, value []byte) error {
		p.output.KeySum += xxhash.Sum64(key)
		return sorter.Add(key, value)
	}
	p.emit = sorter.Add
	if def.Into != 0 && stage == locuspb.Stage_STAGE_COMPACT {
		p.emit = summed
	}
	if toTarget := stage == locuspb.Stage_STAGE_TOP || result && def.Into != 0 && def.Top == 0; !toTarget {
		return sorter, nil
	}
	layout, err := p.node.Layout(ctx, ids.KeyspaceID(def.Into))
	p.emit = func(key, value []byte) error {
		if err := layout.CheckUserKey(key); err != nil {
			return refusedRow(key, err)
		}
		if err := keys.CheckValue(value); err != nil {
			return refusedRow(key, err)
		}
		return summed(layout.Encode(key), value)
	}
	return sorter, err
}

// refusedRow returns the error for a row that a keyspace does not take.
func refusedRow(key []byte, err error) error {
	if limit := (*keys.LimitError)(nil); errors.As(err, &limit) {
		return &api.LimitError{What: fmt.Sprintf("%s of the row with the key %s", limit.What, api.Quote(key)), Limit: limit.Limit, Got: limit.Got}
	}
	return &api.InvalidArgumentError{Reason: "the key of a row is empty"}
}

// ColumnReader is an optional interface of a Node that can serve a scan from cached columns.
type ColumnReader interface {
	// ReadInto is like Node.Read, but adds the records or their columns to a scan.
	ReadInto(ctx context.Context, req *locuspb.RunRangeRequest, scan *operators.Scan) (*locuspb.RunRangeResponse, error)
}

// scan passes the records of a request through a stage.
func (p *work) scan(ctx context.Context, scan *operators.Scan, req *locuspb.RunRangeRequest) (*locuspb.RunRangeResponse, error) {
	req.Owner = p.part.Owner
	var read *locuspb.RunRangeResponse
	var err error
	if node, ok := p.node.(ColumnReader); ok {
		read, err = node.ReadInto(ctx, req, scan)
	} else {
		read, err = p.node.Read(ctx, req, func(batch []byte) error { return scan.Add(ctx, batch) })
	}
	if err != nil {
		return nil, err
	}
	p.output.Input = req.Span
	if len(read.Resume) > 0 {
		p.output.Input = &locuspb.Span{Start: req.Span.GetStart(), End: read.Resume}
	}
	p.output.Kinds = scan.Kinds()
	p.output.Summary, err = scan.Finish()
	return read, err
}

// piece passes a span of the previous stage's rows through a stage.
func (p *work) piece(ctx context.Context) error {
	merge := func(f func(key, value []byte) (more bool, err error)) error {
		return p.outputs.Merge(ctx, p.inputs(p.part.Inputs), api.SpanFromProto(p.part.Span), f)
	}
	switch p.part.Stage {
	case locuspb.Stage_STAGE_GROUPS:
		groups := p.compiled.NewGroups(p.emit)
		if err := merge(func(key, value []byte) (bool, error) { return true, groups.Add(key, value) }); err != nil {
			return err
		}
		return groups.Finish()
	case locuspb.Stage_STAGE_TOP:
		skip, left := p.part.Pipeline.Offset, p.part.Pipeline.Top
		return merge(func(_, row []byte) (bool, error) {
			if skip > 0 {
				skip--
				return true, nil
			}
			key, value, err := operators.Unwrap(row)
			left--
			if err == nil {
				err = p.emit(key, value)
			}
			return left > 0, err
		})
	case locuspb.Stage_STAGE_COMPACT:
		return merge(func(key, value []byte) (bool, error) { return true, p.emit(key, value) })
	}
	return &api.InvalidArgumentError{Reason: "the pipeline part refers to an unknown stage"}
}

func (p *work) inputs(outputs []*locuspb.Output) shuffle.Inputs {
	return shuffle.Inputs{Run: p.part.Run, Outputs: outputs, Fetch: p.node.ReadOutput}
}

// Compile compiles a pipeline. It refuses one with a field that this node does not know, and would ignore (rule R3).
func Compile(def *locuspb.Pipeline) (*operators.Pipeline, error) {
	messages := []proto.Message{def, def.GetSource()}
	for _, j := range def.GetJoins() {
		messages = append(messages, j, j.GetSource())
	}
	for _, m := range messages {
		if !m.ProtoReflect().IsValid() {
			return nil, &api.InvalidArgumentError{Reason: "the query lacks a source"}
		}
		if len(m.ProtoReflect().GetUnknown()) > 0 {
			return nil, &api.InvalidArgumentError{Reason: "the query has an option that a node does not know: upgrade all nodes first"}
		}
	}
	return operators.NewPipeline(def)
}
