package jobhost

import (
	"cmp"
	"context"
	"fmt"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/pipeline"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/operators"
)

const (
	// maxPipelines bounds the runs that a node coordinates for one user, and the cluster's unfinished jobs of pipelines. Each
	// reader of their rows needs shuffle.ReaderMemory.
	maxPipelines = 32
	// rowsPage is the size at which rows are sent to a client.
	rowsPage = 256 << 10
)

func (p *Pipelines) QueryRows(ctx context.Context, by share.Claimant, req *locuspb.QueryRowsRequest, send func(*locuspb.QueryRowsResponse) error) (err error) {
	if err := p.Streams.Take(by, 1); err != nil {
		return err
	}
	defer p.Streams.Give(by.Owner, 1)
	def := req.Pipeline
	if def == nil {
		return &api.InvalidArgumentError{Reason: "the request has no query"}
	}
	if def.Into != 0 {
		return &api.InvalidArgumentError{Reason: "a query that writes into a keyspace must run as a job"}
	}
	mapVersion, err := p.check(ctx, def)
	if err != nil {
		return err
	}
	def.MapVersion = mapVersion
	ts := hlc.Timestamp(req.Timestamp)
	if ts == 0 {
		if ts, err = p.fresh(ctx, def, hlc.Timestamp(req.Token)); err != nil {
			return err
		}
	}
	if err := p.locate(ctx, def, ts); err != nil {
		return err
	}
	name := uuid.NewString()
	run, err := pipeline.NewRun(p.options(by.Owner), name, def, ts)
	if err != nil {
		return err
	}
	defer run.Close()
	defer pipeline.End(p.host.life, p, name)
	selections, access := p.selections(ctx, req, ts)
	run.Select(selections)
	out := &rowSender{clock: p.host.Clock, send: send, next: &locuspb.QueryRowsResponse{Timestamp: uint64(ts), Access: access}}
	if err := out.summary(run, false); err != nil {
		return err
	}
	if err := run.Each(ctx, req.KeyOrder, out); err != nil {
		return err
	}
	return out.summary(run, true)
}

// locate narrows the spans of a pipeline to its tables. All runs at a timestamp get the same spans.
func (p *Pipelines) locate(ctx context.Context, def *locuspb.Pipeline, ts hlc.Timestamp) error {
	sources, _ := recordSources(def)
	if def.Map != "" {
		sources = append(sources, def.Source)
	}
	for _, s := range sources {
		span, _, err := p.host.Planner.Locate(ctx, api.SpanFromProto(s.Span), operators.SourceTable(def, s), ts)
		if err != nil {
			return err
		}
		s.Span = api.SpanToProto(span)
	}
	return nil
}

// selections returns the argument of pipeline.Run.Select and, if the request asks for that, how they were made.
func (p *Pipelines) selections(ctx context.Context, req *locuspb.QueryRowsRequest, ts hlc.Timestamp) (all map[*locuspb.Source]*gateway.Selection, access []string) {
	sources, joins := recordSources(req.Pipeline)
	all, top := make(map[*locuspb.Source]*gateway.Selection), operators.TopOf(req.Pipeline)
	if !req.NoTotal { // all matches have to be counted
		top = nil
	}
	for _, s := range sources {
		if selector := p.host.Planner.Selector(api.SpanFromProto(s.Span), queryOf(req.Pipeline, s), top, req.Explain, joins...); selector != nil {
			all[s] = selector(ctx, ts)
			if req.Explain {
				access = append(access, all[s].Access)
			}
		}
	}
	return all, access
}

// recordSources returns the sources whose stored records the expressions of a pipeline read, and the names of its joins.
func recordSources(def *locuspb.Pipeline) (sources []*locuspb.Source, joins []string) {
	if def.GetSource() != nil && def.Map == "" { // otherwise they read the function's outputs
		sources = append(sources, def.Source)
	}
	for _, j := range def.GetJoins() {
		sources, joins = append(sources, j.Source), append(joins, j.As)
	}
	return sources, joins
}

func queryOf(def *locuspb.Pipeline, s *locuspb.Source) *api.Query {
	return &api.Query{Where: s.Where, Key: s.Key, Delimiter: s.Delimiter, Layout: s.Layout, ExactDecimals: def.ExactDecimals, Types: s.Types}
}

