package server

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/packed"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/pipeline"
	"github.com/locuskv/locus/server/rpc"
	"github.com/locuskv/locus/server/shuffle"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

const (
	// partTime is after how long a part of a pipeline reads no further batch. So a slow function loses little with a failure, and other
	// pipelines get the part's memory.
	partTime = 2 * time.Second
	// A node that does not answer a request for rows within fetchTime, or refuses connections for fetchPatience, has lost them.
	fetchTime     = 15 * time.Second
	fetchPatience = time.Second
)

// pipelines connects the pipelines of this node with its store and with the other nodes.
type pipelines struct {
	n       *Node
	worker  *pipeline.Worker
	streams atomic.Int64 // runs that this node coordinates for clients
}

var (
	_ pipeline.Nodes = (*pipelines)(nil)
	_ pipeline.Node  = (*pipelines)(nil)
)

func newPipelines(n *Node) (*pipelines, error) {
	p := &pipelines{n: n}
	var err error
	p.worker, err = pipeline.NewWorker(n.ident.StoreID, p, n.o.ShuffleMemory, shuffle.Options{Dir: n.dir.file(shuffleDir), Disk: p.disk})
	if err != nil {
		return nil, &DirectoryError{Path: n.dir.path, Cause: plain(err)}
	}
	return p, nil
}

// disk returns the free space, and what must stay free.
func (p *pipelines) disk() (available, least uint64, err error) {
	capacity, available, err := p.n.diskUsage()
	if p.n.o.CapacityBytes != 0 { // only the store's own files count against it
		available = min(available, capacity-min(capacity, p.n.usedBytes()+uint64(p.worker.Stats().Disk)))
	}
	return available, p.n.disk.state.Load().limit, err
}

// run deletes orphaned outputs until ctx ends, and then all.
func (p *pipelines) run(ctx context.Context) {
	ticker := time.NewTicker(time.Minute)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			p.worker.Expire(time.Now())
			return
		case <-ticker.C:
			p.worker.Expire(time.Now().Add(-shuffle.Orphaned))
		}
	}
}

func (p *pipelines) options() pipeline.Options {
	return pipeline.Options{Nodes: p, Ranges: gatewayCluster{p.n}, Clock: p.n.clock, PartBytes: p.n.o.workBytes}
}

func (p *pipelines) Stores() []ids.StoreID { return jobCluster{jobRecords{p.n}}.Nodes() }

// askNode calls a method of another node's service.
func askNode[Req, Resp any](
	ctx context.Context, p *peers, store ids.StoreID, class rpc.Class, req Req,
	method func(locuspb.NodeClient, context.Context, Req, ...grpc.CallOption) (Resp, error),
) (resp Resp, err error) {
	conn, err := p.connectOn(store, class)
	if err != nil {
		return resp, err
	}
	if resp, err = method(locuspb.NewNodeClient(conn), ctx, req); err != nil {
		err = asRetryable(ctx, err)
	}
	return resp, err
}

func (p *pipelines) RunPart(ctx context.Context, store ids.StoreID, req *locuspb.RunPartRequest) (*locuspb.RunPartResponse, error) {
	if store == p.n.ident.StoreID {
		return p.worker.RunPart(ctx, req), nil
	}
	return askNode(ctx, p.n.peers, store, rpc.Functions, req, locuspb.NodeClient.RunPart)
}

// ReadOutput does not use the connection of the parts, whose calls may all be taken by parts that wait for memory.
func (p *pipelines) ReadOutput(ctx context.Context, store ids.StoreID, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
	if store == p.n.ident.StoreID {
		return p.worker.ReadOutput(req), nil
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTime)
	defer cancel()
	for began, backoff := time.Now(), newBackoff(); ; {
		resp, err := askNode(ctx, p.n.peers, store, rpc.Bulk, req, locuspb.NodeClient.ReadOutput)
		if err == nil || time.Since(began) > fetchPatience || backoff.Wait(ctx) != nil {
			return resp, err
		}
	}
}

func (p *pipelines) KeepOutputs(ctx context.Context, store ids.StoreID, req *locuspb.KeepOutputsRequest) (*locuspb.KeepOutputsResponse, error) {
	if store == p.n.ident.StoreID {
		return p.worker.KeepOutputs(req), nil
	}
	return askNode(ctx, p.n.peers, store, rpc.Control, req, locuspb.NodeClient.KeepOutputs)
}

func (p *pipelines) Layout(ctx context.Context, id ids.KeyspaceID) (keys.Layout, error) {
	l, _, err := p.n.dispatcher.layout(ctx, keys.KeyspacePrefix(id), true)
	return l, err
}

