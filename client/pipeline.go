package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/traceparent"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/nullparam"
)

// Join pairs each record of a query with every matching record (partner) of another span. The query takes only the
// fields that it uses from that span. If they fit into 32 MiB after Where, they are broadcast to every node. Otherwise
// both spans are sorted by the key of the join, which takes longer and needs a cluster at version 11.
type Join struct {
	Span Span
	// As is the name by which the query's expressions call the partner: a.city, a.key, a["odd name"].
	As string
	// On is the condition. It needs an equality with the partner on one side, such as "destination == a.key", and may
	// add more with "and". Null equals nothing, and a number never equals a string.
	On string
	// Left makes it a left outer join: a record without a partner is kept, and the partner's fields are null.
	Left bool
	// Where selects the records of Span that can be partners. Key, Delimiter and Layout describe them, as those of a Query do.
	Where, Key, Delimiter, Layout string
}

type summaryOption struct{ before, after func(*QueryResult) }

func (s summaryOption) applyRun(o *runOptions) { o.summary = s }

// OnSummary reports the metadata of DB.QueryRows or DB.Select. before gets the columns and timestamp before the first
// row, and after gets the QueryResult, without rows, after the last. Either may be nil. Both run on the loop's goroutine.
func OnSummary(before, after func(*QueryResult)) RunOption { return summaryOption{before, after} }

// QueryRows runs a query and yields its rows, with types as in QueryResult.Rows. Unlike DB.Query it takes any number of
// groups, Joins and a Map function. With Select it yields a row for each record, with or without By and Top; without
// Select and groups it counts, as DB.Query does. The nodes spill to disk when a sort exceeds their memory. All spans
// are read at one timestamp. docs/guide/dataflow.md has examples and limits.
//
// Groups, ordered rows and the rows of a join that is too large to broadcast come when all records have been read.
// Other rows are streamed, and a slow loop slows the nodes down. Leaving the loop stops the work.
//
// Until the first row, QueryRows recovers from node failures. After it, the loss of a node that has rows is an
// *UnavailableError. An error is the last thing that is yielded. Options are AtTimestamp, OnProgress (records and
// bytes), OnSummary, Explain and KeyOrder; the timestamp is held for up to an hour without Hold. Other errors are those
// of DB.Query. It needs a cluster at version 5.
func (db *DB) QueryRows(ctx context.Context, span Span, q Query, opts ...RunOption) iter.Seq2[[]any, error] {
	return func(yield func([]any, error) bool) {
		s := &rowStream{db: db, o: runOptionsOf(span.runOptions(opts)), yield: yield, noTotal: q.NoTotal}
		ctx, trace := db.startTrace(ctx, "pipeline", span.ks, q.Map)
		var err error
		defer func() { trace.end(err) }()
		if err = s.query(ctx, span, q); err != nil && !s.left {
			yield(nil, err)
		}
	}
}

// QueryInto begins a job that writes the rows of a query into a keyspace, each exactly once, also if nodes fail. The query is as
// for QueryRows, and sees every write that was acknowledged before. A row becomes a JSON object with the names of its columns. A
// query without Select, GroupBy and Aggregates writes each record with its value as it is. Rows never expire.
//
// key is the template of a row's key. Names in braces stand for columns: "city/{a.city}". Without groups they may be
// any expression. {n:06} pads a number with zeros. An existing record with the same key is replaced. Two rows with one
// key fail the job, and so does every other error of the query. What was written before stays, and JobStatus counts it.
//
// Options are JobID and JobRate. Errors are those of Func.Apply.
func (db *DB) QueryInto(ctx context.Context, span Span, q Query, into *Keyspace, key string, opts ...JobOption) (*Job, error) {
	o, err := jobOptionsOf(opts)
	switch {
	case err != nil:
		return nil, err
	case into == nil || into.db != db:
		return nil, &InvalidArgumentError{Reason: "the query needs a keyspace from this DB for its rows"}
	case span.at != 0:
		return nil, &InvalidArgumentError{Reason: "a query job reads current data and can't use the span of a snapshot"}
	case o.where != nil || o.byGroup || o.maxErrors != 0:
		return nil, &InvalidArgumentError{Reason: "the job of a query takes only the options JobID and JobRate; its condition is Query.Where"}
	}
	def, _, err := db.pipeline(ctx, span, q, nil)
	if err = cmp.Or(err, checkTexts(key), nullparam.Check(def.GetSource().GetWhere())); err != nil {
		return nil, err
	}
	work := &locuspb.JobWork{}
	api.SetJobOptions(work, &locuspb.JobOptions{Pipeline: def})
	return createJob(ctx, into, o.id, work, o.rate, func(l *keys.Layout) (keys.Span, error) {
		def.Into, def.IntoKey = uint32(l.ID), key
		return l.All(), nil
	})
}

// keyspacesByID are the keyspaces that a query reads.
type keyspacesByID map[ids.KeyspaceID]*Keyspace

