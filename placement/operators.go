package placement

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/message"
)

// inflight is the one operator of a range that is under way.
type inflight struct {
	op      *locuspb.Operator
	leader  ids.StoreID // the leaseholder that executes it
	created time.Duration
	sent    bool
	sentAt  time.Duration // the last time
	done    func(error)   // the callback of the user who requested it, or nil
}

// begin starts an operator for a range. REQUIRES: the range has none under way and has a reachable leader.
func (d *core) begin(now time.Duration, r *rangeState, op *locuspb.Operator, done func(error)) {
	r.op = &inflight{op: op, leader: r.leader, created: now, done: done}
	d.running[r.id], d.began = r, now
	if add := op.GetAddLearner(); add != nil {
		r.replacing = ids.ReplicaID(add.Replaces)
		if rep, ok := r.desc.Replica(r.replacing); ok && !d.cl.nodes[rep.Store].info.NearlyFull {
			r.left = setUntil(r.left, rep.Store, now+leftFor)
		}
	}
	if s := op.GetSplit(); s != nil {
		d.inherit(r, ids.RangeID(s.NewRangeId))
		d.cl.expectHalf(now, r, ids.RangeID(s.NewRangeId), s.Key)
	}
	if d.o.OnOperator != nil {
		d.effect(func() { d.o.OnOperator(op) })
	}
}

// finishOperators ends the operators that have had their effect, or can no longer have it. Only the range's own
// descriptor or leader shows an effect. After any change of an epoch the operator can't be executed, whatever made the
// change.
func (d *core) finishOperators(now time.Duration) {
	for _, id := range slices.Sorted(maps.Keys(d.running)) {
		r := d.running[id]
		f := r.op
		conf, bounds := r.desc.Epoch.Conf > f.op.ConfEpoch, r.desc.Epoch.Bounds > f.op.BoundsEpoch
		target := ids.StoreID(f.op.GetTransfer().GetStoreId())
		var err error
		switch {
		case target != 0 && r.leader == target && r.leader != f.leader:
			d.startLeaseCooldown(now, r, f.done != nil)
		case conf || bounds:
			err = d.outcome(r, f)
		case r.leader != 0 && r.leader != f.leader:
			err = &api.RetryError{Reason: "the range's leader changed"}
		case now-f.created >= d.o.OperatorTimeout:
			err = &api.UnavailableError{Reason: "the range did not execute the operator in time"}
			r.backOff(now, f.op, err)
		default:
			continue
		}
		if err == nil {
			r.failures = 0
			r.backoffUntil = 0
			r.refused = ""
		}
		r.op = nil
		delete(d.running, id)
		d.cl.touch(r)
		if f.done != nil {
			d.effect(func() { f.done(err) })
		}
	}
}

// refuse ends the operators that a store reports as refused, if they are still the ones under way. They are planned
// again later if they are still needed. An operator that a user requested is sent again until it times out.
func (d *core) refuse(now time.Duration, n *node, refused []*locuspb.RefusedOperator) {
	for _, m := range refused {
		r := d.cl.ranges[ids.RangeID(m.RangeId)]
		if r == nil || r.op == nil {
			continue
		}
		f := r.op
		if f.leader != n.id || !f.sent || f.done != nil || f.op.ConfEpoch != m.ConfEpoch || f.op.BoundsEpoch != m.BoundsEpoch {
			continue
		}
		r.op = nil
		delete(d.running, r.id)
		err := api.FromProto(m.Error)
		r.backOff(now, f.op, err)
		d.keepReplicas(now, r, f.op, err)
		r.backoffUntil = min(r.backoffUntil, now+maxRefusal)
		if err == nil || err.Error() == r.refused {
			continue
		}
		r.refused = err.Error()
		if d.o.OnRefused != nil {
			d.effect(func() { d.o.OnRefused(f.op, err) })
		}
	}
}

// backOff delays the range's next operator after one that failed.
func (r *rangeState) backOff(now time.Duration, failed *locuspb.Operator, why error) {
	if failed.GetMerge() != nil {
		r.merge.failed(now, why)
		return
	}
	if failed.GetTransfer() != nil {
		r.backoffUntil = now + transferRefusal
		return
	}
	r.failures++
	r.backoffUntil = now + backoff(r.failures)
}

