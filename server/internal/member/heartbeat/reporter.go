package heartbeat

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/boottime"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/server/internal/ranges/split"
	"github.com/locuskv/locus/server/rpc"
)

const (
	// minReport is the shortest time between the starts of two heartbeats, however often one is requested.
	minReport = 20 * time.Millisecond
	// operatorsAtOnce bounds the operators that run here at a time; the driver plans fewer.
	operatorsAtOnce = 64
)

// Store is the part of *raftstore.Store that a Reporter describes and changes.
type Store interface {
	replicaStore
	holdStore
	SetWindow(retention time.Duration)
	TakeChanged() []ids.RangeID
	RunOperator(op *locuspb.Operator, done func(error))
	RemoveReplica(id ids.RangeID, nextReplica ids.ReplicaID)
	CheckWatchers()
	RemoveIfEnded(id ids.RangeID, owner func(key []byte) *topology.Descriptor)
}

// MaxInterval bounds Config.Interval. It is below the 5 s of silence after which the driver gives a node no new replicas or leases.
const MaxInterval = 4 * time.Second

// The driver's names for the states of nodes.
const (
	StateUp      = "up"
	StateSuspect = "suspect"
	StateDead    = "dead"
)

// Config holds the dependencies of a Reporter.
type Config struct {
	Store      Store
	Clock      *hlc.Clock
	Map        *clustermap.Map
	Finder     *Finder
	DriverHost *DriverHost
	Self       func() *locuspb.NodeInfo
	Splitter   *split.Splitter
	Interval   time.Duration
	Log        *slog.Logger
	// OnNodes is called with the nodes of each answer that has any.
	OnNodes func(nodes []*locuspb.NodeInfo)
	// OnMap is called with each answer of the current driver, after Map has taken it over.
	OnMap func(*locuspb.HeartbeatResponse)
	// Unsaved reports whether OnMap has failed to save the keyspaces.
	Unsaved func() bool
	// OnLeaseRenewed is called after each answer of the current driver that confirms the functions, with the time at
	// which the heartbeat was sent (by boottime) and the duration for which the functions are valid. LeaseWanted
	// reports whether the next heartbeat asks for that. OnFunctions is called with the registered functions.
	OnLeaseRenewed func(began, duration time.Duration)
	LeaseWanted    func() bool
	OnFunctions    func(list []*locuspb.FunctionInfo)
	// OnVersion is called with what each answer says of the cluster's version; nil: it says nothing.
	OnVersion func(*locuspb.ClusterVersion)
	// Auth returns what a heartbeat says about the node's copy of the users, and OnAuth is called with each answer.
	Auth   func() *locuspb.AuthReport
	OnAuth func(*locuspb.HeartbeatResponse)
	Loads  *load.Tracker
	// MergeAfter is how long the data of a range must be unchanged before it is reported as cold.
	MergeAfter time.Duration
	Eraser     *raftstore.Eraser
	// EraseReports removes the damage reports from before a barrier, which quote records.
	EraseReports func(barrier hlc.Timestamp) error
}

// Reporter sends this node's heartbeats to the placement driver, wherever that runs, and acts on the answers: it
// applies the cluster map, runs operators, and removes replicas that the driver has declared gone.
type Reporter struct {
	Config
	holder holdTracker
	mu     struct {
		sync.Mutex
		reportBuilder
	}
	// heartbeatFailures is used by Run only.
	heartbeatFailures heartbeatFailures
	// silences lists the unresponsive nodes reported by the last driver, to pass on to the next; used by Run only.
	silences *locuspb.Silences
	// OperatorLog has the operators that were run here.
	OperatorLog OperatorLog
	// Left is closed when the driver says that the store has been decommissioned. No heartbeat follows.
	Left chan struct{}
	// next is closed when the next heartbeat that begins has been answered or has failed.
	next atomic.Pointer[chan struct{}]

	kick      chan struct{}
	operators chan struct{} // slots
	wg        sync.WaitGroup
	last      atomic.Int64 // time of the last answer, in nanoseconds since 1970; 0: none yet
	running   sync.Map     // ids of ranges on which this node runs an operator

	refusals struct {
		sync.Mutex
		waiting []*locuspb.RefusedOperator // for the next report
	}
}

