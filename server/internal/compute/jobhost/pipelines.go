package jobhost

import (
	"context"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/internal/compute/fuel"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/peers/leaseholder"
	"github.com/locuskv/locus/server/pipeline"
	"github.com/locuskv/locus/server/rpc"
	"github.com/locuskv/locus/server/shuffle"
	"github.com/locuskv/locus/udf/operators"
)

const (
	// Rows are reported as lost if their node does not answer within fetchTime, or refuses connections for
	// fetchPatience. No other node has them, so a node that only hangs gets the whole time.
	fetchTime     = 15 * time.Second
	fetchPatience = time.Second
)

// Pipelines connects the pipelines of this node with its store and with the other nodes.
type Pipelines struct {
	host    *Host // set by New, before the node serves requests
	Worker  *pipeline.Worker
	Streams *share.Pool // runs that this node coordinates for clients
}

var (
	_ pipeline.Nodes = (*Pipelines)(nil)
	_ pipeline.Node  = (*Pipelines)(nil)
)

// NewPipelines prepares the directory for spilled rows. The result can run pipelines once it was passed to New.
func NewPipelines(self ids.StoreID, memory int64, spill shuffle.Options) (p *Pipelines, err error) {
	p = &Pipelines{Streams: share.NewPool(share.Limit{Name: "running pipelines", Max: share.Each(maxPipelines), Cure: `end some with "locus activity end"`})}
	p.Worker, err = pipeline.NewWorker(self, p, memory, spill)
	return p, err
}

// Read implements pipeline.Node.
func (p *Pipelines) Read(ctx context.Context, req *locuspb.RunRangeRequest, each func(batch []byte) error) (*locuspb.RunRangeResponse, error) {
	return p.host.Runner.Read(ctx, req, sinkFunc(each))
}

// ReadInto implements pipeline.ColumnReader.
func (p *Pipelines) ReadInto(ctx context.Context, req *locuspb.RunRangeRequest, scan *operators.Scan) (*locuspb.RunRangeResponse, error) {
	return p.host.Runner.Read(ctx, req, scan)
}

type sinkFunc func(batch []byte) error

func (f sinkFunc) Add(_ context.Context, batch []byte) error { return f(batch) }

// Run deletes orphaned outputs until ctx ends, and then deletes all outputs.
func (p *Pipelines) Run(ctx context.Context) {
	for range retry.Ticks(ctx, time.Minute) {
		p.Worker.Expire(time.Now().Add(-shuffle.Orphaned))
	}
	p.Worker.Expire(time.Now())
}

// Usage returns the use of the limits of pipelines on this node.
func (p *Pipelines) Usage() []share.Usage { return []share.Usage{p.Streams.Usage(), p.Worker.Usage()} }

func (p *Pipelines) options(owner string) pipeline.Options {
	return pipeline.Options{
		Owner: owner,
		Nodes: p, Ranges: p.host.Ranges, Clock: p.host.Clock, Version: p.host.Gate.Version(),
		PartBytes: p.host.PartBytes, BroadcastBytes: p.host.BroadcastBytes,
	}
}

func (p *Pipelines) Stores() []ids.StoreID { return p.host.Cluster().Nodes() }

func (p *Pipelines) RunPart(ctx context.Context, store ids.StoreID, req *locuspb.RunPartRequest) (resp *locuspb.RunPartResponse, err error) {
	defer func() { fuel.Charge(ctx, resp.GetRead().GetFuel()) }()
	if store == p.host.Self {
		return p.Worker.RunPart(ctx, req), nil
	}
	return kvclient.CallNode(ctx, p.host.Peers, store, rpc.Functions, req, locuspb.NodeClient.RunPart)
}

// ReadOutput does not use the connection of the parts, whose calls may all be taken by parts that wait for memory.
func (p *Pipelines) ReadOutput(ctx context.Context, store ids.StoreID, req *locuspb.ReadOutputRequest) (*locuspb.ReadOutputResponse, error) {
	if store == p.host.Self {
		return p.Worker.ReadOutput(req), nil
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTime)
	defer cancel()
	for began, backoff := time.Now(), leaseholder.NewBackoff(); ; {
		resp, err := kvclient.CallNode(ctx, p.host.Peers, store, rpc.Bulk, req, locuspb.NodeClient.ReadOutput)
		if err != nil && p.host.Peers.Hangs(store) {
			began = time.Now()
		}
		if err == nil || time.Since(began) > fetchPatience || backoff.Wait(ctx) != nil {
			return resp, err
		}
	}
}

func (p *Pipelines) KeepOutputs(ctx context.Context, store ids.StoreID, req *locuspb.KeepOutputsRequest) (*locuspb.KeepOutputsResponse, error) {
	if store == p.host.Self {
		return p.Worker.KeepOutputs(req), nil
	}
	return kvclient.CallNode(ctx, p.host.Peers, store, rpc.Control, req, locuspb.NodeClient.KeepOutputs)
}

func (p *Pipelines) Layout(ctx context.Context, id ids.KeyspaceID) (keys.Layout, error) {
	return p.host.Layout(ctx, keys.KeyspacePrefix(id))
}