// keepReplicas notes that the replicas which a refused operator was to remove stay for a while.
func (d *core) keepReplicas(now time.Duration, r *rangeState, op *locuspb.Operator, why error) {
	for _, id := range givenUpBy(op) {
		r.kept = setUntil(r.kept, ids.ReplicaID(id), now+backoff(r.failures))
		// Only a refusal for the sake of history lasts long. A repair is not checked for history, and neither is an
		// operator that arrives after an election.
		retry, ok := errors.AsType[*api.RetryError](why)
		if op.Repair || !ok {
			continue
		}
		r.keptBecause = retry.Reason
		if op.GetAddLearner() != nil {
			r.backoffUntil = 0 // the range's other steps need not wait
		}
		// A new leader also refuses until its followers have reported their history, which takes a Raft heartbeat. So the
		// first retries come sooner.
		if r.failures > 2 {
			r.kept[ids.ReplicaID(id)] = now + keptFor
		}
	}
}

// givenUpBy lists the ids of the replicas that an operator removes, or begins to replace.
func givenUpBy(op *locuspb.Operator) []uint64 {
	if id := op.GetAddLearner().GetReplaces(); id != 0 {
		return []uint64{id}
	}
	return removedBy(op)
}

// removedBy lists the ids of the replicas that an operator removes.
func removedBy(op *locuspb.Operator) []uint64 {
	if m := op.GetRemove(); m != nil {
		return []uint64{m.ReplicaId}
	}
	return op.GetReplace().GetRemove()
}

// setUntil adds an entry that expires to a map, which may be nil.
func setUntil[K comparable](m map[K]time.Duration, key K, until time.Duration) map[K]time.Duration {
	if m == nil {
		m = map[K]time.Duration{}
	}
	m[key] = until
	return m
}

// unexpired deletes the expired entries of a map, and lists the keys of the others.
func unexpired[K cmp.Ordered](m map[K]time.Duration, now time.Duration) []K {
	maps.DeleteFunc(m, func(_ K, until time.Duration) bool { return now >= until })
	return slices.Sorted(maps.Keys(m))
}

// outcome is the result of an operator whose range has moved to another epoch: nil if that may be the operator's
// effect, else an error for the caller who waits for it.
func (d *core) outcome(r *rangeState, f *inflight) error {
	if s := f.op.GetSplit(); s != nil && !equalKey(r.desc.Span.End, s.Key) {
		return &api.RetryError{Reason: "the range changed in another way"}
	}
	if f.op.GetTransfer() != nil {
		return &api.RetryError{Reason: "the range changed before its lease was transferred"}
	}
	return nil
}

// startLeaseCooldown keeps balancing from moving a lease that was just transferred.
func (d *core) startLeaseCooldown(now time.Duration, r *rangeState, byUser bool) {
	r.leaseCooldownUntil = now + d.o.LeaseCooldown
	if byUser {
		r.leaseCooldownUntil = now + 6*d.o.LeaseCooldown
	}
}

// backoff is how long a range gets no operator after a number of consecutive failures.
func backoff(failures int) time.Duration {
	return min(time.Second<<min(failures-1, 6), maxBackoff)
}

// handOut lists the operators for ranges that a store leads. As answers get lost, an operator without effect is sent
// again after a quarter of its timeout. A second execution is refused, because the first has changed the epoch.
func (d *core) handOut(now time.Duration, n *node) []*locuspb.Operator {
	var out []*locuspb.Operator
	for _, id := range slices.Sorted(maps.Keys(d.running)) {
		r := d.running[id]
		f := r.op
		if r.leader != n.id || f.leader != n.id || (f.sent && now-f.sentAt < d.o.OperatorTimeout/4) {
			continue
		}
		f.sent, f.sentAt = true, now
		out = append(out, f.op)
	}
	return out
}

// idle says whether an operator may begin for the range.
func (d *core) idle(now time.Duration, r *rangeState) bool {
	return r.op == nil && now >= r.backoffUntil && d.cl.leaseholder(r) != 0 && !r.desc.Joint()
}

func (d *core) storeInput(n *node) StoreView {
	return StoreView{
		ID: n.id, State: n.state, Region: n.info.Region, Zone: n.info.Zone, Draining: n.info.Draining, Leaving: n.leaving,
		Capacity: n.info.CapacityBytes, Available: n.info.AvailableBytes, NearlyFull: n.info.NearlyFull,
		MinFree: n.info.MinFreeBytes, Requests: n.info.Requests, ClockOff: n.info.ClockOff,
		Unreachable: n.info.GetCertificate().GetExpired(),
		Slow:        n.info.Slow != "",
		NotReady:    n.ready < d.cat.version.newest(),
	}
}

func (d *core) storeInputs() (out []StoreView) {
	for _, id := range slices.Sorted(maps.Keys(d.cat.stores)) {
		if n := d.cl.nodes[id]; n != nil {
			out = append(out, d.storeInput(n))
		} else { // it has left, but a deposed driver may have placed a learner there
			out = append(out, StoreView{ID: id, State: Dead})
		}
	}
	return out
}