// about returns the keyspace that an error of a node is about; nil if there is none.
func (k keyspacesByID) about(err error) (ids.KeyspaceID, *Keyspace) {
	for id, ks := range k {
		switch e := err.(type) {
		case *api.KeyspaceNotFoundError:
			if e.Name == fmt.Sprint("#", uint32(id)) {
				return id, ks
			}
		case *api.SpanUnavailableError:
			if keys.KeyspaceSpan(id).Contains(e.Span.Start) {
				return id, ks
			}
		}
	}
	return 0, nil
}

// pipeline looks up the keyspaces of a query, and returns it as a message. gone is as for Keyspace.lookup.
func (db *DB) pipeline(ctx context.Context, span Span, q Query, gone []ids.KeyspaceID) (def *locuspb.Pipeline, named keyspacesByID, err error) {
	if q, err = q.bound(); err != nil {
		return nil, nil, err
	}
	if q.Top < 0 {
		return nil, nil, &InvalidArgumentError{Reason: fmt.Sprintf("top %d is negative", q.Top)}
	}
	if q.Offset < 0 {
		return nil, nil, &InvalidArgumentError{Reason: fmt.Sprintf("offset %d is negative", q.Offset)}
	}
	def = &locuspb.Pipeline{GroupBy: q.GroupBy, Aggregates: q.Aggregates, Select: q.Select, By: q.By, Top: uint64(q.Top), Map: q.Map, MapVersion: q.MapVersion}
	def.Having, def.Offset = q.Having, uint64(q.Offset)
	if def.MapArgument, def.MapJson, err = q.mapArgument(); err != nil {
		return nil, nil, err
	}
	named = keyspacesByID{}
	source := func(j Join) (*locuspb.Source, error) {
		if j.Span.ks == nil {
			return nil, errNoKeyspace
		}
		if j.Span.at != 0 && j.Span.at != span.at {
			return nil, &InvalidArgumentError{Reason: "the span of join " + j.As + " belongs to a snapshot, but the query's own span does not belong to the same one"}
		}
		if err := cmp.Or(db.owns(j.Span), checkTexts(j.As, j.On, j.Where, j.Key, j.Delimiter, j.Layout)); err != nil {
			return nil, err
		}
		info, err := j.Span.ks.lookup(ctx, gone)
		if err != nil {
			return nil, public(err, j.Span.ks)
		}
		l := message.Layout(info)
		global, err := j.Span.in(&l)
		named[l.ID] = j.Span.ks
		return &locuspb.Source{Span: api.SpanToProto(global), Where: j.Where, Key: j.Key, Delimiter: j.Delimiter, Layout: j.Layout}, err
	}
	if def.Source, err = source(Join{Span: span, Where: q.Where, Key: q.Key, Delimiter: q.Delimiter, Layout: q.Layout}); err != nil {
		return nil, nil, err
	}
	for _, j := range q.Joins {
		s, err := source(j)
		if err != nil {
			return nil, nil, err
		}
		def.Joins = append(def.Joins, &locuspb.Join{Source: s, As: j.As, On: j.On, Left: j.Left})
	}
	return def, named, checkTexts(slices.Concat(q.GroupBy, q.Aggregates, q.Select, []string{q.By, q.Having})...)
}

func (q Query) mapArgument() (argument []byte, isJSON bool, err error) {
	if q.Map == "" {
		if q.MapArgument != nil || q.MapVersion != 0 {
			err = &InvalidArgumentError{Reason: "the query has an argument or a version of a map function, but no Map"}
		}
		return nil, false, err
	}
	argument, raw := q.MapArgument.([]byte)
	if isJSON = !raw && q.MapArgument != nil; isJSON {
		argument, err = encode(JSON, q.MapArgument)
	}
	return argument, isJSON, cmp.Or(err, checkFunction(q.Map), checkArgument(q.Map, argument))
}

// rowStream is the state of one loop over QueryRows.
type rowStream struct {
	db      *DB
	o       runOptions
	yield   func([]any, error) bool
	noTotal bool
	result  *QueryResult // nil: no node has answered yet
	tops    bool         // some columns are of topk
	hold    *scanHold
	records uint64 // the most that any node has reported
	begun   bool   // a row was yielded
	left    bool   // the caller has left the loop
}

// query runs a query. If a keyspace is gone before a node has answered, it starts over, as Keyspace.withLayout does.
func (s *rowStream) query(ctx context.Context, span Span, q Query) error {
	var gone []ids.KeyspaceID
	for {
		def, named, err := s.db.pipeline(ctx, span, q, gone)
		if err != nil {
			return err
		}
		err = s.run(ctx, def)
		id, ks := named.about(err)
		switch err = public(err, ks); {
		case ks == nil || !isKeyspaceNotFound(err) || slices.Contains(gone, id):
			return err
		case s.result != nil:
			return ks.explainGone(ctx, &keys.Layout{ID: id}, err)
		}
		gone = append(gone, id)
	}
}