// Read reads a part of a range at the timestamp of the request. It takes none of the runner's slots: it may hold one for much
// longer than other runs expect, and the memory of parts bounds their number.
func (p *pipelines) Read(ctx context.Context, req *locuspb.RunRangeRequest, each func(batch []byte) error) (*locuspb.RunRangeResponse, error) {
	r := p.n.runner
	if !r.begin() {
		return nil, &api.RetryError{Reason: "the node is stopping"}
	}
	defer r.active.Done()
	w, err := p.open(ctx, req)
	if err != nil {
		return nil, err
	}
	defer w.view.Close()
	began := time.Now()
	defer func() { r.dispatcher.loads.spend(ids.RangeID(req.RangeId), nil, time.Since(began)) }()
	if req.Function == "" {
		return w.resp, w.readPart(ctx, each)
	}
	f, err := r.functions.resolvePinned(ctx, req.Function, req.Version)
	if err != nil {
		return nil, err
	}
	defer f.release()
	log := &host.Log{Context: ctx}
	err = w.mapPart(log, f.runnable, each)
	r.functions.logs.note(req.Function, log, &locuspb.LoggedCall{Version: f.version, RangeId: req.RangeId}, err)
	r.functions.accounts.add(functionVersion{req.Function, f.version}, &usage{
		rangeID: ids.RangeID(req.RangeId), part: true, err: err, fuel: w.resp.Fuel, time: time.Since(began), recordsRead: w.resp.Records, bytesRead: w.resp.Bytes,
	})
	return w.resp, withLog(err, log)
}

// open opens the view of a request. The caller must close it.
func (p *pipelines) open(ctx context.Context, req *locuspb.RunRangeRequest) (_ *work, err error) {
	if err := p.n.clock.Update(hlc.Timestamp(max(req.Clock, req.Timestamp))); err != nil {
		return nil, err
	}
	w := &work{span: api.SpanFromProto(req.Span), req: req, resp: &locuspb.RunRangeResponse{}}
	limited, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	if w.layout, _, err = p.n.dispatcher.layout(limited, w.span.Start, true); err == nil {
		w.view, err = openView(limited, p.n.store, req, hlc.Timestamp(req.Timestamp))
	}
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = &api.UnavailableError{Reason: fmt.Sprintf("range %d could not be read in time", req.RangeId)}
	}
	return w, err
}

// readPart passes batches to each until enough was read, and sets the key at which to go on.
func (w *work) readPart(ctx context.Context, each func(batch []byte) error) error {
	until := time.Now().Add(partTime)
	scan := func(f func(raftstore.Batch) bool) error { return w.view.Scan(w.span, w.layout.HeaderLen(), f) }
	return w.eachBatch(ctx, scan, func(batch []byte) (more bool, err error) {
		if err := each(batch); err != nil {
			return false, err
		}
		if more = w.resp.Bytes+uint64(len(batch)) < w.req.WorkBytes && time.Now().Before(until); !more {
			w.resp.Resume = w.resume(batch)
		}
		return more, nil
	})
}

// mapPart is readPart for the outputs of a map function. They are the values of records without keys. Of a JSON string the value
// is its text.
func (w *work) mapPart(log *host.Log, f udf.Runnable, each func(batch []byte) error) error {
	m, err := f.NewMapping(log, f.Codec(), mapArgument(f, w.req.Argument))
	if err != nil {
		return err
	}
	defer m.Close()
	var records []byte
	return w.readPart(log, func(batch []byte) error {
		outputs, err := m.Map(log, batch)
		if w.resp.Fuel = m.Fuel(); err != nil {
			host.LogFailedBatch(log, batch)
			return err
		}
		records = records[:0]
		for _, o := range outputs {
			if f.Codec() == udf.CodecJSON {
				o = unquoted(o)
			}
			records = packed.Append(records, nil, o, 0, 0)
		}
		return each(records)
	})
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

func (s *nodeService) RunPart(ctx context.Context, req *locuspb.RunPartRequest) (*locuspb.RunPartResponse, error) {
	return s.n.pipelines.worker.RunPart(ctx, req), nil
}

func (s *nodeService) ReadOutput(_ context.Context, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
	return s.n.pipelines.worker.ReadOutput(req), nil
}

func (s *nodeService) KeepOutputs(_ context.Context, req *locuspb.KeepOutputsRequest) (*locuspb.KeepOutputsResponse, error) {
	return s.n.pipelines.worker.KeepOutputs(req), nil
}