// withoutTypes returns work as its client has defined it, so that a repeated request finds its job after a table has changed.
func withoutTypes(w *locuspb.JobWork) *locuspb.JobWork {
	if w = proto.CloneOf(w); w.GetOptions() != nil {
		w.Options.Where = cmp.Or(operators.WithTypes(w.Options.Where, nil), "true")
	}
	sources, _ := recordSources(api.JobPipeline(w))
	for _, s := range sources {
		s.Types = nil
	}
	return w
}

// sourcesOf returns the spans that a pipeline reads.
func sourcesOf(def *locuspb.Pipeline) []keys.Span {
	spans := []keys.Span{api.SpanFromProto(def.GetSource().GetSpan())}
	for _, j := range def.GetJoins() {
		spans = append(spans, api.SpanFromProto(j.GetSource().GetSpan()))
	}
	return spans
}

// check checks a new pipeline, and returns the version of its map function that is to run.
func (p *Pipelines) check(ctx context.Context, def *locuspb.Pipeline) (mapVersion uint32, err error) {
	if err := p.host.Gate.Refuse(version.Pipelines); err != nil {
		return 0, err
	}
	if size := proto.Size(def); size > MaxJobWork { // it is sent with each part
		return 0, &api.LimitError{What: "size of a query with the argument of its map function", Limit: MaxJobWork, Got: int64(size)}
	}
	if err := p.host.ExpressionGate().AdmitPipeline(def); err != nil {
		return 0, err
	}
	if _, err := pipeline.Compile(def); err != nil {
		return 0, err
	}
	for _, span := range sourcesOf(def) {
		if _, err := p.host.userLayout(ctx, span, "query"); err != nil {
			return 0, err
		}
	}
	sources, joins := recordSources(def)
	for _, s := range sources {
		if s.Types, err = p.host.Planner.Types(ctx, api.SpanFromProto(s.Span), queryOf(def, s), joins...); err != nil {
			return 0, err
		}
	}
	if def.Map == "" {
		return 0, nil
	}
	if err := p.host.Gate.Refuse(version.Apps); err != nil && operators.SourceTable(def, def.Source) != "" {
		return 0, err
	}
	f, err := p.host.Functions.Resolve(ctx, def.Map, def.MapVersion)
	if err != nil {
		return 0, err
	}
	defer f.Release()
	if kind := f.Runnable.Kind(); kind != udf.KindMap {
		return 0, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q is a %s function: a query needs a map function", def.Map, kind)}
	}
	if codec := f.Runnable.Codec(); def.MapJson && codec != udf.CodecJSON {
		return 0, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q has the codec %s: give its argument as a []byte", def.Map, codec)}
	}
	if r, ok := f.Runnable.(rangerun.Repeatable); !ok || !r.Deterministic() { // rule H3
		return 0, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q is not declared with udf.Deterministic(): a query repeats work that it has lost", def.Map)}
	}
	return f.Version, nil
}

// fresh returns a timestamp that is above all writes to the sources that were acknowledged.
func (p *Pipelines) fresh(ctx context.Context, def *locuspb.Pipeline, token hlc.Timestamp) (_ hlc.Timestamp, err error) {
	for _, span := range sourcesOf(def) {
		if token, err = p.host.Fresh(ctx, span, token); err != nil {
			return 0, err
		}
	}
	return token, nil
}

// rowSender sends the rows of a run in pages.
type rowSender struct {
	clock *hlc.Clock
	send  func(*locuspb.QueryRowsResponse) error
	next  *locuspb.QueryRowsResponse
}

func (s *rowSender) Row(cells []byte) error {
	if s.next.Cells = append(s.next.Cells, cells...); len(s.next.Cells) < rowsPage {
		return nil
	}
	return s.flush()
}

func (s *rowSender) Progress(records, bytes uint64) error {
	s.next.Records, s.next.Bytes = s.next.Records+records, s.next.Bytes+bytes
	return s.flush()
}

func (s *rowSender) summary(run *pipeline.Run, done bool) (err error) {
	if s.next.Summary, err = run.Summary(); err != nil {
		return err
	}
	s.next.Done = done
	return s.flush()
}

func (s *rowSender) flush() error {
	m := s.next
	m.Clock = uint64(s.clock.Hint())
	s.next = &locuspb.QueryRowsResponse{Timestamp: m.Timestamp, Records: m.Records, Bytes: m.Bytes, Cells: make([]byte, 0, len(m.Cells)*9/8)}
	return s.send(m)
}
