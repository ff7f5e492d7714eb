package jobhost

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/invariant"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/version"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/server/internal/datadir"
	"github.com/locuskv/locus/server/internal/functions"
	"github.com/locuskv/locus/server/internal/jobcatalog"
	"github.com/locuskv/locus/server/internal/kvclient"
	"github.com/locuskv/locus/server/internal/rangerun"
	"github.com/locuskv/locus/server/jobs"
	"github.com/locuskv/locus/server/rpc"
)

const (
	// jobScan is how often a node polls for changed job records, and noJobScan how often it checks whether the job keyspace
	// exists. An idle node should rarely wake up.
	jobScan   = 100 * time.Millisecond
	noJobScan = time.Second
	// quickOrder is the timeout for orders that do not block.
	quickOrder = 3 * time.Second
)

// jobCluster is the coordinators' access to the cluster.
type jobCluster struct {
	Records
	host *Host
}

func (c jobCluster) Now() hlc.Timestamp { return c.host.Clock.Now() }

func (c jobCluster) Nodes() (out []ids.StoreID) {
	for _, m := range c.host.Map.Nodes() {
		out = append(out, ids.StoreID(m.StoreId))
	}
	return out
}

func (c jobCluster) Order(ctx context.Context, to ids.StoreID, o *locuspb.JobOrder) (*locuspb.JobReport, error) {
	limit := quickOrder
	if o.Kind == locuspb.JobOrder_WORK {
		limit += jobPoll
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if to == c.host.Self {
		return c.host.worker.order(ctx, o)
	}
	conn, err := c.host.Peers.ConnectOn(to, rpc.Functions)
	if err != nil {
		return nil, err
	}
	o = proto.CloneOf(o)
	o.Clock = uint64(c.host.Clock.Hint())
	resp, err := locuspb.NewNodeClient(conn).Job(ctx, o)
	if err != nil {
		return nil, kvclient.AsRetryable(ctx, err)
	}
	return resp, c.host.Clock.Update(hlc.Timestamp(resp.Clock))
}

// Config holds the dependencies of a Host.
type Config struct {
	Self      ids.StoreID
	Store     Store
	Clock     *hlc.Clock
	Map       *clustermap.Map
	Gate      *version.Gate
	KV        *kvclient.Client
	Peers     *kvclient.Peers
	Functions *functions.Manager
	Disk      *datadir.Admission
	Log       *slog.Logger

	Layout           kvclient.LayoutFunc
	CreateKeyspace   func(context.Context, *locuspb.CreateKeyspaceRequest) (*locuspb.CreateKeyspaceResponse, error)
	RefetchKeyspaces func(context.Context) error
	// Fresh returns a timestamp above all acknowledged writes to a span.
	Fresh func(ctx context.Context, span keys.Span, token hlc.Timestamp) (hlc.Timestamp, error)

	Pipelines *Pipelines
	Runner    *rangerun.Runner
	Ranges    gateway.Cluster
	Holds     HoldService
	PartBytes int // bytes of records in one part of a pipeline; 0: the default
	// BroadcastBytes is that of pipeline.Options; 0: the default.
	BroadcastBytes uint64
}

// HoldService keeps the timestamp of a pipeline readable beyond the retention window.
type HoldService interface {
	Hold(context.Context, *locuspb.HoldRequest) (*locuspb.HoldResponse, error)
	Release(context.Context, *locuspb.ReleaseRequest) (*locuspb.ReleaseResponse, error)
}

// Host runs the coordinators of the jobs whose records lie in ranges that this node leads. So after a failure the next
// leaseholder takes over.
type Host struct {
	Config
	life         context.Context
	Records      Records
	coordinators *jobs.Host
	worker       *jobWorker
	catalog      *jobcatalog.Catalog
	// read has the records of each range, and how much the range had applied when they were read.
	read map[ids.RangeID]jobRange
	// These are the jobs.Counts of the jobs whose records lie here.
	unfinished, stuck, notReading atomic.Int64
	survey                        consumerSurvey
}

type jobRange struct {
	term    ids.Term
	applied ids.Index
	records map[string][]byte
}

// New returns a host whose background work ends with life. It coordinates no job until Run is called.
func New(life context.Context, c Config) *Host {
	invariant.Check(c.Pipelines.host == nil, "jobhost: the pipelines already belong to a host")
	h := &Host{Config: c, life: life, Records: Records{c.Map, c.KV}, read: make(map[ids.RangeID]jobRange)}
	h.catalog = jobcatalog.New(c.KV)
	h.coordinators = jobs.NewHost(h.Cluster(), c.Clock.MaxOffset(), c.Log)
	h.worker = &jobWorker{Config: c, life: life, records: h.Records, skipped: h.countSkipped}
	c.Pipelines.host = h
	return h
}

// Cluster returns the view of the cluster that coordinators get.
func (h *Host) Cluster() jobs.Cluster { return jobCluster{h.Records, h} }

// Execute carries out an order of a job's coordinator in the ranges that this node leads.
func (h *Host) Execute(ctx context.Context, o *locuspb.JobOrder) (*locuspb.JobReport, error) {
	return h.worker.order(ctx, o)
}

// Counts counts the jobs that this node coordinates.
func (h *Host) Counts() jobs.Counts {
	return jobs.Counts{Unfinished: h.unfinished.Load(), Stuck: h.stuck.Load(), NotReading: h.notReading.Load()}
}

// Lag returns the age of the oldest change that a trigger or window job is handling on this node.
func (h *Host) Lag() time.Duration { return h.worker.lags.longest(h.Clock.Wall()) }

func (h *Host) countSkipped(ctx context.Context, j *locuspb.Job) (skipped uint64, nodes int, err error) {
	ctx, cancel := context.WithTimeout(ctx, progressWait)
	defer cancel()
	sum, _, err := h.CountJob(ctx, j, h.Clock.Now())
	return sum.Skipped, len(h.Map.Nodes()), err
}

// Run looks for new and changed records until ctx ends. Then it waits for the coordinators and for the steps of jobs.
func (h *Host) Run(ctx context.Context) {
	h.worker.wg.Go(func() { h.watchConsumers(ctx) })
	timer := time.NewTimer(jobScan)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			h.coordinators.Wait()
			h.worker.wg.Wait()
			return
		case <-timer.C:
			pause := jobScan
			if _, err := h.Records.Layout(); err != nil {
				pause = noJobScan
			}
			h.look(ctx)
			timer.Reset(pause)
		}
	}
}