// NewReporter returns the reporter of a store. It sends nothing until Run is called.
func NewReporter(store ids.StoreID, c Config) *Reporter {
	r := &Reporter{
		Config: c, OperatorLog: OperatorLog{store: store},
		kick: make(chan struct{}, 1), operators: make(chan struct{}, operatorsAtOnce), Left: make(chan struct{}),
	}
	r.mu.store, r.mu.load = c.Store, r.loadOf
	r.next.Store(new(make(chan struct{})))
	return r
}

// AwaitReport requests a heartbeat, and waits until it has been answered or has failed, for at most limit.
func (r *Reporter) AwaitReport(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	ended := *r.next.Load()
	r.Refresh()
	select {
	case <-ended:
	case <-r.Left:
	case <-ctx.Done():
	}
}

// HasLeft reports whether the driver has said that the store was decommissioned.
func (r *Reporter) HasLeft() bool {
	return mailbox.Closed(r.Left)
}

// Refresh requests a heartbeat soon, and with it a new map.
func (r *Reporter) Refresh() {
	mailbox.Signal(r.kick)
}

// CheckChanges adds the changes of this node's replicas to its map, and keeps them for the next heartbeats. Clients wait
// for new leaders and descriptors, so for these it requests a heartbeat. It costs next to nothing while nothing changes.
func (r *Reporter) CheckChanges() {
	r.mu.Lock()
	defer r.mu.Unlock()
	waiting := len(r.mu.urgent.list)
	r.takeChanges()
	if len(r.mu.urgent.list) > waiting {
		r.Refresh()
	}
}

// takeChanges is CheckChanges without the request. REQUIRES: r.mu is held.
func (r *Reporter) takeChanges() {
	var changed []raftstore.RangeInfo
	for _, id := range r.Store.TakeChanged() {
		info, _ := r.Store.Range(id)
		r.mu.note(id, info)
		changed = append(changed, info)
	}
	r.Map.Learn(RoutesOf(changed))
}

// SinceAnswer returns how long ago the driver last answered; false if it never did.
func (r *Reporter) SinceAnswer() (time.Duration, bool) {
	at := r.last.Load()
	if at == 0 {
		return 0, false
	}
	return time.Since(time.Unix(0, at)), true
}

// Run sends heartbeats until ctx ends or the store has left, and then waits for the operators under way.
func (r *Reporter) Run(ctx context.Context) {
	defer r.wg.Wait()
	for ctx.Err() == nil && !r.HasLeft() {
		began, ended := time.Now(), *r.next.Swap(new(make(chan struct{})))
		due := time.NewTimer(r.report(ctx))
		close(ended)
		select {
		case <-ctx.Done():
		case <-due.C:
		case <-r.kick:
		}
		due.Stop()
		if early := minReport - time.Since(began); early > 0 {
			_ = retry.Sleep(ctx, early)
		}
	}
}

