package placement

import (
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rangesize"
	"github.com/locuskv/locus/internal/topology"
)

// The driver keeps each tile in a list for each of its properties (lists.go), so that a count or a sum needs no walk over
// the ranges. A tile is classified again when it has changed, or its keyspace, or any store. The last concerns all tiles,
// so it takes many steps in a large cluster.
//
// Rule L35: A count is used only when it is complete.
// While tiles wait to be classified, the driver gives no status, balances nothing, lets no store leave, counts every
// store as a member, and calls no range lost. A request for a status takes the remaining steps itself, and releases the
// lock between them.
//
// Without it: a moment after the death of a node, the status says that no range lacks a replica. Or a store leaves while
// ranges that were not counted yet have replicas there.
//
// Tests: TestL35StatusIsExactAtOnce, TestL35StoreWaitsForTheCount, and the recount in every simulation.

const (
	// defaultBatch is the number of ranges that a plan samples. Planning a range takes about 5 µs.
	defaultBatch = 256
	// batchesPerStep is how many batches one step classifies. A million ranges take about 40 s with ten ticks a second.
	batchesPerStep = 8
)

// census is what the lists are based on, apart from the tiles and their keyspaces.
type census struct {
	stores  map[ids.StoreID]storeFacts
	damaged map[ids.RangeID][]ids.ReplicaID
	judge   *planner    // it has the stores, and no ranges
	stale   []keys.Span // their tiles wait to be classified
	domains []failureDomain
	scratch []listKey
}

// storeFacts is all of a store that decides on lists.
type storeFacts struct {
	StoreView
	late, silentBefore bool
}

func (d *core) factsOf(now time.Duration, id ids.StoreID) storeFacts {
	n := d.cl.nodes[id]
	if n == nil {
		return storeFacts{StoreView: StoreView{ID: id, State: Dead}}
	}
	f := storeFacts{d.storeInput(n), n.state == Up && n.silence(now) >= d.o.reportWait(), n.priorSilence >= d.o.SuspectAfter}
	f.Capacity = 0
	f.Available = 0
	f.MinFree = 0
	f.Requests = 0
	return f
}

// checkStores makes all tiles stale if a store has changed. It goes on from where it was, so that a store which changes
// all the time keeps no tile from being classified.
func (d *core) checkStores(now time.Duration) {
	c := &d.census
	damaged := map[ids.RangeID][]ids.ReplicaID{}
	for _, x := range d.cl.damages() {
		damaged[x.r.id] = append(damaged[x.r.id], x.ID)
	}
	same := maps.EqualFunc(damaged, c.damaged, slices.Equal)
	for id := range d.cat.stores {
		if f := d.factsOf(now, id); f != c.stores[id] {
			c.stores[id], same = f, false
		}
	}
	if same {
		return
	}
	stores := d.storeInputs()
	for i := range stores {
		if c.stores[stores[i].ID].late { // it may have been stopped a moment ago
			stores[i].State = Suspect
		}
	}
	c.domains = failureDomains(stores)
	c.damaged, c.judge = damaged, newPlanner(&View{Stores: stores}, d.o.Limits)
	if len(c.stale) > 0 && len(c.stale[0].Start) > 0 {
		c.stale = []keys.Span{{Start: c.stale[0].Start}, {End: c.stale[0].Start}}
	} else {
		c.stale = []keys.Span{{}}
	}
}

// recount classifies a bounded number of the tiles that wait for it, and as many more as reports have arrived. It returns
// whether the lists are complete.
func (d *core) recount(now time.Duration) bool {
	c, most := &d.census, batchesPerStep*d.batch
	for _, id := range d.cat.changed {
		c.stale = append(c.stale, keys.KeyspaceSpan(id))
	}
	d.cat.changed = nil
	d.checkStores(now)
	d.cl.touch(d.cl.ranges[ids.SystemRange]) // the number of its voters depends on the stores' free space
	for _, r := range d.cl.touched.from(0, most+d.cl.reports) {
		d.classify(now, r)
	}
	d.cl.reports = 0
	for ; len(c.stale) > 0; c.stale = c.stale[1:] {
		for r := range d.cl.tiles.walk(c.stale[0]) {
			most--
			if most < 0 {
				c.stale[0].Start = r.desc.Span.Start
				return false
			}
			d.classify(now, r)
			d.cl.planSoon(r)
		}
	}
	return d.counted()
}

// counted says whether the lists are complete. REQUIRES: no store has changed since the last recount.
func (d *core) counted() bool {
	return d.cl.touched.len()+len(d.census.stale)+len(d.cat.changed) == 0
}

var errCounting = &api.UnavailableError{Reason: "the placement driver is still counting the ranges"}

// whenCounted calls f under the lock once the lists are complete. It gives up if the stores change faster than that.
func (d *Driver) whenCounted(f func(*core) error) (err error) {
	for again, steps := true, 1; again; steps++ {
		d.step(func(c *core) {
			if again, err = false, c.ready(); err != nil {
				return
			}
			now := c.o.Now()
			c.cl.updateLiveness(now, c.since, &c.o)
			if c.recount(now) {
				err = f(c)
				return
			}
			again, err = steps*batchesPerStep*c.batch < 3*c.cl.tiles.len(), errCounting
		})
	}
	return err
}

