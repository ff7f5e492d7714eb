package server

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/pipeline"
	"github.com/locuskv/locus/server/rpc"
	"github.com/locuskv/locus/server/shuffle"
)

const (
	// A part reports rows as lost if their node does not answer within fetchTime, or refuses connections for fetchPatience.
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

func (s *nodeService) RunPart(ctx context.Context, req *locuspb.RunPartRequest) (*locuspb.RunPartResponse, error) {
	return s.n.pipelines.worker.RunPart(ctx, req), nil
}

func (s *nodeService) ReadOutput(_ context.Context, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
	return s.n.pipelines.worker.ReadOutput(req), nil
}

func (s *nodeService) KeepOutputs(_ context.Context, req *locuspb.KeepOutputsRequest) (*locuspb.KeepOutputsResponse, error) {
	return s.n.pipelines.worker.KeepOutputs(req), nil
}
