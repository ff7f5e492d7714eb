package placement

import (
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/message"
)

// pendingOperator is an operator that a user requested. It waits until its range has no other operator under way.
type pendingOperator struct {
	rangeID ids.RangeID
	due     time.Duration // when it times out
	try     func(now time.Duration, r *rangeState) (begun bool, err error)
	done    func(error)
}

// SplitRange splits a range at the start of the group that a key belongs to. It calls done when the range's report
// shows the split. After an *api.RetryError the split may have been made, so further attempts must set req.Retry.
func (d *Driver) SplitRange(req *locuspb.SplitRangeRequest, done func(*locuspb.SplitRangeResponse, error)) {
	d.step(func(c *core) { c.requestSplit(req, done) })
}

// TransferRange transfers a range's lease to a store that has a voter of it that is caught up.
func (d *Driver) TransferRange(req *locuspb.TransferRangeRequest, done func(error)) {
	d.step(func(c *core) { c.requestTransfer(req, done) })
}

// AwaitRange calls done when a leaseholder has reported the range, which a split has just made.
func (d *Driver) AwaitRange(id ids.RangeID, done func(error)) {
	d.step(func(c *core) {
		if err := c.ready(); err != nil || c.cl.ranges[id] != nil {
			c.effect(func() { done(err) })
			return
		}
		c.addPending(&pendingOperator{rangeID: id, done: done, try: func(time.Duration, *rangeState) (bool, error) {
			c.effect(func() { done(nil) })
			return true, nil
		}})
	})
}

func (d *core) requestSplit(req *locuspb.SplitRangeRequest, done func(*locuspb.SplitRangeResponse, error)) {
	r, key, err := d.splitPoint(req)
	if err != nil {
		d.effect(func() { done(nil, err) })
		return
	}
	if equalKey(r.desc.Span.Start, key) {
		resp, err := d.splitBefore(r)
		d.effect(func() { done(resp, err) })
		return
	}
	resp := &locuspb.SplitRangeResponse{Left: uint64(r.id), Key: key}
	w := &pendingOperator{rangeID: r.id, done: func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		done(resp, nil)
	}}
	w.try = func(now time.Duration, r *rangeState) (bool, error) {
		if !r.desc.Span.Contains(key) || equalKey(r.desc.Span.Start, key) {
			return false, &api.UnavailableError{Reason: "the range was split concurrently"}
		}
		begun := d.split(now, r, key, "asked for", func(err error) {
			if err != nil && api.CodeOf(err) != api.CodeRetry { // the leaseholder may have the operator
				err = &api.RetryError{Reason: "the split was not confirmed: " + err.Error()}
			}
			w.done(err)
		})
		if begun {
			resp.Right = r.op.op.GetSplit().NewRangeId
		}
		return begun, nil
	}
	d.addPending(w)
}

// splitBefore describes the existing split at the start of a range.
func (d *core) splitBefore(right *rangeState) (*locuspb.SplitRangeResponse, error) {
	key := right.desc.Span.Start
	if left := d.cl.leftOf(right); left != nil {
		return &locuspb.SplitRangeResponse{Left: uint64(left.id), Right: uint64(right.id), Key: key}, nil
	}
	return nil, &api.UnavailableError{Reason: fmt.Sprintf("the range before %s is not known at the moment", right.id)}
}

// splitPoint resolves a request to a range and the key it will be split at. Only for a retry can the range begin at
// that key.
func (d *core) splitPoint(req *locuspb.SplitRangeRequest) (*rangeState, []byte, error) {
	if err := d.ready(); err != nil {
		return nil, nil, err
	}
	id, ok := keys.KeyspaceOf(req.Key)
	ks := d.cat.byID[id]
	if !ok || ks == nil {
		return nil, nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("key %q is not in a keyspace that can be split", req.Key)}
	}
	l := message.Layout(ks)
	key := slices.Clone(l.SplitKey(req.Key))
	shown := key // as users write it, without the keyspace
	if user, err := l.Decode(key); err == nil {
		shown = user
	}
	t := d.cl.tile()
	r, ok := t.at(key)
	if !ok {
		return nil, nil, &api.UnavailableError{Reason: fmt.Sprintf("no range with key %q is known at the moment", key)}
	}
	if req.Retry && equalKey(r.desc.Span.Start, key) {
		return r, key, nil
	}
	if req.RangeId != 0 && ids.RangeID(req.RangeId) != r.id {
		return nil, nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("key %q lies in range %s, not in range r%d", shown, r.id, req.RangeId)}
	}
	if equalKey(r.desc.Span.Start, key) {
		return nil, nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("range %s begins at key %q already (the start of the wanted key's group)", r.id, shown)}
	}
	return r, key, nil
}