// run asks one node after another, until one has begun to send rows.
func (s *rowStream) run(ctx context.Context, def *locuspb.Pipeline) error {
	if s.o.from != nil || s.o.onContinuation != nil {
		return &InvalidArgumentError{Reason: "QueryRows has no continuations"}
	}
	defer func() { s.hold.end() }()
	req := &locuspb.QueryRowsRequest{Pipeline: def, Timestamp: uint64(s.o.at), Token: max(uint64(s.db.Token()), uint64(tokenOf(ctx))), KeyOrder: s.o.keyOrder}
	req.Traceparent = traceparent.From(ctx)
	req.Explain = s.o.explain
	req.NoTotal = s.noTotal || s.o.summary.after == nil
	open := func(ctx context.Context, c service) (grpc.ServerStreamingClient[locuspb.QueryRowsResponse], error) {
		return c.QueryRows(ctx, req)
	}
	var bad error
	err := s.db.failOver(ctx, func(addr string, progressed func()) (again bool, err error) {
		err = streamFrom(ctx, s.db, addr, open, func(m *locuspb.QueryRowsResponse) bool {
			req.Timestamp = m.Timestamp
			if m.Records > s.records {
				s.records = m.Records
				progressed()
			}
			bad = s.take(ctx, m)
			return bad == nil && !s.left
		}, func() bool { return !s.begun })
		if status.Code(err) == codes.Unimplemented {
			return false, &InvalidArgumentError{Reason: "the node " + addr + " runs an earlier release, which does not support pipelines: upgrade all nodes first"}
		}
		if _, transport := status.FromError(err); s.begun && transport && retryable(err) {
			err = &UnavailableError{Reason: "the node " + addr + " failed while sending rows"}
		}
		return !s.begun, err
	})
	return cmp.Or(bad, err)
}

// take handles a response.
func (s *rowStream) take(ctx context.Context, m *locuspb.QueryRowsResponse) (err error) {
	if s.result == nil {
		if s.result, err = summaryOf(m.Summary, m.Timestamp); err != nil {
			return err
		}
		s.tops = slices.ContainsFunc(s.result.Columns, func(c Column) bool { return c.CountError > 0 })
		s.hold = s.db.holdLater(context.Background(), s.result.Timestamp)
		if s.o.plan != nil {
			s.o.plan(Plan{Timestamp: s.result.Timestamp, Access: m.Access})
		}
		if f := s.o.summary.before; f != nil {
			f(&QueryResult{Columns: slices.Clone(s.result.Columns), Timestamp: s.result.Timestamp})
		}
	}
	if s.o.progress != nil {
		s.o.progress(Progress{Records: m.Records, Bytes: m.Bytes})
	}
	for cells := m.Cells; len(cells) > 0; {
		var row []any
		if row, cells, err = s.cutRow(cells); err == nil {
			err = s.db.interrupted(ctx)
		}
		if err != nil {
			return err
		}
		if s.begun, s.left = true, !s.yield(row, nil); s.left {
			return nil
		}
	}
	if f := s.o.summary.after; m.Done && f != nil {
		if s.result, err = summaryOf(m.Summary, m.Timestamp); err == nil {
			if s.noTotal {
				s.result.Matched = 0
			}
			f(s.result)
		}
	}
	return err
}

// cutRow decodes the first row of some cells.
func (s *rowStream) cutRow(cells []byte) (row []any, rest []byte, err error) {
	row = make([]any, max(1, len(s.result.Columns)))
	for i := range row {
		size, n := binary.Uvarint(cells)
		if n <= 0 || size > uint64(len(cells)-n) {
			return nil, nil, badStream("a truncated row")
		}
		end := n + int(size)
		if row[i], err = cellOf(cells[n:end:end]); err != nil {
			return nil, nil, &ResultError{Cause: err}
		}
		cells = cells[end:]
	}
	if s.tops {
		err = readTopValues(row)
	}
	return row, cells, err
}

// summaryOf decodes the result of a query that has no rows.
func summaryOf(encoded []byte, ts uint64) (*QueryResult, error) {
	var wire api.QueryResult
	if err := json.Unmarshal(encoded, &wire); err != nil {
		return nil, &ResultError{Cause: err}
	}
	return queryResult(wire, Timestamp(ts))
}

// describePipeline says in a few words what the query of a job computes: "mean(delay) by a.city".
func describePipeline(p *locuspb.Pipeline) string {
	text := cmp.Or(strings.Join(p.Select, ", "), strings.Join(p.Aggregates, ", "))
	switch {
	case len(p.GroupBy) > 0:
		text = cmp.Or(text, "count()") + " by " + strings.Join(p.GroupBy, ", ")
	case text == "":
		text = "the records"
	}
	if p.Map != "" {
		text += " of " + p.Map
	}
	return text
}