// classify puts a tile into the lists that it belongs in.
func (d *core) classify(now time.Duration, r *rangeState) {
	next := d.listingOf(now, r)
	// A range that is lost with a store that has left drops out of the count of those without a majority. That must not
	// cause a notice that it has one again.
	left := func(key listKey) bool { return key.kind == listSilencedBy && d.cl.nodes[ids.StoreID(key.of)] == nil }
	if slices.ContainsFunc(r.listed.in, left) && !slices.Contains(next.in, listKey{kind: listSilenced}) {
		d.notices.lost = max(0, d.notices.lost-1)
	}
	if d.cl.relist(r, next) {
		d.cl.planSoon(r)
	}
	if id, ok := keys.KeyspaceOf(r.desc.Span.Start); ok {
		d.noteSize(id)
	}
	ordered.AsMap(&d.cl.touched.tree).Delete(r.id)
	d.census.scratch = next.in
}

func (l *listing) addIf(has bool, kind listKind, of int64) {
	if has {
		l.in = append(l.in, listKey{kind, of})
	}
}

// listingOf returns the lists that a tile belongs in. They are valid until the next call.
func (d *core) listingOf(now time.Duration, r *rangeState) listing {
	l := listing{in: d.census.scratch[:0], bytes: r.bytes}
	used, led := !d.unused(r.desc.Span), d.cl.leaseholder(r) != 0
	l.addIf(!led, listUnled, 0)
	l.addIf(used && !led, listUnavailable, 0)
	l.addIf(used && r.source != reported, listUnreported, 0)
	if r.source == unknown {
		l.addIf(true, listUnknown, 0)
		l.addIf(used, listMissed, 0)
		return l
	}
	input, p := d.rangeInput(now, r), &plannedRange{}
	d.census.judge.resolve(p, &input, make([]member, 0, len(r.desc.Replicas)))
	l.weight = p.weight
	for _, rep := range r.desc.Replicas {
		l.addIf(r.source == reported, listReplicas, int64(rep.Store))
		l.addIf(r.source == remembered, listRemembered, int64(rep.Store))
		l.addIf(!used && !led, listAbandoned, int64(rep.Store))
	}
	if r.source == reported {
		id, ok := keys.KeyspaceOf(r.desc.Span.Start)
		l.addIf(ok, listKeyspace, int64(id))
		l.addIf(d.census.judge.zoneFault(p) != "", listMisplaced, 0)
	}
	d.listSilences(&l, r.desc)
	if used {
		d.listHealth(&l, p)
		d.listLosses(&l, p)
	}
	if used && p.Strict {
		d.listStrict(&l, p, int64(d.keyspaceOf(r).GetId()))
	}
	if led {
		d.listTasks(now, &l, r, p)
	}
	return l
}

func (d *core) listSilences(l *listing, desc *topology.Descriptor) {
	heard := func(rep topology.Replica) bool { n := d.cl.nodes[rep.Store]; return n == nil || n.state == Up }
	if spareVoters(desc, heard) < 0 {
		l.addIf(true, listSilenced, 0)
		for _, rep := range desc.Replicas {
			l.addIf(!heard(rep) && rep.Role != topology.Learner, listSilencedBy, int64(rep.Store))
		}
	}
	heardBefore := func(rep topology.Replica) bool { return !d.census.stores[rep.Store].silentBefore }
	l.addIf(spareVoters(desc, heardBefore) < 0, listInherited, 0)
}

func (d *core) listHealth(l *listing, r *plannedRange) {
	healthy := d.cl.healthyVoters(r.Desc)
	l.addIf(healthy < r.wanted, listShort, int64(healthy))
	l.addIf(true, listSpare, int64(spareVoters(r.Desc, d.cl.up)))
	p := d.census.judge
	if r.Leader != 0 && spareVoters(r.Desc, func(rep topology.Replica) bool { return p.whyNoHelp(r.RangeView, rep) == "" }) > 0 {
		return
	}
	for _, rep := range r.Desc.Replicas {
		l.addIf(rep.Role != topology.Learner && p.losesMajority(r.RangeView, rep.Store) != "", listAtRisk, int64(rep.Store))
	}
}

// listTasks adds the lists of a range that has a leaseholder.
func (d *core) listTasks(now time.Duration, l *listing, r *rangeState, p *plannedRange) {
	leader := int64(r.leader)
	l.addIf(true, listLeases, leader)
	l.addIf(weightOf(max(r.work, r.reportedWork)) > 1, listBusy, leader)
	l.addIf(now < r.leaseCooldownUntil, listCooling, leader)
	l.addIf(d.census.judge.successor(p) == none, listKeptLease, leader)
	for _, m := range p.voters {
		l.addIf(!m.votes && r.bytes > rangesize.Small, listBehind, int64(m.Store))
	}
	l.addIf(!p.complete() || len(p.Damaged) > 0, listNeedy, int64(p.healthy()))
	l.addIf(p.Split != nil, listSplitting, 0)
	l.addIf(d.mergesWith(now, r) != nil, listMergeable, 0)
	l.addIf(len(p.learners) > 0 || r.desc.Joint() || now < r.merge.requestedUntil, listMoving, 0)
}
