package heartbeat

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore"
)

const (
	// revisits is the number of replicas that each report compares although no change of them is known. That finds what
	// changes with time alone, such as a range that has become cold.
	revisits = 256
	// repeatEvery: one in so many rounds of revisits sends the replicas even if they have not changed, so that an error in
	// incremental reports does not persist.
	repeatEvery = 32
	// visitCost is what the comparison of a replica takes of a page's bytes. It limits a report to 8,192 replicas.
	visitCost = 128
	// maxCrowded bounds NodeInfo.CrowdedRanges, which goes to all nodes and clients.
	maxCrowded = 100
)

// replicaStore is the part of *raftstore.Store that describes its replicas.
type replicaStore interface {
	rangeStore
	RangeIDs(after ids.RangeID, limit int) []ids.RangeID
}

// reportBuilder makes heartbeats that report a page of what has changed since the last report that the placement driver
// has confirmed (its base). A new driver, and a restart of the node, each cost one full report, which may take many pages.
//
// Rule L34: A driver acts only on a complete list of a store's replicas.
// The driver accepts a page only if it has the page's base, and counts the store as silent until the last page of a full
// report. A report repeats all that was sent since its base, so it is right whether or not the driver got the
// unanswered ones. The first of several pages names a base that no driver has, so a driver that knows no pages ignores it.
// Such a driver then gets the full report in one message, and another whenever a replica is added or removed.
//
// Without it: the driver takes the first page for all that a store holds. It declares a range lost, although the store
// has a replica of it on a later page (rule T16).
//
// Also enforced in package placement (takeReplicas).
//
// Tests: TestL34…, TestPagesSurviveLoss.
type reportBuilder struct {
	store replicaStore
	load  func(raftstore.RangeInfo) loadReport

	base  uint64 // clock of the last report that the driver has confirmed; 0: none
	whole bool   // the driver takes no pages
	// told is what the reports since the last full one have said.
	told map[ids.RangeID]replicaReport
	// unconfirmed are the replicas in the reports since base. urgent and changed may differ from told: the first in
	// their routes, for which clients wait.
	unconfirmed, urgent, changed queue
	// restless are the replicas whose reports have something that ends without a change of the replica.
	restless map[ids.RangeID]bool
	// cursor is the last replica that was revisited, and round counts the passes over all. Round 0 is the full report.
	cursor ids.RangeID
	round  int
}

// replicaReport is what a report says of a replica.
type replicaReport struct {
	info raftstore.RangeInfo
	loadReport
}

// loadReport is what only a leaseholder says: the range's work, where it should be split, and whether it is cold.
type loadReport struct {
	work     time.Duration
	proposal *locuspb.SplitWish
	cold     bool
}

// draft is a report that is being built.
type draft struct {
	*locuspb.HeartbeatRequest
	budget    message.PageBudget
	revisited []ids.RangeID
	led       []raftstore.RangeInfo // those of the compared replicas that are leaseholders
}

// note queues a replica that may have changed. The descriptor is nil if the store has no such replica.
func (b *reportBuilder) note(id ids.RangeID, now raftstore.RangeInfo) {
	if sameRoute(b.told[id].info, now) {
		b.changed.add(id)
	} else {
		b.urgent.add(id)
	}
}

// hurries reports whether the next report should not wait.
func (b *reportBuilder) hurries() bool { return b.round == 0 || len(b.urgent.list) > 0 }

// build adds the next page to a heartbeat.
func (b *reportBuilder) build(req *locuspb.HeartbeatRequest) *draft {
	req.Base = b.base
	if b.base == 0 {
		*b = reportBuilder{
			store: b.store, load: b.load, whole: b.whole, told: map[ids.RangeID]replicaReport{}, restless: map[ids.RangeID]bool{},
		}
	}
	d := &draft{HeartbeatRequest: req, budget: message.PageBudget{Unlimited: b.whole && b.base == 0}}
	again := b.unconfirmed.list
	b.unconfirmed = queue{}
	for _, id := range again {
		b.visit(d, id, true)
	}
	b.revisit(d)
	b.changed.add(slices.Sorted(maps.Keys(b.restless))...)
	for _, q := range []*queue{&b.urgent, &b.changed} {
		for len(q.list) > 0 && !d.budget.Full() {
			b.visit(d, q.take(), false)
		}
	}
	switch req.More = b.round == 0; {
	case b.base == 0 && req.More:
		req.First, req.Base = true, 1
	case b.base == 0:
		req.Holding, req.Added = req.Added, nil
	case b.whole && len(req.Added)+len(req.Removed) > 0:
		b.base = 0
		req.Leading = nil
		req.Released = nil
		req.Added = nil
		req.Removed = nil
		return b.build(req)
	}
	return d
}