// report sends one heartbeat and acts on the answer. It returns the time until the next one is due.
func (r *Reporter) report(ctx context.Context) time.Duration {
	began := boottime.Now()
	d := r.request()
	req := d.HeartbeatRequest
	r.Splitter.MeasureNextOf(d.led)
	ctx, cancel := context.WithTimeout(ctx, max(r.Interval, kvclient.TryTimeout))
	defer cancel()
	resp, err := AskDriver(ctx, r.Finder, rpc.Heartbeats,
		func(ctx context.Context) (*locuspb.HeartbeatResponse, error) {
			return r.DriverHost.Heartbeat(ctx, req)
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.HeartbeatResponse, error) {
			return locuspb.NewNodeClient(conn).Heartbeat(ctx, req)
		})
	r.mu.Lock()
	r.mu.handleAnswer(req, resp)
	hurries := r.mu.hurries()
	r.mu.Unlock()
	r.heartbeatFailures.note(boottime.Now(), err, r.Log)
	if err != nil {
		r.Log.Debug("heartbeat not answered", "error", err)
		return min(r.Interval, 250*time.Millisecond)
	}
	if resp.Left {
		close(r.Left)
		return 0
	}
	if err := r.Clock.Update(hlc.Timestamp(resp.Clock)); err != nil {
		r.Log.Warn("the placement driver's clock is too far ahead", "error", err)
	}
	r.last.Store(time.Now().UnixNano())
	r.keepSilences(resp.Silences)
	r.handleAnswer(began, resp)
	for _, id := range d.revisited {
		r.Store.RemoveIfEnded(id, r.Map.Owner) // rule M11
	}
	if hurries {
		return 0
	}
	if resp.NextMs > 0 {
		return min(r.Interval, time.Duration(resp.NextMs)*time.Millisecond)
	}
	return r.Interval
}

func (r *Reporter) request() *draft {
	req := &locuspb.HeartbeatRequest{Node: r.Self(), MapVersion: r.Map.Version(), Position: r.Map.Position(), Auth: r.Auth()}
	r.mu.Lock()
	r.takeChanges()
	r.mu.changed.add(r.rollLoads()...)
	r.mu.changed.add(r.Splitter.Oversized()...)
	d := r.mu.build(req)
	req.Node.CrowdedRanges = r.mu.crowded()
	r.mu.Unlock()
	if req.Base == 0 || req.First {
		req.Silences = r.silences // a new driver receives a full report from each node first
	}
	req.Refused, req.FunctionsUsed = r.takeRefusals(), r.LeaseWanted()
	req.FunctionsTag = r.Map.FunctionsTag()
	req.UnsavedKeyspaces = r.Unsaved()
	r.holder.report(req)
	if req.Erasure = r.Eraser.Progress(); req.Erasure.GetPhase() == locuspb.StoreErasure_PHASE_DONE {
		if err := r.EraseReports(hlc.Timestamp(req.Erasure.Barrier)); err != nil {
			req.Erasure.Phase, req.Erasure.Obstacle = locuspb.StoreErasure_PHASE_REWRITING, err.Error()
		}
	}
	// The clock is read last, so that it orders consecutive heartbeats.
	req.Clock = uint64(r.Clock.Now())
	return d
}

// rollLoads ends the window of the load measurements if it is due, and returns the ranges that had a load.
func (r *Reporter) rollLoads() []ids.RangeID {
	loaded, due := r.Loads.Due()
	if !due {
		return nil
	}
	ranges := make([]raftstore.RangeInfo, 0, len(loaded))
	for _, id := range loaded {
		if info, ok := r.Store.Range(id); ok {
			ranges = append(ranges, info)
		}
	}
	r.Loads.RollWindow(ranges)
	return loaded
}

func (r *Reporter) loadOf(i raftstore.RangeInfo) loadReport {
	return loadReport{work: r.Loads.ReportedWork(i), proposal: r.Splitter.Proposal(i), cold: r.Clock.Wall().Sub(i.LastWrite) >= r.MergeAfter}
}

func reportOf(i raftstore.RangeInfo) *locuspb.RangeReport {
	out := &locuspb.RangeReport{
		Descriptor_: api.DescriptorToProto(i.Descriptor), Term: uint64(i.Term), Applied: uint64(i.Applied),
		ApproxBytes: i.Bytes, ApproxRecords: i.Records, Unsettled: !i.Settled,
	}
	for _, p := range i.Progress {
		out.Progress = append(out.Progress, &locuspb.ReplicaProgress{ReplicaId: uint64(p.Replica), Match: uint64(p.Match), Active: p.Active})
	}
	return out
}

