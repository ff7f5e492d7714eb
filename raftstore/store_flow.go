package raftstore

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/flow"
	"github.com/locuskv/locus/raftstore/internal/stall"
)

// This file connects a store to internal/flow, which slows writers, and internal/stall, which notices stalls. Safety
// depends on neither: they only delay or refuse commands, drop Raft messages, and transfer leadership.

// FlowOptions bound the memory of the queues of all ranges together.
type FlowOptions struct {
	// CommandBytes bounds the commands of clients that are not answered yet. Further ones are refused with
	// OverloadedError, bulk writes from half of it on. Default 256 MiB.
	CommandBytes int64
	// BacklogBytes bounds the entries that the store accepts from leaders while one of its stages makes no progress.
	// Further ones are dropped, and Raft sends them again. Default 256 MiB.
	BacklogBytes int64
}

const (
	defaultFlowBytes = 256 << 20
	// healthTicks is the interval at which a store checks its health, and tells its peers unless all is well.
	healthTicks = 2
	// shedAfter is how long a stall lasts before the store hands over its leases. It is longer than stall.Threshold, so
	// that a store knows by then whether its peers are stalled too.
	shedAfter = 2 * time.Second
	// pressureGain is the share of a change of pressure that takes effect at each check.
	pressureGain = 0.2
)

// flowControl is the state of a store's admission control and stall detection.
type flowControl struct {
	*flow.Controller
	stalls *stall.Detector

	commandBytes atomic.Int64 // of admitted commands that are not answered
	received     atomic.Int64 // bytes of entries accepted from leaders
	// handled is the value of received when the oldest probe that is overdue was posted; -1 if none is overdue.
	handled          atomic.Int64
	refused, dropped atomic.Uint64

	// The fields from here on are accessed by the ticker only.

	log, apply, read *stall.Stage
	backlogs         map[*stall.Stage]int64 // for stages that hold entries: received when their probe was posted
	readVisits       uint64                 // of the read workers, at the last check
	readBusy         time.Duration          // how long the probe of reads had waited when they last made progress
	health           flow.Health
	shed             rotation // of shedLeases
}

// StallReport describes the stalls of one stage of a store.
type StallReport = stall.Report

// FlowStats describes how well a store keeps up.
type FlowStats struct {
	// Pressure is between 0 and 1. Above 0 bulk writes and jobs are slowed, and above 0.5 all writes.
	Pressure float64
	Stalls   []StallReport // one for each stage
	// Delayed and Refused count writes, and Dropped counts Raft messages.
	Delayed, Refused, Dropped uint64
	// DeadBytes estimates the deleted data whose space can be freed.
	DeadBytes int64
}

// FlowStats returns the store's pressure and stalls. It does not wait for the disk.
func (s *Store) FlowStats() FlowStats {
	f := &s.flow
	return FlowStats{
		Pressure: f.Health(s.opts.StoreID).Pressure, Stalls: f.stalls.Reports(),
		Delayed: f.Delayed(), Refused: f.refused.Load(), Dropped: f.dropped.Load(), DeadBytes: s.reclaim.Dead(),
	}
}

func (s *Store) openFlow() error {
	f, o := &s.flow, &s.opts.Flow
	o.CommandBytes, o.BacklogBytes = cmp.Or(o.CommandBytes, defaultFlowBytes), cmp.Or(o.BacklogBytes, defaultFlowBytes)
	f.Controller = flow.NewController(s.opts.StoreID, s.opts.Stopwatch, s.after)
	f.stalls = stall.NewDetector(healthTicks*s.opts.TickInterval, s.logger)
	workers := func(name string, kind QueueKind) *stall.Stage {
		return f.stalls.Watch(name, func(step func()) { s.exec.Go(kind, step) })
	}
	f.log, f.apply = f.stalls.Watch("log", s.logWriter.run), f.stalls.Watch("apply", s.applier.run)
	f.read = workers("read", QueueRead)
	workers("evaluate", QueueEval)
	f.backlogs = map[*stall.Stage]int64{f.log: 0, f.apply: 0, workers("raft", QueueRaft): 0}
	f.handled.Store(-1)
	return s.loadGarbage()
}

// tickFlow updates the store's health, tells its peers, and hands over leases during a stall.
func (s *Store) tickFlow() {
	if s.ticks.Load()%healthTicks != 0 {
		return
	}
	f := &s.flow
	f.stalls.Check(s.opts.Monotonic())
	// A backlog slows bulk writers from half of its limit on, so that messages are seldom dropped.
	pressure := flow.BulkOnly * min(1, max(0, 2*float64(f.updateBacklog())/float64(s.opts.Flow.BacklogBytes)-1))
	if e, ok := s.engine.(engine.Pressured); ok {
		pressure = max(pressure, e.Pressure())
	}
	was, wait := f.health, max(f.log.Wait(), f.apply.Wait(), f.readsBlocked(s.exec))
	f.health = flow.Health{Pressure: was.Pressure + pressureGain*(pressure-was.Pressure), Stalled: wait >= stall.Threshold}
	if pressure == 0 && f.health.Pressure < 0.01 {
		f.health.Pressure = 0
	}
	f.Report(s.opts.StoreID, f.health)
	if f.health != was || was != (flow.Health{}) {
		s.probeClocks(s.notePeers(), nil) // probes carry the health, and their answers that of the peers
	}
	if wait >= shedAfter {
		s.shedLeases(f.log.Wait() < stall.Threshold)
	}
}