func (d *core) requestTransfer(req *locuspb.TransferRangeRequest, done func(error)) {
	to := ids.StoreID(req.ToStore)
	err := d.ready()
	r := d.cl.ranges[ids.RangeID(req.RangeId)]
	if err == nil {
		err = d.mayTransfer(r, req)
	}
	if err != nil || d.keepLease(d.o.Now(), r, to) {
		d.effect(func() { done(err) })
		return
	}
	w := &pendingOperator{rangeID: r.id, done: done}
	w.try = func(now time.Duration, r *rangeState) (bool, error) {
		if d.keepLease(now, r, to) {
			d.effect(func() { done(nil) })
			return true, nil
		}
		if err := d.mayTransfer(r, req); err != nil || !d.idle(now, r) || !d.voterReady(r, to) {
			return false, err
		}
		op := transferLease(to)
		op.RangeId, op.Reason = uint64(r.id), "asked for"
		op.ConfEpoch, op.BoundsEpoch = r.desc.Epoch.Conf, r.desc.Epoch.Bounds
		d.begin(now, r, op, done)
		return true, nil
	}
	d.addPending(w)
}

// keepLease fulfills a request for a transfer to the store that has the lease: balancing leaves the lease there, as after
// a transfer. It returns false if another store has the lease, or may already have got it from the operator under way.
func (d *core) keepLease(now time.Duration, r *rangeState, on ids.StoreID) bool {
	moving := r.op != nil && r.op.op.GetTransfer() != nil
	if r.leader != on || moving {
		return false
	}
	d.startLeaseCooldown(now, r, true)
	d.cl.touch(r)
	return true
}

// mayTransfer returns the reason why a transfer is impossible, or nil.
func (d *core) mayTransfer(r *rangeState, req *locuspb.TransferRangeRequest) error {
	if r == nil {
		return d.unknownRange(ids.RangeID(req.RangeId))
	}
	to := ids.StoreID(req.ToStore)
	n := d.cl.nodes[to]
	if n == nil || n.state != Up {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("store %s is not up", to)}
	}
	if n.info.Draining || n.leaving {
		return invalid("store %s is being drained or decommissioned, and accepts no leases until you run locus node recommission %d", to, to)
	}
	if lease := d.rulesOf(r).Lease; !lease.Contains(locality.PlaceOf(n.info)) && r.leader != to {
		return invalid("store %s is not in %s, where the rules of range %s want its lease", to, lease, r.id)
	}
	if n.info.Slow != "" {
		return invalid("store %s is slow, and accepts no leases: %s", to, n.info.Slow)
	}
	if n.info.ClockOff {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("the clock of store %s is out of sync: it can't hold leases", to)}
	}
	if !slices.ContainsFunc(r.desc.Voters(), onStore(to)) {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("store %s has no voter of range %s", to, r.id)}
	}
	if slices.ContainsFunc(d.cl.damages(), func(x damage) bool { return x.r == r && x.Store == to }) {
		return invalid("the replica of range %s on store %s is damaged: it can't serve requests", r.id, to)
	}
	return nil
}

// voterReady says whether the voter on a store is caught up. A lease never goes to a replica that may need a snapshot.
func (d *core) voterReady(r *rangeState, on ids.StoreID) bool {
	p := planner{lim: d.o.Limits}
	v := &RangeView{Desc: r.desc, Applied: r.applied, Progress: r.progress}
	rep, ok := r.desc.On(on)
	return ok && p.caughtUp(v, rep.ID)
}

func (d *core) addPending(w *pendingOperator) {
	if len(d.pending) >= maxWaiters {
		d.effect(func() {
			w.done(&api.OverloadedError{What: "placement driver", RetryAfter: d.o.BusyReportInterval})
		})
		return
	}
	w.due = d.o.Now() + 2*d.o.OperatorTimeout
	d.pending = append(d.pending, w)
	d.advancedFor = 0
	d.askForHeartbeats()
}

// beginPending begins the requested operators whose ranges are free. It runs before the allocator plans anything for
// the same ranges.
func (d *core) beginPending(now time.Duration) {
	d.pending = slices.DeleteFunc(d.pending, func(w *pendingOperator) bool {
		var begun bool
		var err error
		if r := d.cl.ranges[w.rangeID]; r != nil {
			begun, err = w.try(now, r)
		} else if d.cl.tile().holes == 0 {
			err = &api.UnavailableError{Reason: fmt.Sprintf("range %s was merged into another", w.rangeID)}
		}
		if !begun && err == nil && now >= w.due {
			err = &api.UnavailableError{Reason: fmt.Sprintf("range %s was busy or without a leaseholder for too long", w.rangeID)}
		}
		if err != nil {
			d.effect(func() { w.done(err) })
		}
		return begun || err != nil
	})
}