// keepSilences keeps what a driver says about unresponsive nodes. A driver of an earlier release says nothing. It may
// have received heartbeats from those nodes since, so the old information is dropped then.
func (r *Reporter) keepSilences(told *locuspb.Silences) {
	r.silences = placement.LaterSilences(r.silences, told)
	if told == nil {
		r.silences = nil
	}
}

// RoutesOf returns what the replicas here know, as routes.
func RoutesOf(ranges []raftstore.RangeInfo) []api.Route {
	out := make([]api.Route, 0, len(ranges))
	for _, i := range ranges {
		if i.Descriptor != nil {
			out = append(out, api.Route{Descriptor: i.Descriptor, Leaseholder: i.Leader, Term: i.Term, Bytes: i.Bytes, Records: i.Records})
		}
	}
	return out
}

// handleAnswer applies a heartbeat response.
func (r *Reporter) handleAnswer(began time.Duration, resp *locuspb.HeartbeatResponse) {
	r.OnAuth(resp)
	known := r.Map.Version()
	if r.Map.Apply(resp) {
		r.OnMap(resp)
		r.Eraser.Order(hlc.Timestamp(resp.Erasure.GetBarrier()))
		if resp.MapVersion != known { // the watchers of a dropped keyspace are told before its name can be used again
			r.Store.CheckWatchers()
		}
		if !resp.FunctionsUnconfirmed {
			r.OnLeaseRenewed(began, time.Duration(resp.FunctionsMs)*time.Millisecond)
		}
		r.OnFunctions(r.Map.Functions())
	}
	r.OnVersion(resp.ClusterVersion)
	r.Store.SetWindow(time.Duration(resp.RetentionMs) * time.Millisecond) // before the holds are confirmed (rule C9)
	r.holder.update(r.Store, resp.Holds)
	r.holder.answered(r.Store, began)
	if len(resp.Nodes) > 0 {
		r.OnNodes(resp.Nodes)
	}
	for _, g := range resp.Gone {
		r.Log.Info("replica is gone", "range", g.RangeId)
		r.Store.RemoveReplica(ids.RangeID(g.RangeId), ids.ReplicaID(g.NextReplicaId))
	}
	for _, op := range resp.Operators {
		r.runOperator(op)
	}
}

// runOperator runs an operator, unless one is under way for its range. The driver repeats an operator until it sees
// the effect, so one that is skipped here is not lost.
func (r *Reporter) runOperator(op *locuspb.Operator) {
	if _, busy := r.running.LoadOrStore(op.RangeId, true); busy {
		return
	}
	select {
	case r.operators <- struct{}{}:
	default:
		r.running.Delete(op.RangeId)
		return
	}
	r.Log.Debug("operator", "range", op.RangeId, "reason", op.Reason)
	before, _ := r.Store.Range(ids.RangeID(op.RangeId))
	r.Store.RunOperator(op, func(err error) {
		r.OperatorLog.Add(op, before.Descriptor, err)
		<-r.operators
		r.running.Delete(op.RangeId)
		if err != nil {
			r.Log.Debug("operator refused", "range", op.RangeId, "reason", op.Reason, "error", err)
			r.refused(op, err)
		}
		r.Refresh()
	})
}

// refused keeps the reason for the next heartbeat, so that the driver plans something else or waits. If the heartbeat
// is lost, the driver notices in time that the operator had no effect.
func (r *Reporter) refused(op *locuspb.Operator, err error) {
	r.refusals.Lock()
	defer r.refusals.Unlock()
	if len(r.refusals.waiting) < operatorsAtOnce {
		r.refusals.waiting = append(r.refusals.waiting, &locuspb.RefusedOperator{
			RangeId: op.RangeId, ConfEpoch: op.ConfEpoch, BoundsEpoch: op.BoundsEpoch, Error: api.ToProto(err),
		})
	}
}

func (r *Reporter) takeRefusals() []*locuspb.RefusedOperator {
	r.refusals.Lock()
	defer r.refusals.Unlock()
	out := r.refusals.waiting
	r.refusals.waiting = nil
	return out
}