// revisit goes on with the pass over all replicas: a full report as far as the page allows, and other rounds slowly.
func (b *reportBuilder) revisit(d *draft) {
	for more := true; more; more = b.round == 0 {
		next := b.store.RangeIDs(b.cursor, revisits)
		for _, id := range next {
			if d.budget.Full() {
				return
			}
			b.cursor, d.revisited = id, append(d.revisited, id)
			b.visit(d, id, b.round > 0 && b.round%repeatEvery == 0)
		}
		if len(next) < revisits {
			b.cursor, b.round = 0, b.round+1
		}
	}
}

// visit adds a replica to a report if it has changed, or if it is to be repeated.
func (b *reportBuilder) visit(d *draft, id ids.RangeID, repeat bool) {
	d.budget.Spend(visitCost)
	old, had := b.told[id]
	info, has := b.store.Range(id)
	now := replicaReport{info: info}
	if info.Leaseholder {
		now.loadReport, d.led = b.load(info), append(d.led, info)
	}
	b.restless[id] = true
	if now.work == 0 && now.proposal == nil && !info.Crowded {
		delete(b.restless, id)
	}
	b.told[id] = now
	if !has {
		delete(b.told, id)
	}
	if !repeat && now.same(old) {
		return
	}
	if has != had || repeat && !b.whole {
		b.unconfirmed.add(id)
		if has {
			d.Added = append(d.Added, uint64(id))
		} else {
			d.Removed = append(d.Removed, uint64(id))
		}
	}
	if info.Leaseholder {
		report := reportOf(info)
		report.Cold = now.cold
		report.Split = now.proposal
		report.WorkUs = uint64(now.work.Microseconds())
		d.Leading = append(d.Leading, report)
		d.budget.Spend(proto.Size(report))
		b.unconfirmed.add(id)
	} else if repeat || old.info.Leaseholder {
		d.Released = append(d.Released, uint64(id))
		b.unconfirmed.add(id)
	}
}

// crowded returns the first of the ranges whose session tables are crowded.
func (b *reportBuilder) crowded() (out []uint64) {
	for id := range b.restless {
		if b.told[id].info.Crowded {
			out = append(out, uint64(id))
		}
	}
	slices.Sort(out)
	return out[:min(len(out), maxCrowded)]
}

// handleAnswer processes the response to the last report built; nil means there was none.
func (b *reportBuilder) handleAnswer(req *locuspb.HeartbeatRequest, resp *locuspb.HeartbeatResponse) {
	if resp == nil {
		b.whole = b.whole && b.base != 0 // the message may have been too large, and the next driver may take pages
		return
	}
	understood := resp.Page != nil || b.whole || req.Base == 0
	b.base = 0
	b.whole = resp.Page == nil
	b.unconfirmed = queue{}
	if resp.Taken == req.Clock && understood {
		b.base = req.Clock
	}
}

// same reports whether both would produce the same heartbeat. Descriptors are never changed, so comparing their pointers
// suffices.
func (t replicaReport) same(o replicaReport) bool {
	a, b := &t.info, &o.info
	return sameRoute(*a, *b) && a.Applied == b.Applied && a.Bytes == b.Bytes && a.Records == b.Records && a.Settled == b.Settled &&
		slices.Equal(a.Progress, b.Progress) && t.work == o.work && t.cold == o.cold && proto.Equal(t.proposal, o.proposal)
}

func sameRoute(a, b raftstore.RangeInfo) bool {
	return a.Descriptor == b.Descriptor && a.Term == b.Term && a.Leader == b.Leader && a.Leaseholder == b.Leaseholder
}

// queue has ranges in the order in which they were added, each once.
type queue struct {
	list []ids.RangeID
	has  map[ids.RangeID]bool
}

func (q *queue) add(more ...ids.RangeID) {
	if q.has == nil {
		q.has = make(map[ids.RangeID]bool)
	}
	for _, id := range more {
		if !q.has[id] {
			q.has[id], q.list = true, append(q.list, id)
		}
	}
}

func (q *queue) take() ids.RangeID {
	id := q.list[0]
	q.list = q.list[1:]
	delete(q.has, id)
	return id
}