func (h *Host) look(ctx context.Context) {
	l, err := h.Records.Layout()
	if err != nil {
		return
	}
	all := keys.KeyspaceSpan(l.ID)
	next, changed := make(map[ids.RangeID]jobRange), false
	for _, p := range h.Map.Tile(all) { // a node may have many other ranges
		if p.Hole() {
			continue
		}
		i, here := h.Store.Range(p.Route.Descriptor.ID)
		if !here || !i.Leaseholder {
			continue
		}
		known, ok := h.read[i.Descriptor.ID]
		if !ok || known.term != i.Term || known.applied != i.Applied {
			records, err := h.scan(ctx, l, i.Descriptor.Span.Intersect(all))
			if err != nil {
				h.Log.Debug("reading the records of jobs failed", "range", i.Descriptor.ID, "error", err)
				if !ok {
					continue
				}
				records = known.records
				i.Applied = 0
			}
			known, changed = jobRange{term: i.Term, applied: i.Applied, records: records}, true
		}
		next[i.Descriptor.ID] = known
	}
	if !changed && len(next) == len(h.read) {
		return
	}
	h.read = next
	records := make(map[string][]byte)
	for _, r := range next {
		for id, raw := range r.records {
			records[id] = raw
		}
	}
	h.survey.set(records)
	counts := h.coordinators.Update(ctx, records)
	h.unfinished.Store(counts.Unfinished)
	h.stuck.Store(counts.Stuck)
	h.notReading.Store(counts.NotReading)
}

// scan reads the records in a span.
func (h *Host) scan(ctx context.Context, l keys.Layout, span keys.Span) (map[string][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, quickOrder)
	defer cancel()
	return h.Records.scan(ctx, l, span)
}

// jobBuckets is the initial number of ranges of the jobs' keyspace, so that coordinators spread over the nodes.
const jobBuckets = 16

// EnsureJobKeyspace creates the jobs' keyspace for the first job. Clusters without jobs don't pay for its ranges.
func (h *Host) EnsureJobKeyspace(ctx context.Context) error {
	if exists, err := h.hasJobs(ctx); exists || err != nil {
		return err
	}
	req := &locuspb.CreateKeyspaceRequest{
		Name: Keyspace, Partition: uint32(keys.PartitionHash), SplitInto: jobBuckets, Group: &locuspb.GroupRule{Delimiter: '/', Depth: 1},
	}
	_, err := h.CreateKeyspace(ctx, req)
	if other := (*api.KeyspaceExistsError)(nil); err != nil && !errors.As(err, &other) {
		return err
	}
	return h.RefetchKeyspaces(ctx)
}

// hasJobs reports whether the cluster has the jobs' keyspace, and so may have jobs.
func (h *Host) hasJobs(ctx context.Context) (bool, error) {
	if _, ok := h.Map.Keyspace(Keyspace); ok {
		return true, nil
	}
	if err := h.Gate.Refuse(version.Records); err != nil {
		return false, err
	}
	err := h.RefetchKeyspaces(ctx) // another node may have created it just now
	_, ok := h.Map.Keyspace(Keyspace)
	return ok, err
}

func sameJob(a, b *locuspb.JobWork) bool {
	x, errA := proto.MarshalOptions{Deterministic: true}.Marshal(a)
	y, errB := proto.MarshalOptions{Deterministic: true}.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}
