package shuffle

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

const (
	// mostFetched is how far a reader fetches ahead in one output (rule H4).
	mostFetched = 1 << 20
	// mostLanes bounds the outputs that a reader reads at the same time.
	mostLanes = 64
	// ReaderMemory is what a Reader of NewReader fetches ahead in all outputs together.
	ReaderMemory = mostLanes * blockBytes
)

// Fetch asks the node that has an output for its next rows. Any error counts as the loss of the node's outputs, so it should
// try more than once.
type Fetch func(ctx context.Context, store ids.StoreID, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error)

// LostError says that the outputs on a store can't be read.
type LostError struct {
	Store  ids.StoreID
	Reason string
}

func (e *LostError) Error() string {
	return fmt.Sprintf("the rows of a pipeline on %s are lost: %s", e.Store, e.Reason)
}

// Inputs are outputs of a run, on any nodes.
type Inputs struct {
	Run     string
	Outputs []*locuspb.Output
	Fetch   Fetch
}

// source is an output that can be read, as output.read reads it.
type source struct {
	info *locuspb.Output
	read func(ctx context.Context, span keys.Span, position uint64, most int) (rows []byte, next uint64, err error)
}

// lane is a sequence of outputs whose keys don't overlap. They are read one after another, so they cost as much as one.
type lane struct {
	sources    []source
	position   uint64
	rows       []byte // that are fetched
	key, value []byte
}

// lane returns a lane for a run that only this node reads.
func (o *output) lane() *lane {
	return &lane{sources: []source{{o.info, func(_ context.Context, span keys.Span, position uint64, most int) ([]byte, uint64, error) {
		rows, next, err := o.read(span, position, most)
		if err != nil {
			err = &api.RetryError{Reason: "a pipeline can't read what it has written: " + err.Error()}
		}
		return rows, next, err
	}}}}
}

// lanes puts the outputs that may have rows in a span into as few lanes as possible.
func (in Inputs) lanes(span keys.Span) (lanes []*lane) {
	outputs := Overlapping(in.Outputs, span)
	slices.SortStableFunc(outputs, func(a, b *locuspb.Output) int { return bytes.Compare(a.First, b.First) })
	for _, o := range outputs {
		i := slices.IndexFunc(lanes, func(l *lane) bool { return bytes.Compare(l.sources[len(l.sources)-1].info.Last, o.First) < 0 })
		if i < 0 {
			i, lanes = len(lanes), append(lanes, new(lane))
		}
		lanes[i].sources = append(lanes[i].sources, in.source(o))
	}
	return lanes
}

func (in Inputs) source(o *locuspb.Output) source {
	return source{o, func(ctx context.Context, span keys.Span, position uint64, most int) ([]byte, uint64, error) {
		req := &locuspb.ReadOutputRequest{Run: in.Run, Id: o.Id, Span: api.SpanToProto(span), Position: position, MaxBytes: uint64(most)}
		resp, err := in.Fetch(ctx, ids.StoreID(o.Store), req)
		switch {
		case ctx.Err() != nil:
			return nil, 0, ctx.Err()
		case err != nil:
			return nil, 0, &LostError{Store: ids.StoreID(o.Store), Reason: "the node does not answer"}
		case resp.Lost != "":
			return nil, 0, &LostError{Store: ids.StoreID(o.Store), Reason: resp.Lost}
		}
		return resp.Rows, resp.Position, nil
	}}
}

// Overlapping returns the outputs that may have rows in a span.
func Overlapping(outputs []*locuspb.Output, span keys.Span) []*locuspb.Output {
	return slices.DeleteFunc(slices.Clone(outputs), func(o *locuspb.Output) bool { return outside(o, span) })
}

// outside reports whether the bounds of an output show that it has no rows in a span.
func outside(o *locuspb.Output, span keys.Span) bool {
	return o.Rows == 0 || bytes.Compare(o.Last, bound(span.Start)) < 0 || span.End != nil && bytes.Compare(o.First, span.End) >= 0
}

// fanIn returns how many of some lanes can be read at the same time. Each needs memory for a block, or for its largest row.
func fanIn(lanes []*lane, memory int) int {
	each := blockBytes
	for _, l := range lanes {
		for _, s := range l.sources {
			each = max(each, int(s.info.Largest))
		}
	}
	return min(max(2, memory/each), mostLanes)
}

// Few reports whether a Reader of NewReader can read some outputs within ReaderMemory.
func Few(outputs []*locuspb.Output) bool {
	lanes := Inputs{Outputs: outputs}.lanes(keys.Span{})
	return len(lanes) <= fanIn(lanes, ReaderMemory)
}

// NewReader returns the rows of a span, in order. REQUIRES: the outputs are Few, or small.
func NewReader(ctx context.Context, in Inputs, span keys.Span) *Reader {
	return newReader(ctx, in.lanes(span), span, ReaderMemory)
}

// Merge calls f with the rows of a span in order, until it returns false or an error. The outputs may be any number, as
// for a Merger. REQUIRES: the caller has reserved the memory of a part.
func (s *Store) Merge(ctx context.Context, in Inputs, span keys.Span, f func(key, value []byte) (more bool, err error)) error {
	m, err := s.NewMerger(ctx, in, span, PartMemory/2)
	if err != nil {
		return err
	}
	defer m.Close()
	r := m.From(ctx, span.Start)
	for r.Next() {
		if more, err := f(r.Key(), r.Value()); err != nil || !more {
			return err
		}
	}
	return r.Err()
}

// Merger reads a span of any number of outputs, as often as needed.
type Merger struct {
	lanes  []*lane // readers use copies
	end    []byte
	memory int
	runs   []*output
}

