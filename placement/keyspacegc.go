package placement

import (
	"slices"
	"sort"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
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
	// A burst has up to deleteSteps steps, and none begins later than deleteBurst after the first.
	deleteSteps = 10
	deleteBurst = 50 * time.Millisecond
	// maxDeleters bounds the work of the driver's node, which sends all steps.
	maxDeleters = 64
	// deleteRetry is the time after which a part is tried again if its range was not available.
	deleteRetry = time.Second
)

// keyspaceGC is a dropped keyspace whose data is being deleted. Its progress is not recorded: the next driver begins
// again at the first key, and passes the empty parts quickly.
type keyspaceGC struct {
	id        ids.KeyspaceID
	parts     int    // that wait, or that a deleter has
	droppedAt uint64 // as in the keyspace's record
}

// deletion is the work on all dropped keyspaces.
type deletion struct {
	waiting  []droppedPart // ordered by due
	deleters [maxDeleters]deleter
	kept     []*keyspaceGC // deleted, but a backup may need their history
	lastStep hlc.Timestamp // when a step last succeeded
}

// droppedPart is a span of a dropped keyspace that may still have keys.
type droppedPart struct {
	of   *keyspaceGC
	span keys.Span
	due  time.Duration
}

// deleter deletes one part after another.
type deleter struct {
	part   *droppedPart // nil: it has none
	busy   bool         // a burst is under way
	began  time.Duration
	left   int           // steps of the burst
	resume time.Duration // the end of the pause after the last burst
}

// beginGC has the data of a dropped keyspace deleted once the nodes have had time to learn of the drop.
func (d *core) beginGC(ks *locuspb.Keyspace, now time.Duration) {
	p := &propagation{name: ks.Name, keyspace: ks.Id, version: d.mapVersion()}
	d.drops = append(d.drops, p)
	if ks.DroppedAt == dropPending {
		p.await(d, d.then(func(error) {}, func() { d.dateDrop(ks) })) // after an error, the next driver continues
		return
	}
	d.beginDeletion(ks, now)
}

func (d *core) beginDeletion(ks *locuspb.Keyspace, now time.Duration) {
	g := &keyspaceGC{id: ids.KeyspaceID(ks.Id), droppedAt: ks.DroppedAt}
	d.addPart(g, keys.KeyspaceSpan(g.id), now+d.o.DropDelay)
}

func (d *core) addPart(g *keyspaceGC, span keys.Span, due time.Duration) {
	w := d.deletion.waiting
	at := sort.Search(len(w), func(i int) bool { return w[i].due > due })
	d.deletion.waiting = slices.Insert(w, at, droppedPart{g, span, due})
	g.parts++
}

// deleteDropped begins a burst in each deleter that has rested.
func (d *core) deleteDropped(now time.Duration) {
	for i := range min(max(1, d.cl.countNodes(Up)), maxDeleters) {
		if e := &d.deletion.deleters[i]; !e.busy && now >= e.resume {
			e.busy = true
			e.began = now
			e.left = deleteSteps
			d.deleteStep(e, now)
		}
	}
}

// deleteStep begins the next step of a burst, or ends the burst.
func (d *core) deleteStep(e *deleter, now time.Duration) {
	for d.phase == serving && e.left > 0 && now-e.began < deleteBurst && d.takePart(e, now) {
		e.left--
		p := e.part
		r := d.cl.tile().find(p.span.Start)
		if end := r.desc.Span.End; end != nil && p.span.Contains(end) { // other deleters can have the rest
			d.addPart(p.of, keys.Span{Start: end, End: p.span.End}, now)
			p.span.End = end
		}
		if r.source != reported || d.cl.leaseholder(r) == 0 {
			d.giveBack(e, now+deleteRetry)
			continue
		}
		span := p.span
		d.effect(func() {
			d.o.Eraser.Erase(span, d.o.EraseLimit, func(more bool, err error) {
				d.locked(func() { d.stepEnded(e, more, err) })
			})
		})
		return
	}
	e.busy, e.resume = false, now+min(now-e.began, deleteRetry)
	if e.part != nil {
		d.giveBack(e, e.part.due) // it stays first, so that few ranges are half deleted
	}
}

// takePart gives a deleter the part that has waited longest, unless it has one. It returns false if none is due.
func (d *core) takePart(e *deleter, now time.Duration) bool {
	if w := d.deletion.waiting; e.part == nil && len(w) > 0 && w[0].due <= now {
		e.part, d.deletion.waiting = new(w[0]), w[1:]
	}
	return e.part != nil
}

func (d *core) stepEnded(e *deleter, more bool, err error) {
	now := d.o.Now()
	if err != nil {
		d.giveBack(e, now+deleteRetry)
	} else {
		d.deletion.lastStep = d.clock
		if !more {
			d.endPart(e)
		}
	}
	d.deleteStep(e, now)
}

// giveBack makes the part of a deleter wait again.
func (d *core) giveBack(e *deleter, due time.Duration) {
	d.addPart(e.part.of, e.part.span, due)
	d.endPart(e)
}

// endPart takes the part from a deleter. After the last part of a keyspace, it has the keyspace's record deleted.
func (d *core) endPart(e *deleter) {
	g := e.part.of
	if e.part, g.parts = nil, g.parts-1; g.parts == 0 {
		d.deletion.kept = append(d.deletion.kept, g)
		d.forgetSaved()
	}
}

func (d *core) forgetDeleted(g *keyspaceGC) {
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			return []*locuspb.Mutation{deleteKey(droppedKey(uint32(g.id)))}, nil
		},
		commit: func() {
			d.cat.forget(g.id)
			d.cl.version++
		},
		done: func(err error) {
			if err != nil {
				d.locked(func() { d.addPart(g, keys.KeyspaceSpan(g.id), d.o.Now()+deleteRetry) })
			}
		},
	})
}
