package rangerun

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// partTime is the time after which a pipeline part stops reading batches. This bounds the work that a slow function
// loses in a failure, and frees the part's memory for other pipelines.
const partTime = 2 * time.Second

// Read reads a part of a range at the timestamp of the request. It takes none of the runner's slots: it may hold one for much
// longer than other runs expect, and the memory of parts bounds their number.
func (r *Runner) Read(ctx context.Context, req *locuspb.RunRangeRequest, sink Sink) (*locuspb.RunRangeResponse, error) {
	if !r.begin() {
		return nil, &api.RetryError{Reason: "the node is stopping"}
	}
	defer r.active.Done()
	w, err := r.open(ctx, req)
	if err != nil {
		return nil, err
	}
	defer w.snapshot.Close()
	began := time.Now()
	defer func() { r.loads.Spend(ids.RangeID(req.RangeId), nil, w.lastingLoad(time.Since(began))) }()
	if req.Function == "" {
		return w.resp, w.readPart(ctx, sink, func(b raftstore.Batch) error { return addBatch(ctx, sink, b) })
	}
	f, err := r.functions.ResolvePinned(ctx, req.Function, req.Version, req.GetSpan().GetStart())
	if err != nil {
		return nil, err
	}
	defer f.Release()
	log := &host.Log{Context: r.functions.RunContext(ctx, req.Owner, false)}
	err = w.mapPart(log, f.Runnable, func(batch []byte) error { return sink.Add(ctx, batch) })
	r.functions.Logs.Add(req.Function, log, &locuspb.LoggedCall{Version: f.Version, RangeId: req.RangeId, Span: req.Span}, err)
	r.functions.Account(req.Function, f.Version, &functions.Usage{
		RangeID: ids.RangeID(req.RangeId), Part: true, Err: err, Fuel: w.resp.Fuel, Time: time.Since(began), RecordsRead: w.resp.Records, BytesRead: w.resp.Bytes,
	})
	w.resp.Warnings = log.Warnings()
	return w.resp, functions.WithLog(err, log)
}

// open opens the snapshot of a request. The caller must close it.
func (r *Runner) open(ctx context.Context, req *locuspb.RunRangeRequest) (_ *work, err error) {
	if err := r.clock.Update(hlc.Timestamp(max(req.Clock, req.Timestamp))); err != nil {
		return nil, err
	}
	w := &work{runner: r, span: api.SpanFromProto(req.Span), req: req, resp: &locuspb.RunRangeResponse{}}
	limited, cancel := context.WithTimeout(ctx, kvclient.DefaultTimeout)
	defer cancel()
	if w.layout, err = r.layout(limited, w.span.Start); err == nil {
		w.snapshot, err = openSnapshot(limited, r.store, req, hlc.Timestamp(req.Timestamp))
	}
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = &api.UnavailableError{Reason: fmt.Sprintf("timeout reading range %d", req.RangeId)}
	}
	return w, err
}

// readPart passes batches for a consumer to each until enough was read, and sets the key at which to go on.
func (w *work) readPart(ctx context.Context, consumer any, each func(raftstore.Batch) error) error {
	until := time.Now().Add(partTime)
	return w.eachBatch(ctx, w.scanFor(consumer), func(b raftstore.Batch) (more bool, err error) {
		if err := each(b); err != nil {
			return false, err
		}
		if more = w.resp.Bytes+uint64(b.Bytes) < w.req.WorkBytes && time.Now().Before(until); !more {
			w.resp.Resume = w.resume(b)
		}
		return more, nil
	})
}

// mapPart is readPart for the outputs of a map function.
func (w *work) mapPart(log *host.Log, f udf.Runnable, each func(batch []byte) error) error {
	m := &mapper{work: w, log: log, f: f, each: each}
	defer m.close()
	if err := m.begin(); err != nil {
		return err
	}
	return w.readPart(log, m.mapping, m.add)
}

// mapper passes the outputs of a map function on as the values of records without keys.
type mapper struct {
	*work
	log     *host.Log
	f       udf.Runnable
	each    func(batch []byte) error
	mapping udf.Mapping // nil: none is open
	records []byte
}

// add maps a batch. If its outputs are too many, it maps each half: the function's author does not choose the size of batches.
func (m *mapper) add(b raftstore.Batch) error {
	if err := m.begin(); err != nil {
		return err
	}
	outputs, err := mapBatch(m.log, m.mapping, b)
	if err != nil {
		if api.CodeOf(err) == api.CodeLimit && b.Records > 1 {
			return m.addHalves(b)
		}
		logFailed(m.log, b)
		return err
	}
	m.records = m.records[:0]
	for _, o := range outputs {
		if m.f.Codec() == udf.CodecJSON {
			o = unquoted(o)
		}
		m.records = packed.Append(m.records, nil, o, 0, 0)
	}
	return m.each(m.records)
}

// addHalves maps the two halves of a batch, in a new mapping.
func (m *mapper) addHalves(b raftstore.Batch) error {
	m.close()
	records, err := recordsOf(b)
	if err != nil {
		return err
	}
	half := firstHalf(records)
	if err := m.add(raftstore.Batch{Packed: records[:half], Records: b.Records / 2}); err != nil {
		return err
	}
	return m.add(raftstore.Batch{Packed: records[half:], Records: b.Records - b.Records/2})
}

// begin opens a mapping, unless one is open.
func (m *mapper) begin() error {
	if m.mapping != nil {
		return nil
	}
	mapping, err := m.f.NewMapping(m.log, m.f.Codec(), mapArgument(m.f, m.req.Argument))
	if err == nil {
		m.mapping = mapping
	}
	return err
}

func (m *mapper) close() {
	if m.mapping != nil {
		m.resp.Fuel += m.mapping.Fuel()
		m.mapping.Close()
		m.mapping = nil
	}
}

// firstHalf returns the size of the first half of the records of a batch; 0 if it has only one.
func firstHalf(batch []byte) (size int) {
	r := packed.NewReader(batch)
	for n := packed.Len(batch) / 2; n > 0 && r.Next(); n-- {
		size += len(r.Record())
	}
	return size
}

// mapArgument returns the argument of a pipeline's map function.
func mapArgument(f udf.Runnable, argument []byte) []byte {
	if len(argument) == 0 && f.Codec() == udf.CodecJSON {
		return []byte("null")
	}
	return argument
}

// unquoted returns the text of a JSON string, and any other JSON as it is.
func unquoted(value []byte) []byte {
	if len(value) < 2 || value[0] != '"' {
		return value
	}
	if inner := value[1 : len(value)-1]; !bytes.ContainsAny(inner, `\"`) {
		return inner
	}
	var text string
	if json.Unmarshal(value, &text) != nil {
		return value
	}
	return []byte(text)
}