// NewMerger returns a merger whose readers each fetch about memory bytes ahead. If the outputs are too many for that, it
// first merges some into runs on this node. The caller must call Close. REQUIRES: the caller has reserved the memory.
func (s *Store) NewMerger(ctx context.Context, in Inputs, span keys.Span, memory int) (*Merger, error) {
	m := &Merger{lanes: in.lanes(span), end: span.End, memory: memory}
	for most := fanIn(m.lanes, memory); len(m.lanes) > most; {
		n := min(most, len(m.lanes)-most+1)
		run, err := s.write(newReader(ctx, m.lanes[:n], span, memory), 0)
		if err != nil {
			m.Close()
			return nil, err
		}
		clear(m.lanes[:n]) // they keep their last rows
		m.runs, m.lanes = append(m.runs, run), append(m.lanes[n:], run.lane())
	}
	return m, nil
}

// From returns the rows from a key on. REQUIRES: the key is not below the merger's span.
func (m *Merger) From(ctx context.Context, key []byte) *Reader {
	span := keys.Span{Start: key, End: m.end}
	lanes := make([]*lane, len(m.lanes))
	for i, l := range m.lanes {
		lanes[i] = &lane{sources: slices.DeleteFunc(slices.Clone(l.sources), func(s source) bool { return outside(s.info, span) })}
	}
	return newReader(ctx, lanes, span, m.memory)
}

// Close deletes the merger's runs. Further calls do nothing.
func (m *Merger) Close() {
	deleteAll(m.runs)
	m.runs = nil
}

// Reader merges outputs. It fetches only when its caller needs rows, so a slow caller stops the work behind it. It is not safe
// for concurrent use.
type Reader struct {
	fetch   func(l *lane) error
	waiting []*lane // not read yet
	heap    []*lane // the first one has the current row
	err     error
}

func newReader(ctx context.Context, lanes []*lane, span keys.Span, memory int) *Reader {
	most := min(mostFetched, memory/max(1, len(lanes)))
	return &Reader{waiting: lanes, fetch: func(l *lane) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return l.fetch(ctx, span, most)
	}}
}

// fetch reads about most bytes of the next rows. If they are in several small outputs, it asks for these at once.
func (l *lane) fetch(ctx context.Context, span keys.Span, most int) (err error) {
	n := 0
	for size := uint64(0); l.position == 0 && n < min(len(l.sources), mostLanes); n++ {
		if size += l.sources[n].info.Bytes; size > uint64(most) {
			break
		}
	}
	if n < 2 {
		if l.rows, l.position, err = l.sources[0].read(ctx, span, l.position, most); l.position == 0 {
			l.sources = l.sources[1:]
		}
		return err
	}
	rows := make([][]byte, n)
	next := make([]uint64, n)
	errs := make([]error, n)
	_ = parallel.All(n, func(i int) error {
		rows[i], next[i], errs[i] = l.sources[i].read(ctx, span, 0, most)
		return nil
	})
	// A later output that has failed is requested again if the reader gets that far.
	l.rows = nil
	for i := 0; i < n && errs[i] == nil && l.position == 0; i++ {
		if l.rows, l.position = append(l.rows, rows[i]...), next[i]; l.position == 0 {
			l.sources = l.sources[1:]
		}
	}
	return errs[0]
}

// Next goes to the next row. It returns false at the end, and after an error.
func (r *Reader) Next() bool {
	switch {
	case r.waiting != nil:
		r.fetchFirst()
		r.heap, r.waiting = slices.DeleteFunc(slices.Clone(r.waiting), func(l *lane) bool { return !r.advance(l) }), nil
		slices.SortFunc(r.heap, compareLanes)
	case len(r.heap) > 0:
		last := len(r.heap) - 1
		if !r.advance(r.heap[0]) {
			r.heap[0], r.heap = r.heap[last], r.heap[:last]
		}
		r.sink()
	}
	return r.err == nil && len(r.heap) > 0
}

// fetchFirst fetches the first rows of all lanes at once.
func (r *Reader) fetchFirst() {
	errs := make([]error, len(r.waiting))
	_ = parallel.All(len(r.waiting), func(i int) error {
		if l := r.waiting[i]; len(l.sources) > 0 {
			errs[i] = r.fetch(l)
		}
		return nil
	})
	r.err = cmp.Or(errs...)
}

// Key returns the key of the current row. Like the value it stays valid, and keeps up to 1 MiB of memory.
func (r *Reader) Key() []byte { return r.heap[0].key }

// Value returns the value of the current row.
func (r *Reader) Value() []byte { return r.heap[0].value }

// Err returns what has ended the rows early: a *LostError, or the error of the context.
func (r *Reader) Err() error { return r.err }

// advance goes to the next row of a lane, and reports whether there is one.
func (r *Reader) advance(l *lane) bool {
	for r.err == nil && len(l.rows) == 0 && len(l.sources) > 0 {
		r.err = r.fetch(l)
	}
	if r.err != nil || len(l.rows) == 0 {
		return false
	}
	var size int
	if l.key, l.value, size = cutRow(l.rows); size == 0 {
		r.err = &api.InternalError{Reason: "a node answered with invalid row data"}
	}
	l.rows = l.rows[size:]
	return size > 0
}

// sink moves the first lane of the heap to its place.
func (r *Reader) sink() {
	h := r.heap
	for at, child := 0, 1; child < len(h); at, child = child, 2*child+1 {
		if child+1 < len(h) && compareLanes(h[child+1], h[child]) < 0 {
			child++
		}
		if compareLanes(h[at], h[child]) <= 0 {
			return
		}
		h[at], h[child] = h[child], h[at]
	}
}

func compareLanes(a, b *lane) int {
	if c := bytes.Compare(a.key, b.key); c != 0 {
		return c
	}
	return bytes.Compare(a.value, b.value)
}