// rangeInput describes a range, but for its neighbour.
func (d *core) rangeInput(now time.Duration, r *rangeState) RangeView {
	rules := d.rulesOf(r)
	v := RangeView{
		Desc: r.desc, Leader: d.cl.leaseholder(r), Applied: r.applied, Progress: r.progress, Bytes: r.bytes, Work: r.weigh(now),
		Regions: rules.Regions, Zones: rules.Zones, LeaseRegion: rules.Lease.Region, LeaseZone: rules.Lease.Zone, Strict: rules.Strict,
		Wanted: d.wanted(r), Damaged: d.census.damaged[r.id], ToRepair: r.toRepair,
		BackingOff: now < r.backoffUntil, Split: d.proposedSplit(r), Cold: r.cold,
		// A transfer of the system range's lease moves the driver, which is not worth it for balance.
		LeaseCooldown: now < r.leaseCooldownUntil || r.id == ids.SystemRange,
		awaited:       locality.BeingPlaced(d.keyspaceOf(r)),
		Replacing:     r.replacing,
		left:          unexpired(r.left, now),
		Kept:          unexpired(r.kept, now),
		Founders:      d.foundersOf(now, r),
		Refusal:       r.refused,
	}
	if len(v.Kept) > 0 {
		v.Refusal = cmp.Or(r.keptBecause, r.refused)
	}
	if r.op != nil {
		v.Pending = r.op.op
	}
	return v
}

// proposedSplit is the split that a range's leaseholder proposes, if it is valid: at the beginning of a group, inside
// the range, and in a keyspace that can be split, which the system keyspace can't.
func (d *core) proposedSplit(r *rangeState) *locuspb.SplitWish {
	if r.split == nil {
		return nil
	}
	key := r.split.Key
	id, ok := keys.KeyspaceOf(key)
	ks := d.cat.byID[id]
	if !ok || ks == nil || !r.desc.Span.Contains(key) || equalKey(r.desc.Span.Start, key) || !equalKey(message.Layout(ks).SplitKey(key), key) {
		return nil
	}
	return r.split
}

// settled says whether the map is complete enough to balance on: it has no holes but in dropped keyspaces, and every node
// has reported in this term or has had the time to.
func (d *core) settled(now time.Duration) bool {
	return d.counted() && d.rangesReported() && (d.cl.allReported() || now-d.since >= min(d.o.Grace, d.o.SuspectAfter))
}

// idlePlanInterval is the longest time between two plans. It bounds the delay of what changes with time alone, such as
// the end of a backoff.
const idlePlanInterval = time.Second

// advance updates the liveness of nodes and the operators under way, and plans if that may be of use. Plans
// without any change would cost a driver more than all its other work.
func (d *core) advance(now time.Duration) {
	d.cl.updateLiveness(now, d.since, &d.o)
	d.recount(now)
	since := now - d.planned
	busy := d.replan || d.cl.version != d.plannedFor || len(d.running)+len(d.creations)+len(d.pending)+len(d.jobs)+d.cl.unplanned.len() > 0
	if since < d.o.PlanInterval || !busy && since < idlePlanInterval {
		d.finishOperators(now)
		if d.cl.version != d.advancedFor {
			d.advanceRequests(now)
		}
		return
	}
	d.planned = now
	d.plannedFor = d.cl.version
	d.replan = false
	d.plan(now)
}

// advanceRequests begins the operators that users requested, and then those of keyspaces that are being created.
// Callers are waiting for these, so it runs after every change of the cluster, and not only once in a PlanInterval.
func (d *core) advanceRequests(now time.Duration) {
	d.advancedFor = d.cl.version
	d.beginPending(now)
	d.advanceCreations(now)
}

// plan finishes operators and begins the next ones: those that callers wait for, then those of the allocator.
func (d *core) plan(now time.Duration) {
	d.finishOperators(now)
	d.advanceRequests(now)
	d.recount(now)
	w := d.window(now)
	d.pass(now, w)
	p := newPlanner(d.planInputOf(now, w), d.o.Limits)
	p.plan()
	for i := range p.ranges {
		if r := &p.ranges[i]; r.queued {
			d.cl.planSoon(w.ranges[r.Desc.ID])
		}
	}
	for _, op := range p.out[:min(len(p.out), max(0, maxRunning-len(d.running)))] {
		if s := op.GetSplit(); s != nil {
			id, ok := d.takeOne()
			if !ok {
				d.replan = true // the next plan has it again
				continue
			}
			s.NewRangeId = uint64(id)
		}
		d.begin(now, d.cl.ranges[ids.RangeID(op.RangeId)], op, nil)
	}
}
