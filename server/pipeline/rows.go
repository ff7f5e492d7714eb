package pipeline

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/shuffle"
)

// Sink takes the rows of a run for a client. While it blocks, the run does no further work. Its errors end the run.
type Sink interface {
	// Row takes the cells of a row, as locuspb.QueryRowsResponse has them.
	Row(cells []byte) error
	// Progress tells that more records have been read. It may be long until the next row.
	Progress(records, bytes uint64) error
}

// If rows need no order, a part reads only 1/streamShare of Options.PartBytes, so that the first ones come soon.
const streamShare = 16

// errEnough ends a stream that has had its top rows.
var errEnough = errors.New("pipeline: enough rows")

// Each runs the pipeline and passes its rows to a sink. keyOrder matters only if the rows have no other order, and an
// offset implies it.
func (r *Run) Each(ctx context.Context, keyOrder bool, to Sink) error {
	var passed uint64
	// pass passes the rows of some outputs. Once it has begun it can't be repeated: an order by a float may differ the second time.
	pass := func(outputs []*locuspb.Output, fetch shuffle.Fetch) error {
		rows, before := shuffle.NewReader(ctx, shuffle.Inputs{Run: r.name, Outputs: outputs, Fetch: fetch}, keys.Span{}), passed
		for rows.Next() {
			passed++
			if passed <= r.def.Offset {
				continue
			}
			if err := to.Row(rows.Value()); err != nil {
				return err
			}
			if passed-r.def.Offset == r.def.Top {
				return errEnough
			}
		}
		if lost := (*shuffle.LostError)(nil); errors.As(rows.Err(), &lost) && passed > before {
			return &api.UnavailableError{Reason: lost.Error()}
		}
		return rows.Err()
	}
	err := r.despiteLosses(ctx, func() error {
		if err := r.planJoins(ctx, to); err != nil {
			return err
		}
		if !r.compiled.Sorted() && r.scan.shuffled == 0 {
			return r.stream(ctx, keyOrder || r.def.Offset > 0, to, pass)
		}
		rows, err := r.rows(ctx, to)
		if err != nil {
			return err
		}
		return pass(rows, r.o.Nodes.ReadOutput)
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// stream passes the rows of each part as soon as it is done, and then deletes them.
func (r *Run) stream(ctx context.Context, keyOrder bool, to Sink, pass func([]*locuspb.Output, shuffle.Fetch) error) error {
	for _, s := range r.joined {
		if err := r.complete(ctx, s, to); err != nil {
			return err
		}
	}
	return r.read(ctx, r.scan, reading{bytes: r.o.PartBytes / streamShare, keyOrder: keyOrder, to: to, use: func(o *locuspb.Output, rows []byte) error {
		fetch, onNode := r.o.Nodes.ReadOutput, rows == nil && o.Rows > 0
		if !onNode {
			fetch = func(context.Context, ids.StoreID, *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
				return &locuspb.ReadOutputResponse{Rows: rows}, nil
			}
		}
		err := pass([]*locuspb.Output{o}, fetch)
		if errors.Is(err, errEnough) {
			r.scan.add(o) // for the summary
		}
		if err != nil {
			return err
		}
		o.Rows, o.Samples = 0, nil // they have arrived, so they must never count as lost
		if onNode {
			drop(ctx, r.o.Nodes, r.name, o)
		}
		return nil
	}})
}

// feedBytes is the size of the rows that a Feed hands out at a time: enough for some steps in a row.
const feedBytes = 1 << 20

// Rule H6: Rows are written exactly once.
// A step carries all rows of a span (raftstore.Rows). It writes the rows after the job's current progress, in one entry
// with the new progress (rule R11), and does nothing if the progress is outside the span. Feed.From releases a row only
// once the next row is known to have a different key.
//
// Without it: a restarted writer overwrites a row that a user has since changed.
//
// Tests: TestH6TwoRowsWithOneKey; in server, TestH6RowsAreWrittenOnce; in bench/kill, TestQueryInto; the simulation.

// Feed hands the rows of a job to the steps of one range (rule H6). It is not safe for concurrent use.
type Feed struct {
	open   func(from []byte) *shuffle.Reader
	end    []byte
	reader *shuffle.Reader // is at the first row behind rows
	more   bool            // there is such a row
	rows   *raftstore.Rows
}

// DuplicateError says that two rows have the same global key.
type DuplicateError struct{ Key []byte }

func (e *DuplicateError) Error() string {
	return fmt.Sprintf("pipeline: two rows have the key %q", e.Key)
}

// NewFeed returns a feed of the rows below a key. REQUIRES: the outputs are those of Run.Rows.
func NewFeed(ctx context.Context, in shuffle.Inputs, end []byte) *Feed {
	return &Feed{end: end, open: func(from []byte) *shuffle.Reader { return shuffle.NewReader(ctx, in, keys.Span{Start: from, End: end}) }}
}

// From returns rows whose span contains a key. For nil, which is no key, it returns none. The error is a *DuplicateError, a
// *shuffle.LostError, or that of the context. After an error the feed must not be used. REQUIRES: the key is below the feed's end.
func (f *Feed) From(next []byte) (*raftstore.Rows, error) {
	switch {
	case next == nil:
		return &raftstore.Rows{Span: keys.Span{End: []byte{}}}, nil
	case f.rows != nil && f.rows.Span.Contains(next):
		return f.rows, nil
	case f.rows == nil || !bytes.Equal(next, f.rows.Span.End):
		f.reader = f.open(next)
		f.more = f.reader.Next()
	}
	rows := &raftstore.Rows{Span: keys.Span{Start: next, End: f.end}}
	for size := 0; f.more; {
		row := raftstore.Row{Key: f.reader.Key(), Value: f.reader.Value()}
		if size >= feedBytes {
			rows.Span.End = row.Key
			break
		}
		// The next row is examined before this one is written, because nobody looks at this key again after that.
		if f.more = f.reader.Next(); f.more && bytes.Equal(row.Key, f.reader.Key()) {
			return nil, &DuplicateError{row.Key}
		}
		rows.List, size = append(rows.List, row), size+len(row.Key)+len(row.Value)
	}
	f.rows = rows
	return rows, f.reader.Err()
}