// readsBlocked returns for how long reads have waited without any progress. A long queue that advances is overload, which
// would follow the leases: stores would pass them around for ever, each adding the work of taking over.
func (f *flowControl) readsBlocked(exec Executor) time.Duration {
	if pool, ok := exec.(interface{ visits(QueueKind) uint64 }); ok {
		if visits := pool.visits(QueueRead); visits != f.readVisits || f.read.Wait() == 0 {
			f.readVisits, f.readBusy = visits, f.read.Wait()
		}
	}
	return f.read.Wait() - f.readBusy
}

// updateBacklog returns the bytes of entries that have arrived behind a probe which is overdue.
func (f *flowControl) updateBacklog() int64 {
	received, handled := f.received.Load(), int64(-1)
	for stage, posted := range f.backlogs {
		if stage.Wait() == 0 {
			f.backlogs[stage] = received
		} else if handled < 0 || posted < handled {
			handled = posted
		}
	}
	f.handled.Store(handled)
	return f.backlog()
}

func (f *flowControl) backlog() int64 {
	if handled := f.handled.Load(); handled >= 0 {
		return f.received.Load() - handled
	}
	return 0
}

// acceptEntries says whether there is room for a message with entries.
func (f *flowControl) acceptEntries(bytes int, limit int64) bool {
	if f.backlog() > limit {
		f.dropped.Add(1)
		return false
	}
	f.received.Add(int64(bytes))
	return true
}

// shedLeases transfers the leadership of those among the next few replicas that lead. canVote: the store's log works.
//
// Rule E11: A stalled store transfers its leases.
// If a store's log writer, applier or readers make no progress for two seconds, it transfers each range that it leads,
// provided that enough voters are healthy to elect a successor. Leadership is never transferred to a store that reports
// a stall.
//
// Without it: the leader keeps sending heartbeats, so no follower campaigns, and the range accepts no writes for as
// long as the disk hangs.
//
// Also enforced in raft_transfer.go (transferTo).
//
// Tests: TestAStalledStoreHandsOverItsLeases, TestLeasesStayUnlessAMajorityIsWell;
// TestAStalledNodeIsReplacedAndReported in server.
func (s *Store) shedLeases(canVote bool) {
	for _, r := range s.nextReplicas(&s.flow.shed) {
		if st := r.snapshot(); !st.isLeader || st.transferring || !r.canBeReplaced(st.desc, canVote) {
			continue
		}
		r.post(raftInput{run: func() {
			if st := r.snapshot(); !r.raft.stopped && st.isLeader {
				r.transferToBest(&st)
			}
		}})
	}
}

// canBeReplaced says whether enough voters are well to elect another leader. Otherwise a transfer would only end the
// reads that this leader can still serve.
func (r *Replica) canBeReplaced(d *topology.Descriptor, canVote bool) bool {
	voters, votes := d.Voters(), 0
	for _, v := range voters {
		if v.ID == r.self && canVote || v.ID != r.self && r.recentlyHeard(v.Store) && !r.store.stalled(v.Store) {
			votes++
		}
	}
	return len(voters) > 1 && votes > len(voters)/2
}

// stalled says whether a store has reported a stall.
func (s *Store) stalled(store ids.StoreID) bool { return s.flow.Health(store).Stalled }

// admit starts a client's command, at once or after a delay, or refuses it. Commands that finish what was admitted before,
// and those of the system range, always start at once.
func (r *Replica) admit(d *topology.Descriptor, req *locuspb.Request, with attached, size int, tl *timeline.Timeline, reply func(*locuspb.Response)) {
	if r.id == ids.SystemRange || req.GetLock() != nil || req.GetUnlock() != nil || req.GetSettle() != nil || req.GetDeliver() != nil {
		r.startCommand(req, with, size, tl, reply)
		return
	}
	f := &r.store.flow
	class := flow.Regular
	limit := r.store.opts.Flow.CommandBytes
	if req.Bulk {
		class, limit = flow.Bulk, limit/2
	}
	done := func(resp *locuspb.Response) {
		f.commandBytes.Add(-int64(size))
		reply(resp)
	}
	if f.commandBytes.Add(int64(size)) <= limit {
		if !f.Limiting() {
			r.startCommand(req, with, size, tl, done)
			return
		}
		tl.Enter(timeline.Backpressure)
		if f.Admit(d, flow.Write{Class: class, Bytes: size, Start: func() { r.startCommand(req, with, size, tl, done) }}) {
			return
		}
	}
	f.refused.Add(1)
	done(&locuspb.Response{Error: api.ToProto(&api.OverloadedError{What: "store " + r.store.opts.StoreID.String(), RetryAfter: retryAfter})})
}
