package jobhost

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/internal/compute/procedure"
	"github.com/locuskv/locus/server/internal/compute/queryplan"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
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
	o = proto.CloneOf(o)
	if c.host.Gate.Version() < version.Sharing {
		o.RestMs = 0 // an older node that got an order without a job lease would take jobPoll to ask for one
	}
	limit, class := quickOrder, rpc.Functions
	if o.Kind == locuspb.JobOrder_WORK {
		lane := c.host.lanes.enter(to)
		defer c.host.lanes.leave(to, lane)
		limit, class = limit+pollOf(o), rpc.JobOrders+rpc.Class(lane)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if to == c.host.Self {
		return c.host.worker.order(ctx, o)
	}
	o.Clock = uint64(c.host.Clock.Hint())
	resp, err := kvclient.CallNode(ctx, c.host.Peers, to, class, o, locuspb.NodeClient.Job)
	if err != nil {
		return nil, err
	}
	return resp, c.host.Clock.Update(hlc.Timestamp(resp.Clock))
}

// lanes spreads the orders to work over connections, because an order to a node must not wait for those of idle jobs.
type lanes struct {
	mu   sync.Mutex
	open map[ids.StoreID][]int // the orders on each connection
}

// enter returns the number of the first connection to a node that has room for another order.
func (l *lanes) enter(to ids.StoreID) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	lane := slices.IndexFunc(l.open[to], func(orders int) bool { return orders < rpc.MaxCalls })
	if lane < 0 {
		if l.open == nil {
			l.open = make(map[ids.StoreID][]int)
		}
		lane, l.open[to] = len(l.open[to]), append(l.open[to], 0)
	}
	l.open[to][lane]++
	return lane
}

func (l *lanes) leave(to ids.StoreID, lane int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open[to][lane]--
}

// Config holds the dependencies of a Host.
type Config struct {
	Self       ids.StoreID
	Store      Store
	Clock      *hlc.Clock
	Map        *clustermap.Map
	Gate       *version.Gate
	KV         *kvclient.Client
	Peers      *kvclient.Peers
	Functions  *functions.Manager
	Procedures *procedure.Runner
	Disk       *datadir.Admission
	Log        *slog.Logger

	Layout           kvclient.LayoutFunc
	CreateKeyspace   func(context.Context, *locuspb.CreateKeyspaceRequest) (*locuspb.CreateKeyspaceResponse, error)
	RefetchKeyspaces func(context.Context) error
	// Fresh returns a timestamp above all acknowledged writes to a span.
	Fresh func(ctx context.Context, span keys.Span, token hlc.Timestamp) (hlc.Timestamp, error)

	// CheckOwner and WatchOwner are for rule U34.
	CheckOwner func(context.Context, *locuspb.Job) error
	WatchOwner func(ctx context.Context, owner string) (_ context.Context, stop func())

	Planner   *queryplan.Planner
	Pipelines *Pipelines
	Runner    *rangerun.Runner
	Gateway   *gateway.Gateway
	Ranges    gateway.Cluster
	Holds     HoldService
	ListHolds func() ([]*locuspb.Hold, error) // of the placement driver, if it runs here
	PartBytes int                             // bytes of records in one part of a pipeline; 0: the default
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
	lanes        lanes
	// read has the ranges of records that this node leads. Only look uses it.
	read map[ids.RangeID]*recordRange
	// These are the jobs.Counts of the jobs whose records lie here.
	unfinished, stuck, notReading atomic.Int64
	survey                        consumerSurvey
	toErase, erased               atomic.Uint64 // timestamps of EraseHistory: the last argument, and the last one that was fulfilled
}

// New returns a host whose background work ends with life. It coordinates no job until Run is called.
func New(life context.Context, c Config) *Host {
	invariant.Check(c.Pipelines.host == nil, "jobhost: the pipelines already belong to a host")
	h := &Host{Config: c, life: life, Records: Records{c.Map, c.KV}, read: make(map[ids.RangeID]*recordRange)}
	h.catalog = jobcatalog.New(c.KV)
	h.survey = consumerSurvey{sinks: map[string]*locuspb.Job{}, positions: map[string]sinkPosition{}, failed: map[string]failedJob{}}
	h.coordinators = jobs.NewHost(h.Cluster(), c.Clock.MaxOffset(), c.Log)
	h.coordinators.Gate = c.Gate
	h.worker = &jobWorker{Config: c, life: life, records: h.Records, countNow: h.countNow}
	c.Pipelines.host = h
	return h
}

// Cluster returns the interface through which the coordinators of jobs use the cluster.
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

func (h *Host) countNow(ctx context.Context, j *locuspb.Job) (jobs.Total, error) {
	ctx, cancel := context.WithTimeout(ctx, progressWait)
	defer cancel()
	sum, _, err := h.CountJob(ctx, j, h.Clock.Now())
	return sum, err
}

// Run looks for changes of records, leases and nodes until ctx ends. Then it waits for the coordinators and for the steps
// of jobs.
func (h *Host) Run(ctx context.Context) {
	defer h.worker.awaitRuns()
	defer h.coordinators.Wait()
	l, err := h.Records.Layout() // the keyspace is never dropped
	for ; err != nil; l, err = h.Records.Layout() {
		if retry.Sleep(ctx, noJobScan) != nil {
			return
		}
	}
	h.worker.wg.Go(func() { // a look may wait for a quorum, which must not delay the other ranges' jobs
		for range retry.Pace(ctx, jobScan) {
			h.worker.wakeRuns()
			h.coordinators.CheckNodes()
		}
	})
	h.worker.wg.Go(func() {
		for range retry.Ticks(ctx, sinkHoldScan) {
			h.releaseSinkHolds(ctx)
		}
	})
	for range retry.Pace(ctx, jobScan) {
		h.look(ctx, l)
		h.pauseDeniedSinks(ctx)
	}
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
	x, errA := proto.MarshalOptions{Deterministic: true}.Marshal(withoutTypes(a))
	y, errB := proto.MarshalOptions{Deterministic: true}.Marshal(withoutTypes(b))
	return errA == nil && errB == nil && bytes.Equal(x, y)
}
