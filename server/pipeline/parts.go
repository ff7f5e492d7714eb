package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/server/shuffle"
	"github.com/locuskv/locus/udf/operators"
)

const (
	// MaxJoined bounds the tables of one stage. Every worker has that much memory for tables.
	MaxJoined = LeastMemory / 4
	// perStore is how many parts of a run are under way on one store.
	perStore = 4
	// A piece has at least 1/leastPieceShare of Options.PartBytes. Smaller ones cost more than they gain.
	leastPieceShare = 32
)

// reading says how a stage reads records.
type reading struct {
	bytes    int // of records in a part
	keyOrder bool
	to       Sink // is told of the progress; may be nil
	// use, if not nil, is called with each output before it is listed. No further parts begin meanwhile. rows has all
	// rows of a small output, which its node has then deleted. For other outputs it is nil.
	use func(o *locuspb.Output, rows []byte) error
}

// newPart describes the work of a stage on a piece of its inputs. piece is nil for a stage that reads records.
func (r *Run) newPart(s *stage, piece *keys.Span) *locuspb.Part {
	part := &locuspb.Part{Run: r.name, Owner: r.o.Owner, Pipeline: r.def, Stage: s.kind, Join: s.join, Shuffled: s.shuffled}
	whole := s.inputs
	if piece != nil {
		part.Span = api.SpanToProto(*piece)
		part.Inputs = listed(shuffle.Overlapping(whole[0].outputs, *piece))
		whole = whole[1:]
		if s.probes != nil {
			part.Probes = listed(shuffle.Overlapping(s.probes.outputs, *piece))
		}
	}
	for _, in := range whole {
		part.Inputs = append(part.Inputs, listed(in.outputs)...)
	}
	if s.next != nil {
		part.Kinds = s.next.kinds()
	}
	return part
}

// read does the open spans of a stage that reads records.
func (r *Run) read(ctx context.Context, s *stage, how reading) error {
	part := r.newPart(s, nil)
	g := gateway.New(gateway.Options{
		Cluster: scanner{r.o.Ranges, r.o.Nodes, part, s.selection, how.use != nil}, Clock: r.o.Clock, WorkBytes: how.bytes,
		PerStore: perStore, Parallel: perStore * max(1, len(r.o.Nodes.Stores())),
	})
	var before locuspb.Progress // of this span
	take := func(m *locuspb.RunResponse) error {
		s.warnings = warning.Merge(s.warnings, m.Warnings...)
		if len(m.Outputs) > 0 {
			if err := r.addRead(s, m.Outputs[0], m.Outputs[1], how.use); err != nil {
				return err
			}
		}
		if how.to == nil {
			return nil
		}
		records, bytes := m.Progress.Records-before.Records, m.Progress.Bytes-before.Bytes
		before.Records, before.Bytes = m.Progress.Records, m.Progress.Bytes
		return how.to.Progress(records, bytes)
	}
	for _, span := range s.open() {
		before.Reset()
		req := &locuspb.RunRequest{Span: api.SpanToProto(span), Timestamp: uint64(r.ts), Stream: true, KeyOrder: how.keyOrder}
		if r.def.Map != "" && !slices.Contains(r.joined, s) {
			req.Table = operators.SourceTable(r.def, r.def.Source)
		}
		if err := g.Run(ctx, req, func(context.Context, uint32) (gateway.Reducer, error) { return noFunction{}, nil }, take); err != nil {
			return err
		}
	}
	return nil
}

// addRead lists the output that a page of the gateway describes.
func (r *Run) addRead(s *stage, page, rows []byte, use func(*locuspb.Output, []byte) error) error {
	o := new(locuspb.Output)
	if err := proto.Unmarshal(page, o); err != nil {
		return err
	}
	if s.kind == locuspb.Stage_STAGE_JOINED && s.bytes()+o.Bytes > r.o.BroadcastBytes {
		return &api.LimitError{
			What:  fmt.Sprintf("bytes of the records of join %s, after its own condition (put the larger keyspace first)", r.def.Joins[s.join].As),
			Limit: int64(r.o.BroadcastBytes), Got: int64(s.bytes() + o.Bytes),
		}
	}
	if use != nil {
		if err := use(o, rows); err != nil {
			return err
		}
	}
	s.add(o)
	return nil
}

// scanner lets the gateway ask for parts instead of pages of a map function. A page has two elements: the description
// of the part's output, and what reading.use gets as rows.
type scanner struct {
	gateway.Cluster
	nodes     Nodes
	part      *locuspb.Part
	selection *gateway.Selection // may be nil
	// collect says that the rows of small outputs are fetched here, for many parts at once.
	collect bool
}

