package placement

import (
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// keyspaceGC deletes the data of a dropped keyspace in bounded steps. Its position is not recorded: the next driver
// begins again at the first key, and passes the empty parts quickly.
type keyspaceGC struct {
	due  time.Duration // when the next step may begin
	next []byte        // all keys of the keyspace below next have been deleted; nil: none yet
	busy bool
	// left is how many steps may follow each other directly before the next tick.
	left int
	// propagation tells the nodes of the drop; nil: all nodes know.
	propagation *propagation
}

func (d *core) newKeyspaceGC(name string, now time.Duration) *keyspaceGC {
	g := &keyspaceGC{due: now + d.o.DropDelay, propagation: &propagation{name: name, version: d.mapVersion()}}
	d.drops = append(d.drops, g)
	return g
}

// eraseSteps is how many steps of a deletion follow each other in one tick. This deletes some 50,000 keys a second
// beside the other work of the ranges' stores.
const eraseSteps = 10

// eraseDropped begins the next steps of deletion for each dropped keyspace.
func (d *core) eraseDropped(now time.Duration) {
	for _, id := range slices.Sorted(maps.Keys(d.keyspaceGCs)) {
		if g := d.keyspaceGCs[id]; !g.busy && now >= g.due {
			g.left = eraseSteps
			d.erase(id, g)
		}
	}
}

// erase deletes some keys from the first range that may have any left.
func (d *core) erase(id ids.KeyspaceID, g *keyspaceGC) {
	span := keys.KeyspaceSpan(id)
	if g.next != nil {
		span.Start = g.next
	}
	if span.Empty() {
		d.endGC(id, g)
		return
	}
	t := d.cl.tile()
	r, ok := t.at(span.Start)
	if !ok {
		return // a hole: the range's leader has not reported yet
	}
	part := span.Intersect(r.desc.Span)
	g.busy = true
	d.effect(func() {
		d.o.Eraser.Erase(part, d.o.EraseLimit, func(more bool, err error) {
			d.locked(func() { d.erased(id, g, part, more, err) })
		})
	})
}

func (d *core) erased(id ids.KeyspaceID, g *keyspaceGC, part keys.Span, more bool, err error) {
	g.busy = false
	switch {
	case err != nil:
		g.due = d.o.Now() + time.Second // the range has moved or is unavailable: retry later
		return
	case !more:
		g.next = part.End
	}
	if g.left--; g.left > 0 && d.keyspaceGCs[id] == g {
		d.erase(id, g)
	}
}

// endGC deletes the record of a dropped keyspace whose data is gone.
func (d *core) endGC(id ids.KeyspaceID, g *keyspaceGC) {
	g.busy = true
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			return []*locuspb.Mutation{deleteKey(droppedKey(uint32(id)))}, nil
		},
		commit: func() {
			d.cat.erase(id)
			delete(d.keyspaceGCs, id)
			d.cl.version++
		},
		done: func(error) { d.locked(func() { g.busy = false }) },
	})
}
