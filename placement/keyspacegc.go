package placement

import (
	"slices"
	"sort"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Rule L37: Dropped data is deleted in parallel, and for at most half of the time.
// The driver deletes in as many ranges at once as the cluster has live nodes, however many keyspaces were dropped. The
// deletes are ordinary bulk writes, so replicas stay identical, holds and the retention window keep the old versions,
// and a store under pressure slows them. After a burst of steps in a range, the driver pauses for as long as the burst
// took. A range without a leaseholder holds up no other. A step fails if its range was split without the driver's
// knowledge, and is repeated.
//
// Without it: a billion keys take hours, however large the cluster is. Or the thousand keyspaces that a restore has
// replaced are all deleted at once, and the writes of users wait behind them.
//
// Also enforced in package kvclient (attempt).
//
// Tests: TestL37….

const (
	// A burst has up to eraseSteps steps, and none begins later than eraseBurst after the first.
	eraseSteps = 10
	eraseBurst = 50 * time.Millisecond
	// maxErasers bounds the work of the driver's node, which sends all steps.
	maxErasers = 64
	// eraseRetry is the time after which a part is tried again if its range was not available.
	eraseRetry = time.Second
)

// keyspaceGC is a dropped keyspace whose data is being deleted. Its progress is not recorded: the next driver begins
// again at the first key, and passes the empty parts quickly.
type keyspaceGC struct {
	id        ids.KeyspaceID
	parts     int    // that wait, or that an eraser has
	droppedAt uint64 // as in the keyspace's record
}

// erasure is the deletion of all dropped keyspaces.
type erasure struct {
	waiting []erasePart // ordered by due
	erasers [maxErasers]eraser
	kept    []*keyspaceGC // erased, but a backup may need their history
}

// erasePart is a span of a dropped keyspace that may still have keys.
type erasePart struct {
	of   *keyspaceGC
	span keys.Span
	due  time.Duration
}

// eraser deletes one part after another.
type eraser struct {
	part   *erasePart // nil: it has none
	busy   bool       // a burst is under way
	began  time.Duration
	left   int           // steps of the burst
	resume time.Duration // the end of the pause after the last burst
}

// beginGC has the data of a dropped keyspace deleted once the nodes have had time to learn of the drop.
func (d *core) beginGC(ks *locuspb.Keyspace, now time.Duration) {
	p := &propagation{name: ks.Name, version: d.mapVersion()}
	if d.drops = append(d.drops, p); ks.DroppedAt == dropPending {
		p.await(d, d.then(func(error) {}, func() { d.dateDrop(ks) })) // after an error, the next driver continues
		return
	}
	d.beginErasure(ks, now)
}

func (d *core) beginErasure(ks *locuspb.Keyspace, now time.Duration) {
	g := &keyspaceGC{id: ids.KeyspaceID(ks.Id), droppedAt: ks.DroppedAt}
	d.addPart(g, keys.KeyspaceSpan(g.id), now+d.o.DropDelay)
}

func (d *core) addPart(g *keyspaceGC, span keys.Span, due time.Duration) {
	w := d.erasure.waiting
	at := sort.Search(len(w), func(i int) bool { return w[i].due > due })
	d.erasure.waiting = slices.Insert(w, at, erasePart{g, span, due})
	g.parts++
}

// eraseDropped begins a burst in each eraser that has rested.
func (d *core) eraseDropped(now time.Duration) {
	for i := range min(max(1, d.cl.countNodes(Up)), maxErasers) {
		if e := &d.erasure.erasers[i]; !e.busy && now >= e.resume {
			e.busy, e.began, e.left = true, now, eraseSteps
			d.erase(e, now)
		}
	}
}

// erase begins the next step of a burst, or ends the burst.
func (d *core) erase(e *eraser, now time.Duration) {
	for d.phase == serving && e.left > 0 && now-e.began < eraseBurst && d.takePart(e, now) {
		e.left--
		p := e.part
		r := d.cl.tile().find(p.span.Start)
		if end := r.desc.Span.End; end != nil && p.span.Contains(end) { // other erasers can have the rest
			d.addPart(p.of, keys.Span{Start: end, End: p.span.End}, now)
			p.span.End = end
		}
		if r.source != reported || d.cl.leaseholder(r) == 0 {
			d.giveBack(e, now+eraseRetry)
			continue
		}
		span := p.span
		d.effect(func() {
			d.o.Eraser.Erase(span, d.o.EraseLimit, func(more bool, err error) {
				d.locked(func() { d.erased(e, more, err) })
			})
		})
		return
	}
	e.busy, e.resume = false, now+min(now-e.began, eraseRetry)
	if e.part != nil {
		d.giveBack(e, e.part.due) // it stays first, so that few ranges are half deleted
	}
}

// takePart gives an eraser the part that has waited longest, unless it has one. It returns false if none is due.
func (d *core) takePart(e *eraser, now time.Duration) bool {
	if w := d.erasure.waiting; e.part == nil && len(w) > 0 && w[0].due <= now {
		e.part, d.erasure.waiting = new(w[0]), w[1:]
	}
	return e.part != nil
}

func (d *core) erased(e *eraser, more bool, err error) {
	now := d.o.Now()
	if err != nil {
		d.giveBack(e, now+eraseRetry)
	} else if !more {
		d.endPart(e)
	}
	d.erase(e, now)
}

// giveBack makes the part of an eraser wait again.
func (d *core) giveBack(e *eraser, due time.Duration) {
	d.addPart(e.part.of, e.part.span, due)
	d.endPart(e)
}

// endPart takes the part from an eraser. After the last part of a keyspace, it has the keyspace's record deleted.
func (d *core) endPart(e *eraser) {
	g := e.part.of
	if e.part, g.parts = nil, g.parts-1; g.parts == 0 {
		d.erasure.kept = append(d.erasure.kept, g)
		d.forgetSaved()
	}
}

func (d *core) forgetErased(g *keyspaceGC) {
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			return []*locuspb.Mutation{deleteKey(droppedKey(uint32(g.id)))}, nil
		},
		commit: func() {
			d.cat.erase(g.id)
			d.cl.version++
		},
		done: func(err error) {
			if err != nil {
				d.locked(func() { d.addPart(g, keys.KeyspaceSpan(g.id), d.o.Now()+eraseRetry) })
			}
		},
	})
}