func (s scanner) RunRange(ctx context.Context, store ids.StoreID, req *locuspb.RunRangeRequest) (*locuspb.RunRangeResponse, error) {
	if s.selection != nil && len(s.selection.Keys) > 0 {
		if req.Keys = s.selection.KeysIn(api.SpanFromProto(req.Span)); len(req.Keys) == 0 {
			req.Keys = [][]byte{req.Span.Start} // every span needs an output, and without keys all of it would be read
		}
	}
	resp, err := runPart(ctx, s.nodes, store, &locuspb.RunPartRequest{Part: s.part, Read: req})
	if err != nil {
		return nil, err
	}
	page, err := proto.Marshal(resp.Output)
	if err != nil {
		return nil, err
	}
	resp.Read.Outputs = [][]byte{page, nil}
	if o := resp.Output; s.collect && o != nil && o.Bytes <= req.PageBytes {
		if o.Rows > 0 {
			all, err := s.nodes.ReadOutput(ctx, store, &locuspb.ReadOutputRequest{Run: s.part.Run, Id: o.Id, Span: &locuspb.Span{}, MaxBytes: o.Bytes})
			if err != nil || uint64(len(all.Rows)) != o.Bytes {
				return resp.Read, nil // the reader of the output finds out what is wrong
			}
			resp.Read.Outputs[1] = all.Rows
		}
		drop(ctx, s.nodes, s.part.Run, o)
	}
	return resp.Read, nil
}

// drop deletes an output. If that fails, End does it.
func drop(ctx context.Context, nodes Nodes, run string, o *locuspb.Output) {
	ctx, cancel := context.WithTimeout(ctx, keepTimeout)
	defer cancel()
	_, _ = nodes.KeepOutputs(ctx, ids.StoreID(o.Store), &locuspb.KeepOutputsRequest{Run: run, Drop: []uint64{o.Id}})
}

// noFunction is the gateway's function for such a stream, which has nothing to merge.
type noFunction struct{ gateway.Reducer }

func (noFunction) Version() uint32 { return 0 }
func (noFunction) Hash() string    { return "" }

// runPart turns a failure in the answer into an error.
func runPart(ctx context.Context, nodes Nodes, store ids.StoreID, req *locuspb.RunPartRequest) (*locuspb.RunPartResponse, error) {
	resp, err := nodes.RunPart(ctx, store, req)
	switch {
	case err != nil:
		return nil, err
	case resp.Lost != nil:
		return nil, &shuffle.LostError{Store: ids.StoreID(resp.Lost.Store), Reason: resp.Lost.Reason}
	case resp.Error != nil:
		return nil, api.FromProto(resp.Error)
	}
	return resp, nil
}

// shuffle does the open spans of a stage that reads the rows of the one before. A node that fails gets no further pieces, as long as
// others are left.
func (r *Run) shuffle(ctx context.Context, s *stage) error {
	inputs, stores := s.divided(), r.o.Nodes.Stores()
	held, total := make(map[ids.StoreID]uint64), uint64(0)
	for _, o := range inputs {
		held[ids.StoreID(o.Store)] += o.Bytes
		total += o.Bytes
	}
	slices.SortStableFunc(stores, func(a, b ids.StoreID) int { return cmp.Compare(held[b], held[a]) })
	all, before := slices.Clone(stores), len(s.outputs)
	for !s.done() {
		if len(stores) == 0 {
			if len(s.outputs) == before {
				return &api.UnavailableError{Reason: "no node can run a part of the pipeline"}
			}
			stores, before = slices.Clone(all), len(s.outputs)
		}
		pieces := s.open()
		if s.kind != locuspb.Stage_STAGE_TOP { // it counts the rows from the first one on
			most := uint64(r.o.PartBytes)
			size := min(max(total/uint64(perStore*len(stores)), most/leastPieceShare), most)
			pieces = nil
			for _, span := range s.open() {
				pieces = append(pieces, shuffle.Cut(inputs, span, size)...)
			}
		}
		failed, err := r.runPieces(ctx, s, pieces, stores)
		if err != nil {
			return err
		}
		stores = slices.DeleteFunc(stores, func(id ids.StoreID) bool { return failed[id] })
	}
	return nil
}

// runPieces lets stores take pieces until none is left. It returns the stores that have left one undone.
func (r *Run) runPieces(ctx context.Context, s *stage, pieces []keys.Span, stores []ids.StoreID) (failed map[ids.StoreID]bool, _ error) {
	workers := min(len(pieces), perStore*len(stores))
	rest := make(chan keys.Span, len(pieces))
	for _, p := range pieces[workers:] {
		rest <- p
	}
	close(rest)
	var mu sync.Mutex // for s and failed
	failed = make(map[ids.StoreID]bool)
	group, ctx := errgroup.WithContext(ctx)
	for i := range workers {
		store := stores[i%len(stores)]
		group.Go(func() error {
			for piece, more := pieces[i], true; more; piece, more = <-rest {
				part := r.newPart(s, &piece)
				resp, err := runPart(ctx, r.o.Nodes, store, &locuspb.RunPartRequest{Part: part})
				var lost *shuffle.LostError
				// If the inputs are still there, the node that could not read them is at fault.
				cutOff := errors.As(err, &lost) && !slices.ContainsFunc(slices.Concat(part.Inputs, part.Probes), r.goneFrom(ctx, lost.Store))
				if err != nil && !message.Retryable(err) && !cutOff {
					return err
				}
				mu.Lock()
				failed[store] = failed[store] || err != nil
				if err == nil {
					s.add(resp.Output)
				}
				mu.Unlock()
				if err != nil {
					break
				}
			}
			return nil
		})
	}
	return failed, group.Wait()
}
